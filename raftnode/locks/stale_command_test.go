package locks

import (
	"testing"

	"github.com/sidelock/sidelock/lease"
)

// While a large write waits on the Raft leader, the results of later commands can overflow the session.
func TestSubmit_StaleOnFirstAttempt_IsRetried(t *testing.T) {
	withService(t, func(t *testing.T, g *fakeCluster, s *Service) {
		g.beforeApply = func(c *lease.Command) {
			if c.Op == lease.OpStoreLockValue {
				g.beforeApply = nil
				later := lease.CommandID{Session: c.Session, Seq: c.Seq + 100, MinPendingSeq: c.Seq + 1}
				g.apply(&lease.Command{CommandID: later, Op: lease.OpStoreLockValue, Name: "other"})
			}
		}
		write := lease.Command{Op: lease.OpStoreLockValue, Name: "v", NewLockValue: &lease.LockValueWrite{Data: "x"}}
		if out, err := s.Do(t.Context(), write); err != nil || out.ValueVersion == 0 {
			t.Errorf("got version %d and error %v, want a stored value", out.ValueVersion, err)
		}
	})
}
