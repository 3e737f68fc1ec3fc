package lease

import (
	"fmt"
	"testing"
	"time"
)

// TestReleaseSaidAgainIsAnsweredAlike is property P5: a new command with the same lease, not a
// duplicate.
func TestReleaseSaidAgainIsAnsweredAlike(t *testing.T) {
	r := newRig(t)
	grant := r.held(r.do(acquire("db", "a")))
	for range 3 {
		if got := r.want(r.do(release("db", "a")), OK); got.Token != grant.Token || got.Standing != Absent {
			t.Fatalf("%+v", got)
		}
		r.later(5 * time.Second)
	}
	r.pass(RememberEnded)
	r.want(r.do(release("db", "a")), LeaseEnded)
}

func TestReleaseAfterExpiryTellsTheLoss(t *testing.T) {
	r := newRig(t)
	grant := r.held(r.do(acquire("db", "a")))
	r.later(20 * time.Second)
	r.pass(0)
	r.later(3 * time.Second)
	got := r.want(r.do(release("db", "a")), LeaseEnded)
	if got.Reason != Expired || got.EndedAgo != 3*time.Second || got.Token != grant.Token {
		t.Fatalf("%+v", got)
	}
}

// TestOldReleaseNeverFreesANewerGrant is property P5 for both kinds of leases.
func TestOldReleaseNeverFreesANewerGrant(t *testing.T) {
	t.Run("another lease's", func(t *testing.T) {
		r := newRig(t)
		r.do(acquire("db", "a"))
		r.do(release("db", "a"))
		r.held(r.do(acquire("db", "b")))
		r.want(r.do(release("db", "a")), OK)
		r.wantHolders("db", "b")
	})
	t.Run("an expired lease's", func(t *testing.T) {
		r := newRig(t)
		r.do(acquire("db", "a"))
		r.pass(16 * time.Second)
		r.held(r.do(acquire("db", "b")))
		r.want(r.do(release("db", "a")), LeaseEnded)
		r.wantHolders("db", "b")
	})
	t.Run("the same explicit lease's newer grant", func(t *testing.T) {
		r := newRig(t)
		r.do(create("s"))
		first := r.held(r.do(acquire("db", "s"))).Token
		r.want(r.do(release("db", "s", token(first))), OK)
		r.held(r.do(acquire("db", "s")))
		if got := r.want(r.do(release("db", "s", token(first))), OK); got.Token != first {
			t.Fatalf("%+v", got)
		}
		r.wantHolders("db", "s")
	})
	t.Run("the same explicit lease's newer place in the queue", func(t *testing.T) {
		r := newRig(t)
		r.do(create("s"))
		first := r.held(r.do(acquire("db", "s"))).Token
		r.want(r.do(release("db", "s", token(first))), OK)
		r.do(acquire("db", "b"))
		r.do(acquire("db", "s", wait))
		r.want(r.do(release("db", "s", token(first))), OK)
		r.wantQueue("db", "s")
		r.want(r.do(release("db", "s", token(first+77))), StaleToken)
		r.wantQueue("db", "s")
		r.want(r.do(release("db", "s")), OK) // without a token it means the queue
		r.wantQueue("db")
	})
}

func TestExplicitLeaseReleasesByToken(t *testing.T) {
	r := newRig(t)
	r.do(create("s"))
	grant := r.held(r.do(acquire("db", "s")))
	r.want(r.do(release("db", "s")), TokenRequired)
	r.want(r.do(release("db", "s", token(grant.Token+1))), StaleToken)
	r.want(r.do(release("other", "s", token(grant.Token))), NotHolder)
	r.wantHolders("db", "s")
	r.want(r.do(release("db", "s", token(grant.Token))), OK)
	r.wantHolders("db")
	r.want(r.do(onLease(OpRenewLease, "s")), OK) // the lease lives on
}

func TestRelease_ByExplicitLease_IsRememberedForAMinute(t *testing.T) {
	r := newRig(t)
	r.do(create("s", ttl(time.Hour)))
	first := release("db", "s", token(r.held(r.do(acquire("db", "s"))).Token))
	r.want(r.do(first), OK)
	for range 2 * HistoryLength {
		r.want(r.do(release("db", "s", token(r.held(r.do(acquire("db", "s"))).Token))), OK)
	}
	r.pass(RememberEnded)
	r.restore()
	r.want(r.do(first), OK)
	r.pass(1)
	r.want(r.do(first), NotHolder)
}

