package lease

import (
	"testing"
	"time"
)

func TestRenew_BothGrantsForced_SaysLatestWhy(t *testing.T) {
	r := newRig(t)
	r.do(create("s", ttl(time.Hour)))
	slot := acquire("slots", "s", limit(2), ttl(time.Hour))
	for _, why := range []string{"first", "second"} {
		r.want(r.do(force("slots", r.held(r.do(slot)).Token, because(why))), OK)
	}
	if got := r.want(r.do(renew("slots", "s")), NotHolder); got.Reason != Forced || got.Why != "second" {
		t.Errorf("%v %q", got.Reason, got.Why)
	}
}

// TestAcquire_EndedGrantKeepsPlace_NeedsNewLease: a forced release keeps the place for longer than the end
// of the lease is remembered.
func TestAcquire_EndedGrantKeepsPlace_NeedsNewLease(t *testing.T) {
	r := newRig(t)
	r.want(r.do(force("slots", r.held(r.do(acquire("slots", "x", limit(2), ttl(MaxTTL)))).Token)), OK)
	r.pass(RememberEnded + time.Minute)
	r.restore()
	r.want(r.do(acquire("slots", "x", limit(2))), LeaseEnded)
	r.want(r.do(create("x")), LeaseEnded)
	r.pass(MaxTTL)
	r.held(r.do(acquire("slots", "x", limit(2))))
}

// TestLease_ForcedAndForgotten_PlaceSaysWhy: a client with a long TTL renews its lease rarely.
func TestLease_ForcedAndForgotten_PlaceSaysWhy(t *testing.T) {
	r := newRig(t)
	grant := r.held(r.do(acquire("db", "x", ttl(time.Hour))))
	r.later(time.Minute)
	r.want(r.do(force("db", grant.Token, because("stuck"))), OK)
	r.pass(20 * time.Minute)
	r.restore()
	got := r.want(r.do(renew("db", "x")), LeaseEnded)
	if got.Reason != Forced || got.Why != "stuck" || got.EndedAgo != 20*time.Minute || got.Token != grant.Token {
		t.Errorf("%+v", got)
	}
}

func TestLease_RevokedAfterForcedGrant_SaysWhyOfRevocation(t *testing.T) {
	for _, names := range [][2]string{{"a", "b"}, {"b", "a"}} {
		r := newRig(t)
		r.do(create("s", ttl(time.Hour)))
		r.want(r.do(force(names[0], r.held(r.do(acquire(names[0], "s"))).Token, because("first"))), OK)
		r.held(r.do(acquire(names[1], "s")))
		r.later(time.Second)
		r.want(r.do(with(onLease(OpRevokeLease, "s"), []option{forcibly, because("second")})), OK)
		if got := r.want(r.do(onLease(OpRenewLease, "s")), LeaseEnded); got.Reason != Forced || got.Why != "second" {
			t.Errorf("%v: %v %q", names, got.Reason, got.Why)
		}
	}
}
