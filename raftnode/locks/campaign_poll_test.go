package locks

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// This test relies on the race detector to show that the caller and the renewer do not share a result.
func TestRenewUntilChange_RenewedMeanwhile_HasNoRace(t *testing.T) {
	withSidecar(t, func(t *testing.T, g *fakeCluster, s *Sidecar) {
		c := acquireCmd(lease.KindElection, "e", "chief")
		if out, err := s.Do(t.Context(), &c); err != nil || out.State != lease.ClaimHolding {
			t.Fatalf("%+v %v", out, err)
		}
		g.beforeResponse = func(applied lease.Command) {
			if applied.Op() == lease.OpRenewBatch {
				time.Sleep(time.Second) // let the caller get its response first
			}
		}
		renew := lease.Renew{ClaimRef: c.ClaimRef}
		if out, err := s.RenewCampaignUntilChange(t.Context(), renew, time.Minute); err != nil || out.State != lease.ClaimHolding {
			t.Errorf("%+v %v", out, err)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
	})
}

func TestRenewUntilChange_ElectedBeforeCall_ReportsNewGrantOnce(t *testing.T) {
	withSidecar(t, func(t *testing.T, _ *fakeCluster, s *Sidecar) {
		leader, standby := acquireCmd(lease.KindElection, "e", "chief"), acquireCmd(lease.KindElection, "e", "deputy")
		standby.Wait = true
		for _, c := range []lease.Command{&leader, &standby, &lease.ReleaseLease{Lease: leader.Lease}} {
			if out, err := s.Do(t.Context(), c); err != nil || out.Code != lease.OK {
				t.Fatalf("%+v %v", out, err)
			}
		}
		renew := lease.Renew{ClaimRef: standby.ClaimRef}
		for _, want := range []int{1, 0} {
			if out, err := s.RenewCampaignUntilChange(t.Context(), renew, time.Second); err != nil || len(out.NewGrants) != want {
				t.Errorf("got %+v, %v; want %d new grants", out.NewGrants, err, want)
			}
		}
	})
}
