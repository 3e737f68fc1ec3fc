package locks

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// lostCluster simulates a proxy that has lost its cluster and is looking for another.
type lostCluster struct {
	*fakeCluster
	watched atomic.Int32
}

func (c *lostCluster) RequireJoined() error { return &replica.Error{Code: replica.CodeNodeNotReady} }

func (c *lostCluster) Watch(_ replica.Watch, _ Consistency, notify func(replica.Notification)) (stop func()) {
	if c.watched.Add(1) < 1000 {
		notify(replica.Notification{Interrupted: true})
	}
	return func() {}
}

func TestWatchLeadership_ClusterLost_BacksOff(t *testing.T) {
	withSidecar(t, func(t *testing.T, g *fakeCluster, s *Sidecar) {
		cmd := acquireCmd(lease.KindElection, "e", "candidate")
		if out, err := s.Do(t.Context(), &cmd); err != nil || out.State != lease.ClaimHolding {
			t.Fatalf("%+v %v", out, err)
		}
		gone := &lostCluster{fakeCluster: g}
		s.cfg.State = gone
		g.watchers.InterruptAll()
		time.Sleep(time.Minute)
		if n := gone.watched.Load(); n == 0 || n > 60 {
			t.Errorf("%d watches in a minute", n)
		}
	})
}
