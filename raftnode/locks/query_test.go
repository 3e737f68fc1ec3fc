package locks

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// This test relies on the race detector to show that the caller and the renewer do not share a result.
func TestRenewUntilChange_RenewedMeanwhile_HasNoRace(t *testing.T) {
	withService(t, func(t *testing.T, g *fakeCluster, s *Service) {
		c := acquireCmd(lease.KindElection, "e", "chief")
		if out, err := s.Do(t.Context(), c); err != nil || out.State != lease.ClaimHolding {
			t.Fatalf("%+v %v", out, err)
		}
		g.beforeResponse = func(applied *lease.Command) {
			if applied.Op == lease.OpKeepAlive {
				time.Sleep(time.Second) // let the caller get its response first
			}
		}
		renew := lease.Command{Op: lease.OpRenew, Kind: c.Kind, Name: c.Name, Lease: c.Lease}
		if out, err := s.RenewCampaignUntilChange(t.Context(), renew, time.Minute); err != nil || out.State != lease.ClaimHolding {
			t.Errorf("%+v %v", out, err)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
	})
}