func TestRelease_ManyLocksRepeated_IsAnsweredAlike(t *testing.T) {
	r := newRig(t)
	r.do(create("s"))
	var grants []Result
	for i := range 50 {
		grants = append(grants, r.held(r.do(acquire(fmt.Sprint("disk-", i), "s"))))
	}
	lost := grants[0]
	r.want(r.do(force("disk-0", lost.Token, immediate)), OK)
	r.do(acquire("disk-1", "next", wait))
	for range 2 { // the second time, they come through another sidecar
		for i, g := range grants[1:] {
			r.want(r.do(release(fmt.Sprint("disk-", i+1), "s", token(g.Token))), OK)
		}
	}
	r.want(r.do(release("disk-0", "s", token(lost.Token))), NotHolder)
	r.want(r.do(release("disk-2", "s", token(grants[1].Token))), NotHolder)
	r.wantHolders("disk-1", "next")
}

func TestImplicitLeaseWithAnotherTokenReleasesNothing(t *testing.T) {
	r := newRig(t)
	grant := r.held(r.do(acquire("db", "a")))
	r.want(r.do(release("db", "a", token(grant.Token-1))), StaleToken)
	r.wantHolders("db", "a")
	r.want(r.do(release("db", "a", token(grant.Token))), OK)
}

func TestLeaseOfAnotherNameIsRefused(t *testing.T) {
	r := newRig(t)
	r.do(acquire("db", "a"))
	for _, c := range []Command{acquire("web", "a"), renew("web", "a"), release("web", "a"), disconnect("web", "a", 1),
		campaign("db", "a"), create("a")} {
		r.want(r.do(c), LeaseMismatch)
	}
	r.wantHolders("db", "a")
}

func TestRevocationReleasesEverything(t *testing.T) {
	r := newRig(t)
	r.do(create("s"))
	r.do(acquire("a", "s"))
	r.do(acquire("b", "x"))
	r.do(acquire("b", "s", wait))
	r.do(campaign("e", "s"))
	r.do(acquire("a", "next", wait))
	got := r.do(onLease(OpRenewLease, "s"))
	if len(got.Places) != 3 || got.Places[1].Standing != Waiting || got.Places[2].Space != Elections {
		t.Fatalf("places %+v", got.Places)
	}
	if a := r.s.Answer(Query{Kind: QueryLease, Lease: id("s")}); a.Lease.Places[1].Position != 1 {
		t.Fatalf("places %+v", a.Lease.Places)
	}
	r.want(r.do(onLease(OpRevokeLease, "s")), OK)
	r.wantHolders("a", "next")
	r.wantQueue("b")
	r.want(r.do(onLease(OpRevokeLease, "s")), OK) // said again
	if got := r.want(r.do(renew("a", "s")), LeaseEnded); got.Reason != Released {
		t.Fatalf("%+v", got)
	}
}

func TestRevocation_WithReason_KeepsLocksUntilDeadline(t *testing.T) {
	r := newRig(t)
	r.do(create("s"))
	r.do(acquire("a", "s"))
	r.pass(5 * time.Second)
	c := onLease(OpRevokeLease, "s")
	c.Force, c.Why = true, "its holder may not know"
	r.want(r.do(c), OK)
	if got := r.want(r.do(acquire("a", "next")), LockHeld); got.RetryAfter != 10*time.Second {
		t.Errorf("%+v", got)
	}
	if got := r.want(r.do(onLease(OpRenewLease, "s")), LeaseEnded); got.Reason != Forced || got.Why != c.Why {
		t.Errorf("%+v", got)
	}
	r.pass(10 * time.Second)
	r.held(r.do(acquire("a", "next")))
}

