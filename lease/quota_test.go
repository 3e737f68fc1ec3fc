package lease

import (
	"testing"
	"time"
)

func TestQuota_LeaseOrClaimEnds_FreesQuota(t *testing.T) {
	r := newFixture(t)
	quota := func(c *Command) { c.APIKeyName, c.APIKeyQuota = "web", 3 }
	other := func(c *Command) { c.APIKeyName, c.APIKeyQuota = "jobs", 1 }
	grant := r.wantHeld(r.do(acquire("a", "a", quota)))
	r.wantQueued(r.do(acquire("a", "waiting", quota, wait)), 1)
	r.want(r.do(create("explicit", quota)), OK)
	r.restore()
	r.want(r.do(acquire("b", "b", quota)), QuotaExceeded)
	r.want(r.do(create("b", quota)), QuotaExceeded)
	r.want(r.do(acquire("b", "explicit", quota)), QuotaExceeded)
	r.wantHeld(r.do(acquire("a", "a", quota))) // a retry is not charged again
	r.wantHeld(r.do(acquire("c", "c", other)))
	r.want(r.do(acquire("d", "d", other)), QuotaExceeded)
	r.wantHeld(r.do(acquire("e", "e")))

	r.want(r.do(forceRelease("a", grant.Token)), OK)
	r.want(r.do(acquire("b", "b", quota)), QuotaExceeded) // the revoked claim still counts
	r.want(r.do(onLease(OpRevokeLease, "explicit")), OK)
	r.wantHeld(r.do(acquire("b", "b", quota)))
	r.tick(time.Minute) // all leases expire
	if len(r.s.quotaUsageByAPIKey) != 0 {
		t.Errorf("%v is still counted", r.s.quotaUsageByAPIKey)
	}
}
