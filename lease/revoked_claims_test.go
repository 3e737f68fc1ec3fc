package lease

import (
	"testing"
	"time"
)

func TestRenew_ForceReleasedTwice_ReportsLatestMessage(t *testing.T) {
	r := newFixture(t)
	r.do(create(consulSession, ttl(time.Hour)))
	slot := acquire("slots", consulSession, limit(2), ttl(time.Hour))
	for _, why := range []string{"first", "second"} {
		r.want(r.do(forceRelease("slots", r.wantHeld(r.do(slot)).Token, withMessage(why))), OK)
	}
	if got := r.want(r.do(renew("slots", consulSession)), NotHolder); got.EndReason != ReasonForceReleased || got.Message != "second" {
		t.Errorf("%v %q", got.EndReason, got.Message)
	}
}

// After a forced release, the revoked claim can outlive the lease's tombstone.
func TestAcquire_RevokedClaimRemains_NeedsNewLease(t *testing.T) {
	r := newFixture(t)
	r.want(r.do(forceRelease("slots", r.wantHeld(r.do(acquire("slots", "x", limit(2), ttl(MaxTTL)))).Token)), OK)
	r.tick(TombstoneTTL + time.Minute)
	r.restore()
	r.want(r.do(acquire("slots", "x", limit(2))), LeaseEnded)
	r.tick(MaxTTL)
	r.wantHeld(r.do(acquire("slots", "x", limit(2))))
}

// A client with a long TTL renews rarely, so it may first learn of the forced release after the tombstone is gone.
func TestLease_TombstoneEvicted_RevokedClaimReportsReason(t *testing.T) {
	r := newFixture(t)
	grant := r.wantHeld(r.do(acquire("db", "x", ttl(time.Hour))))
	r.advance(time.Minute)
	r.want(r.do(forceRelease("db", grant.Token, withMessage("stuck"))), OK)
	r.tick(20 * time.Minute)
	r.restore()
	got := r.want(r.do(renew("db", "x")), LeaseEnded)
	if got.EndReason != ReasonForceReleased || got.Message != "stuck" || got.EndedAgo != 20*time.Minute || got.Token != grant.Token {
		t.Errorf("%+v", got)
	}
}

func TestLease_RevokedAfterForceRelease_ReportsRevocation(t *testing.T) {
	for _, names := range [][2]string{{"a", "b"}, {"b", "a"}} {
		r := newFixture(t)
		r.do(create(consulSession, ttl(time.Hour)))
		r.want(r.do(forceRelease(names[0], r.wantHeld(r.do(acquire(names[0], consulSession))).Token, withMessage("first"))), OK)
		r.wantHeld(r.do(acquire(names[1], consulSession)))
		r.advance(time.Second)
		r.want(r.do(with(onLease(OpRevokeLease, consulSession), []option{forcibly, withMessage("second")})), OK)
		if got := r.want(r.do(onLease(OpRenewLease, consulSession)), LeaseEnded); got.EndReason != ReasonForceReleased || got.Message != "second" {
			t.Errorf("%v: %v %q", names, got.EndReason, got.Message)
		}
	}
}
