package locks

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// electElsewhere elects a leader through another sidecar for an hour. It returns its campaign and that of a standby.
func electElsewhere(g *fakeCluster) (leader, standby lease.Acquire) {
	leader, standby = acquireCmd(lease.KindElection, "e", "leader"), acquireCmd(lease.KindElection, "e", "standby")
	leader.TTL, standby.SpecifiedFields = time.Hour, lease.FieldLease
	g.applyFromOtherSidecar(&leader)
	return leader, standby
}

func TestWaitingCampaign_LeaderResignsAfterManyTTLs_LeadsWithFullTTL(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, time.Minute} {
		withSidecar(t, func(t *testing.T, g *fakeCluster, s *Sidecar) {
			leader, standby := electElsewhere(g)
			standby.TTL = ttl
			start := time.Now()
			time.AfterFunc(10*ttl, func() { g.applyFromOtherSidecar(releaseCmd(leader)) })
			out, err := s.Acquire(t.Context(), standby, time.Hour)
			if err != nil || out.State != lease.ClaimHolding || !out.Created || out.RemainingTTL != ttl {
				t.Fatalf("got %+v, %v; want a new leadership for %v", out, err, ttl)
			}
			if waited := time.Since(start); waited != 10*ttl {
				t.Errorf("the request returned after %v, want %v", waited, 10*ttl)
			}
			if token, _, leads := s.IsLeader(standby.Name); !leads || token != out.Token {
				t.Errorf("IsLeader returned token %d, %v; want %d", token, leads, out.Token)
			}
			time.Sleep(ttl + time.Second)
			if got := g.applyFromOtherSidecar(&lease.Renew{ClaimRef: standby.ClaimRef}); got.Code != lease.LeaseEnded {
				t.Errorf("the sidecar kept renewing after its response: %+v", got)
			}
		})
	}
}

func TestWaitingCampaign_WaitEnds_StaysStandbyWithFullTTL(t *testing.T) {
	for _, ending := range []string{"timeout", "shutdown"} {
		withSidecar(t, func(t *testing.T, g *fakeCluster, s *Sidecar) {
			_, standby := electElsewhere(g)
			for i, created := range []bool{true, false} {
				wait := time.Minute
				if ending == "shutdown" && !created {
					time.AfterFunc(wait, s.CancelWaits)
					wait = time.Hour
				}
				start := time.Now()
				standby.AcquireAttemptID += uint64(i)
				out, err := s.Acquire(t.Context(), standby, wait)
				if err != nil || !out.isQueued() || out.Created != created || out.RemainingTTL != standby.TTL ||
					time.Since(start) != time.Minute {
					t.Errorf("%s of request %d: got %+v, %v after %v", ending, i, out, err, time.Since(start))
				}
			}
		})
	}
}

// The cluster is left with this lease if the sidecar crashes.
func TestWaitingCampaign_BeforeFirstResponse_HasWaiterTTL(t *testing.T) {
	withSidecar(t, func(t *testing.T, g *fakeCluster, s *Sidecar) {
		_, standby := electElsewhere(g)
		standby.TTL = time.Hour
		for _, after := range []time.Duration{time.Millisecond, time.Minute} {
			time.AfterFunc(after, func() {
				g.mu.Lock()
				defer g.mu.Unlock()
				got := g.state.Query(lease.Query{Type: lease.QueryLease, Lease: standby.Lease})
				if got.Lease == nil || got.Lease.RemainingTTL > lease.WaiterTTL {
					t.Errorf("after %v: got the lease %+v, want one that lasts at most %v", after, got.Lease, lease.WaiterTTL)
				}
			})
		}
		if out, err := s.Acquire(t.Context(), standby, 2*time.Minute); err != nil || out.RemainingTTL != time.Hour {
			t.Errorf("got %+v, %v; want a standby with its full TTL", out, err)
		}
	})
}

