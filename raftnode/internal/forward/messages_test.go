package forward

import (
	"testing"

	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/test/support/golden"
)

func TestMessages_Format_IsUnchanged(t *testing.T) {
	golden.CheckMessages(t, ping{}, pong{}, clusterview.ViewDelta{}, replica.Watch{}, map[string]byte{
		"command": frameCommand, "query": frameQuery, "watch": frameWatch, "unwatch": frameUnwatch, "ping": framePing,
		"news": frameAwaitClusterUpdate, "remove": frameRemoveMember, "echo": frameEcho, "answer": frameOK, "not applied": frameNotApplied,
		"outcome unknown": frameOutcomeUnknown, "full": frameOverloaded, "not leader": frameNotLeader,
		"no quorum": frameNoQuorum, "too large": frameTooLarge, "term": frameTerm, "term probe": frameTermProbe,
	})
}
