package forward

import (
	"testing"

	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/test/support/golden"
)

func TestMessages_Format_IsUnchanged(t *testing.T) {
	golden.Messages(t, ping{}, pong{}, replica.Watch{}, map[string]byte{
		"command": frameCommand, "query": frameQuery, "watch": frameWatch, "unwatch": frameUnwatch, "ping": framePing,
		"news": frameNews, "remove": frameRemove, "echo": frameEcho, "answer": frameAnswer, "not applied": frameNotApplied,
		"outcome unknown": frameOutcomeUnknown, "full": frameFull, "not leader": frameNotLeader,
		"no quorum": frameNoQuorum, "too large": frameTooLarge,
	})
}