func TestWaitingCampaign_CallerLeaves_KeepsTTLOnlyAfterEarlierResponse(t *testing.T) {
	for name, c := range map[string]struct {
		cause            error
		responded        bool
		atOnce, in11Secs lease.ClaimState
	}{
		"closes":                 {context.Canceled, false, lease.ClaimAbsent, lease.ClaimAbsent},
		"may retry":              {ErrRetryableCancel, false, lease.ClaimWaiting, lease.ClaimAbsent},
		"closes second request":  {context.Canceled, true, lease.ClaimWaiting, lease.ClaimWaiting},
		"may retry a second one": {ErrRetryableCancel, true, lease.ClaimWaiting, lease.ClaimWaiting},
	} {
		t.Run(name, func(t *testing.T) {
			withSidecar(t, func(t *testing.T, g *fakeCluster, s *Sidecar) {
				leader, standby := electElsewhere(g)
				standby.TTL = time.Minute
				if c.responded {
					if out, err := s.Acquire(t.Context(), standby, time.Second); err != nil || !out.isQueued() {
						t.Fatalf("%+v %v", out, err)
					}
					standby.AcquireAttemptID++
				}
				ctx, cancel := context.WithCancelCause(t.Context())
				time.AfterFunc(2*time.Minute, func() { cancel(c.cause) })
				if _, err := s.Acquire(ctx, standby, time.Hour); !isOutcomeUnknown(err) {
					t.Fatalf("got %v, want an unknown outcome", err)
				}
				for _, want := range []lease.ClaimState{c.atOnce, c.in11Secs} {
					synctest.Wait()
					g.applyFromOtherSidecar(&lease.Renew{ClaimRef: leader.ClaimRef}) // advances the cluster's clock
					if got, _ := g.state.ClaimStateOf(standby.Kind, standby.Name, standby.Lease); got != want {
						t.Errorf("the claim has state %v, want %v", got, want)
					}
					time.Sleep(lease.WaiterTTL + time.Second)
				}
			})
		})
	}
}

// IsLeader reports the leadership as soon as the result arrives, so the cluster must not shorten it.
func TestWaitingCampaign_ConnectionBreaksAtGrant_KeepsReportedDeadline(t *testing.T) {
	withSidecar(t, func(t *testing.T, g *fakeCluster, s *Sidecar) {
		leader, standby := electElsewhere(g)
		standby.TTL = time.Hour
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		// The sidecar reads its clock after it has cached the result. An earlier cancellation could discard the result.
		bootTime := s.cfg.BootTime
		s.cfg.BootTime = func() time.Duration {
			if _, leads := s.cfg.ElectionCache.lookup(standby.Name, bootTime()); leads {
				cancel(ErrRetryableCancel)
			}
			return bootTime()
		}
		time.AfterFunc(time.Second, func() { g.applyFromOtherSidecar(releaseCmd(leader)) })
		if _, err := s.Acquire(ctx, standby, time.Hour); !isOutcomeUnknown(err) {
			t.Fatalf("got %v, want an unknown outcome", err)
		}
		if token, validFor, _ := s.IsLeader(standby.Name); token == 0 || validFor < time.Minute {
			t.Fatalf("IsLeader returned token %d for %v", token, validFor)
		}
		wantLeaseAfterOutage(t, g, standby.Lease, lease.OK)
	})
}

func TestWaitingCampaign_ExplicitLease_IsLeftToItsClient(t *testing.T) {
	for client, want := range map[string]lease.Code{"renews": lease.OK, "resigns": lease.NotHolder, "dies": lease.LeaseEnded} {
		withSidecar(t, func(t *testing.T, g *fakeCluster, s *Sidecar) {
			_, standby := electElsewhere(g)
			standby.Lease = lease.ExplicitIDPrefix + standby.Lease
			g.applyFromOtherSidecar(&lease.CreateLease{
				Lease:       standby.Lease,
				LeaseParams: lease.LeaseParams{Owner: standby.Owner, TTL: 40 * time.Second},
			})
			time.AfterFunc(30*time.Second, func() {
				switch client {
				case "renews":
					g.applyFromOtherSidecar(&lease.RenewLease{Lease: standby.Lease})
				case "resigns":
					g.applyFromOtherSidecar(releaseCmd(standby))
				}
			})
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if out, err := s.Acquire(WithRetryableCancel(ctx), standby, time.Minute); err != nil || out.Code != want {
				t.Errorf("client %s: got %q, %v; want %q", client, out.Code, err, want)
			}
		})
	}
}

func TestWaitingCampaign_ResignsExplicitLease_IsNotARejection(t *testing.T) {
	withSidecar(t, func(t *testing.T, g *fakeCluster, s *Sidecar) {
		_, standby := electElsewhere(g)
		standby.Lease = lease.ExplicitIDPrefix + standby.Lease
		g.applyFromOtherSidecar(&lease.CreateLease{Lease: standby.Lease, LeaseParams: standby.LeaseParams})
		time.AfterFunc(time.Second, func() { g.applyFromOtherSidecar(releaseCmd(standby)) })
		if out, err := s.Acquire(t.Context(), standby, time.Minute); err != nil || out.Code != lease.NotHolder {
			t.Fatalf("got %q, %v; want %q", out.Code, err, lease.NotHolder)
		}
		wantRecorded(t, s, "election e took 0s")
	})
}