// TestEndedLeaseIsRememberedWithItsReason, for a minute.
func TestEndedLeaseIsRememberedWithItsReason(t *testing.T) {
	for _, c := range []struct {
		reason EndReason
		end    func(*rig, Token)
	}{
		{Expired, func(r *rig, _ Token) { r.pass(15 * time.Second) }},
		{Released, func(r *rig, _ Token) { r.do(release("db", "a")) }},
		{Released, func(r *rig, _ Token) { r.do(onLease(OpRevokeLease, "a")) }},
		{Forced, func(r *rig, grant Token) { r.do(force("db", grant, because("broken"))) }},
	} {
		t.Run(c.reason.String(), func(t *testing.T) {
			r := newRig(t)
			grant := r.held(r.do(acquire("db", "a")))
			c.end(r, grant.Token)
			for _, again := range []Command{renew("db", "a"), onLease(OpRenewLease, "a"), acquire("db", "a", wait)} {
				got := r.want(r.do(again), LeaseEnded)
				if got.Reason != c.reason || (c.reason == Forced) != (got.Why == "broken") {
					t.Fatalf("%+v", got)
				}
			}
			r.pass(RememberEnded)
			ended := r.s.Answer(Query{Kind: QueryLease, Lease: id("a")})
			if ended.Code != LeaseEnded || ended.Lease.Reason != c.reason || ended.Lease.EndedAgo != RememberEnded {
				t.Fatalf("after a minute: %+v", ended)
			}
			r.pass(1)
			if got := r.s.Answer(Query{Kind: QueryLease, Lease: id("a")}); got.Code != LeaseEnded || got.Lease.Reason != NotEnded {
				t.Fatalf("remembered too long: %+v", got)
			}
		})
	}
}

func TestForcedReleaseFreesAtTheOldDeadline(t *testing.T) {
	r := newRig(t)
	grant := r.held(r.do(acquire("db", "a", ttl(10*time.Second))))
	r.do(acquire("db", "b", wait))
	r.want(r.do(force("db", grant.Token+5)), StaleToken)
	r.later(4 * time.Second)
	r.do(waits("db", "b"))
	r.want(r.do(force("db", grant.Token, because("stuck"))), OK)
	got := r.want(r.do(renew("db", "a")), LeaseEnded)
	if got.Reason != Forced || got.Why != "stuck" {
		t.Fatalf("%+v", got)
	}
	if a := r.s.Answer(Query{Kind: QueryName, Space: Locks, Name: "db", Token: grant.Token}); a.Code != StaleToken {
		t.Fatalf("the token is current: %+v", a)
	}
	r.pass(6*time.Second - 1)
	r.wantHolders("db", "a")
	r.pass(1)
	r.wantHolders("db", "b")
}

func TestForcedReleaseFreesAtTheHoldersOwnRelease(t *testing.T) {
	t.Run("implicit", func(t *testing.T) {
		r := newRig(t)
		grant := r.held(r.do(acquire("db", "a", ttl(24*time.Hour))))
		r.do(force("db", grant.Token))
		r.pass(2 * RememberEnded) // the place outlives the memory of the lease
		r.do(acquire("db", "b", wait))
		r.want(r.do(release("db", "a")), OK)
		r.wantHolders("db", "b")
	})
	t.Run("implicit, said again", func(t *testing.T) {
		r := newRig(t)
		grant := r.held(r.do(acquire("db", "a")))
		r.do(force("db", grant.Token))
		r.want(r.do(release("db", "a")), OK)
		r.held(r.do(acquire("db", "b")))
		r.want(r.do(release("db", "a")), OK)
		r.wantHolders("db", "b")
	})
	t.Run("explicit", func(t *testing.T) {
		r := newRig(t)
		r.do(create("s"))
		grant := r.held(r.do(acquire("db", "s")))
		r.do(force("db", grant.Token, because("stuck")))
		if got := r.want(r.do(renew("db", "s")), NotHolder); got.Reason != Forced || got.Why != "stuck" {
			t.Fatalf("%+v", got)
		}
		r.queued(r.do(acquire("db", "s", wait)), 1)
		r.want(r.do(release("db", "s", token(grant.Token))), OK) // frees the old place, and the queue moves on
		r.wantHolders("db", "s")
		r.want(r.do(release("db", "s", token(grant.Token))), OK) // said again
		r.wantHolders("db", "s")
	})
	t.Run("explicit, beside its own newer grant", func(t *testing.T) {
		r := newRig(t)
		r.do(create("s"))
		old := r.held(r.do(acquire("db", "s", limit(2))))
		r.do(force("db", old.Token))
		r.held(r.do(acquire("db", "s", limit(2))))
		r.want(r.do(release("db", "s", token(old.Token))), OK)
		r.wantHolders("db", "s")
		if h := r.s.Answer(Query{Kind: QueryName, Space: Locks, Name: "db"}).Info.Holders; len(h) != 1 ||
			h[0].Ended != NotEnded {
			t.Fatalf("%+v", h)
		}
	})
}

