package locks

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// The race detector shows whether both goroutines use the same answer.
func TestRenewUntilChange_RenewedMeanwhile_HasNoRace(t *testing.T) {
	withService(t, func(t *testing.T, g *memoryGroup, s *Service) {
		c := acquire(lease.Elections, "e", "chief")
		if out, err := s.Do(t.Context(), c); err != nil || out.Standing != lease.Holding {
			t.Fatalf("%+v %v", out, err)
		}
		g.answering = func(applied *lease.Command) {
			if applied.Op == lease.OpKeepAlive {
				time.Sleep(time.Second) // the caller has its answer first
			}
		}
		renew := lease.Command{Op: lease.OpRenew, Space: c.Space, Name: c.Name, Lease: c.Lease}
		if out, err := s.RenewUntilChange(t.Context(), renew, time.Minute); err != nil || out.Standing != lease.Holding {
			t.Errorf("%+v %v", out, err)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
	})
}
