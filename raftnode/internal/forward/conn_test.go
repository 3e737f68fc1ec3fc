package forward

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// If the process is paused, a proposal can time out before it is sent. Its caller is then told that it had no effect.
func TestPropose_Abandoned_IsNotSent(t *testing.T) {
	local, remote := net.Pipe()
	defer remote.Close()
	c := &Conn{writer: newFrameWriter(local), pending: map[uint64]func([]byte, error){}}
	p := &replica.Proposal{Command: []byte("x"), OnResult: func(lease.Result, error) {}}
	if err := p.Abandon(context.DeadlineExceeded); !errors.Is(err, replica.ErrNotApplied) {
		t.Fatalf("Abandon = %v, want ErrNotApplied", err)
	}
	if err := c.Propose(p); !errors.Is(err, replica.ErrNotApplied) || len(c.writer.buf) != 0 {
		t.Errorf("Propose = %v and queued %d bytes, want ErrNotApplied and none", err, len(c.writer.buf))
	}
}