func TestImmediateForcedReleaseFreesAtOnce(t *testing.T) {
	r := newRig(t)
	grant := r.held(r.do(acquire("db", "a")))
	r.do(acquire("db", "b", wait))
	r.want(r.do(force("db", grant.Token, immediate)), OK)
	r.wantHolders("db", "b")
	t.Run("also after one that was not", func(t *testing.T) {
		r := newRig(t)
		grant := r.held(r.do(acquire("db", "a")))
		r.want(r.do(force("db", grant.Token)), OK)
		r.wantHolders("db", "a")
		r.want(r.do(force("db", grant.Token, immediate)), OK)
		r.wantHolders("db")
		r.want(r.do(force("db", grant.Token)), StaleToken)
	})
}

func TestForceRelease_AnotherLease_IsStale(t *testing.T) {
	r := newRig(t)
	grant := r.held(r.do(acquire("job", "a"))).Token
	by := func(lease string) option { return func(c *Command) { c.Lease = id(lease) } }
	r.want(r.do(force("job", grant, by("b"))), StaleToken)
	r.want(r.do(renew("job", "a")), OK)
	r.want(r.do(force("job", grant, by("a"))), OK)
	r.want(r.do(renew("job", "a")), LeaseEnded)
}

// A holder that has not released may still work.
func TestForceRelease_HolderMayWork_KeepsLockUntilDeadline(t *testing.T) {
	held := func() (*rig, Token) {
		r := newRig(t)
		return r, r.held(r.do(acquire("job", "a"))).Token
	}
	r, grant := held()
	for range 2 {
		if got := r.want(r.do(force("job", grant)), OK); got.FreeIn != 15*time.Second {
			t.Errorf("free in %v", got.FreeIn)
		}
		r.want(r.do(acquire("job", "b")), LockHeld)
	}
	r.pass(15 * time.Second)
	r.held(r.do(acquire("job", "b")))

	r, grant = held()
	r.want(r.do(force("job", grant)), OK)
	r.want(r.do(release("job", "a")), OK)
	r.held(r.do(acquire("job", "b")))
}

// A program ends a batch of 20 locks
// of one lease. Its sidecar crashes before the answers, so the program repeats all releases elsewhere.
func TestRelease_BatchRepeatedElsewhere_IsAnsweredAlike(t *testing.T) {
	r := newRig(t)
	r.do(create("s", ttl(time.Minute)))
	var tokens []Token
	for i := range 20 {
		tokens = append(tokens, r.held(r.do(acquire(fmt.Sprint("disk-", i), "s", owner("s"), func(c *Command) { c.Given = 0 }))).Token)
	}
	for i := range 20 {
		r.want(r.do(release(fmt.Sprint("disk-", i), "s", token(tokens[i]))), OK)
	}
	other := r.openSession("n2")
	for i := range 20 {
		if got := r.do(release(fmt.Sprint("disk-", i), "s", token(tokens[i]), from(other))); got.Code != OK {
			t.Errorf("release %d, repeated through another sidecar: %s (%d)", i, got.Code, got.Detail)
		}
	}
}

func TestAcquire_Reclaim_OpensOnlyOwnClosedLock(t *testing.T) {
	reclaim := func(c *Command) { c.Reclaim = true }
	closed := func(t *testing.T) *rig {
		r := newRig(t)
		r.together(create("s"), create("other"))
		r.do(force("db", r.held(r.do(acquire("db", "s"))).Token))
		return r
	}
	t.Run("own lease", func(t *testing.T) {
		r := closed(t)
		r.want(r.do(acquire("db", "s")), LockHeld)
		r.want(r.do(acquire("db", "other", reclaim)), LockHeld)
		r.held(r.do(acquire("db", "s", reclaim)))
	})
	t.Run("a waiter came first", func(t *testing.T) {
		r := closed(t)
		r.queued(r.do(acquire("db", "w", wait)), 1)
		r.want(r.do(acquire("db", "s", reclaim)), LockHeld)
		r.wantQueue("db", "w")
	})
	t.Run("the cluster is full", func(t *testing.T) {
		r := closed(t)
		r.do(configure(Settings{MaxRecent: 1}))
		r.want(r.do(acquire("db", "s", reclaim)), TooManyLeases)
		r.wantHolders("db", "s")
	})
}
