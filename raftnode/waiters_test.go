package raftnode

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// lockCommand returns a command that acquires a lock, with a lease ID derived from who.
func lockCommand(name, who string, ttl time.Duration, attempt uint64) lease.Command {
	return lease.Command{Op: lease.OpAcquire, Kind: lease.KindLock, Name: name, Lease: leaseIDFor(who), Owner: who, TTL: ttl,
		HolderLimit: 1, AcquireAttemptID: attempt}
}

func leaseIDFor(who string) lease.ID {
	return lease.ID(fmt.Sprintf("%s-0123456789abcdefghijklmn", who))
}

// acquireResult is the result of an asynchronous acquire.
type acquireResult struct {
	out        locks.TimedResult
	err        error
	returnedAt time.Time
}

// acquireAsync starts an acquire and returns a channel that receives its result.
func (h *testHost) acquireAsync(ctx context.Context, c lease.Command, wait time.Duration) <-chan acquireResult {
	back := make(chan acquireResult, 1)
	n := h.runningNode()
	go func() {
		out, err := n.Acquire(ctx, c, wait)
		back <- acquireResult{out, err, time.Now()}
	}()
	return back
}

func (tc *testCluster) mustAcquire(h *testHost, c lease.Command) locks.TimedResult {
	tc.t.Helper()
	out, err := h.runningNode().Acquire(timeoutCtx(5*time.Second), c, 0)
	if err != nil || out.Code != lease.OK || out.State != lease.ClaimHolding {
		tc.t.Fatalf("%s does not get %s: %+v %v", c.Owner, c.Name, out, err)
	}
	return out
}

func (tc *testCluster) mustRelease(h *testHost, name, who string) {
	tc.t.Helper()
	out, err := h.runningNode().Do(timeoutCtx(5*time.Second), lease.Command{Op: lease.OpRelease, Kind: lease.KindLock, Name: name,
		Lease: leaseIDFor(who)})
	if err != nil || out.Code != lease.OK {
		tc.t.Fatalf("%s cannot release %s: %+v %v", who, name, out, err)
	}
}

func (tc *testCluster) mustRenew(h *testHost, name, who string) {
	tc.t.Helper()
	out, err := h.runningNode().Do(timeoutCtx(5*time.Second), lease.Command{Op: lease.OpRenew, Kind: lease.KindLock, Name: name,
		Lease: leaseIDFor(who)})
	if err != nil || out.Code != lease.OK {
		tc.t.Fatalf("%s cannot renew %s: %+v %v", who, name, out, err)
	}
}

// lockInfo queries the Raft leader for the state of a lock.
func (tc *testCluster) lockInfo(name string) *lease.ResourceInfo {
	tc.t.Helper()
	a, _, err := tc.follower().runningNode().Query(timeoutCtx(5*time.Second), lease.Query{Type: lease.QueryResource, Kind: lease.KindLock,
		Name: name}, locks.Linearizable)
	if err != nil || a.Resource == nil {
		tc.t.Fatalf("look at %s: %v %v", name, a.Code, err)
	}
	return a.Resource
}

// awaitQueueLength waits until a lock has n waiters.
func (tc *testCluster) awaitQueueLength(name string, n int) {
	tc.t.Helper()
	tc.eventually(3*time.Second, fmt.Sprintf("%d wait for %s", n, name),
		func() bool { return tc.lockInfo(name).QueueLength == n })
}

func (tc *testCluster) wantGrant(results <-chan acquireResult, limit time.Duration, what string) locks.TimedResult {
	tc.t.Helper()
	select {
	case a := <-results:
		if a.err != nil || a.out.Code != lease.OK || a.out.State != lease.ClaimHolding {
			tc.t.Fatalf("%s: %+v %v", what, a.out, a.err)
		}
		return a.out
	case <-time.After(limit):
		tc.t.Fatalf("%s: not within %v", what, limit)
	}
	return locks.TimedResult{}
}

func TestWaiter_AnySidecar_IsGrantedPromptly(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for i, holder := range tc.hosts {
			for k, waiter := range tc.hosts {
				name := fmt.Sprintf("lock-%d-%d", i, k)
				tc.mustAcquire(holder, lockCommand(name, "holder-"+name, time.Minute, 1))
				back := waiter.acquireAsync(context.Background(), lockCommand(name, "waiter-"+name, time.Minute, 2), time.Minute)
				tc.awaitQueueLength(name, 1)
				tc.mustRelease(holder, name, "holder-"+name)
				released := time.Now()
				out := tc.wantGrant(back, time.Second, "a waiter")
				if took := time.Since(released); took > 100*time.Millisecond {
					t.Errorf("the waiter at %s got a response after %v, want within 100ms", waiter.name, took)
				}
				if out.ValidFor < 59*time.Second {
					t.Errorf("the grant was not claimed for its full TTL: %v", out.ValidFor)
				}
			}
		}
	})
}

func TestWaiter_Failover_KeepsFIFOOrder(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.mustAcquire(tc.hosts[0], lockCommand("l", "holder", time.Hour, 1))
		var results []<-chan acquireResult
		for i := range 6 {
			results = append(results, tc.hosts[i%3].acquireAsync(context.Background(),
				lockCommand("l", fmt.Sprintf("waiter%d", i), time.Minute, uint64(10+i)), time.Hour))
			tc.awaitQueueLength("l", i+1)
		}
		for i := range 6 {
			switch i % 3 {
			case 0:
				tc.transferLeadership()
			case 1:
				old := tc.leader()
				tc.isolate(old)
				tc.awaitNewLeader(old)
				tc.net.HealAll()
			case 2:
				for _, h := range tc.hosts {
					for _, o := range tc.otherHostNames(h) {
						tc.net.ResetConns(h.name, o)
					}
				}
			}
			tc.awaitReady()
			who := "holder"
			if i > 0 {
				who = fmt.Sprintf("waiter%d", i-1)
			}
			tc.mustRelease(tc.hosts[i%3], "l", who)
			tc.wantGrant(results[i], time.Second, fmt.Sprintf("waiter%d", i)) // fails if another waiter was granted
		}
	})
}

func TestWaiter_Timeout_ReturnsAppliedDequeue(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.mustAcquire(tc.hosts[0], lockCommand("l", "holder", time.Hour, 1))
		for _, h := range tc.hosts {
			begin := time.Now()
			out, err := h.runningNode().Acquire(timeoutCtx(20*time.Second), lockCommand("l", "waiter", time.Minute, 2), 3*time.Second)
			if err != nil || out.Code != lease.WaitTimeout || out.Index == 0 || len(out.Holders) != 1 {
				t.Fatalf("%s: %+v %v", h.name, out, err)
			}
			if took := time.Since(begin); took < 3*time.Second || took > 3200*time.Millisecond {
				t.Errorf("the wait took %v", took)
			}
			if info := tc.lockInfo("l"); info.QueueLength != 0 {
				t.Errorf("%d still wait", info.QueueLength)
			}
		}
	})
}

func TestWaiter_LongWait_IsRenewedBySidecar(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.mustAcquire(tc.hosts[0], lockCommand("l", "holder", time.Hour, 1))
		results := map[string]<-chan acquireResult{}
		for _, h := range tc.hosts {
			results[h.name] = h.acquireAsync(context.Background(), lockCommand("l", h.name, 2*time.Second, 5), time.Hour)
			tc.awaitQueueLength("l", len(results))
		}
		tc.sleep(25 * time.Second)
		if n := tc.lockInfo("l").QueueLength; n != 3 {
			t.Fatalf("%d of 3 still wait after 25 s", n)
		}
		tc.mustRelease(tc.hosts[0], "l", "holder")
		for _, h := range tc.hosts {
			tc.wantGrant(results[h.name], 4*time.Second, h.name)
		}
	})
}

// The explicit lease has a TTL of one hour, but its claim in the queue lasts only as long as its sidecar.
func TestWaiter_ExplicitLease_LastsAsLongAsItsSidecar(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l, f := tc.leader(), tc.follower()
		tc.mustAcquire(l, lockCommand("l", "holder", time.Hour, 1))
		for i, who := range []string{"dead", "alive"} {
			at := []*testHost{f, l}[i]
			c := lockCommand("l", who, time.Hour, uint64(i+2))
			if out, err := l.runningNode().Do(timeoutCtx(time.Second), lease.Command{Op: lease.OpCreateLease, Lease: c.Lease, Owner: c.Owner,
				TTL: c.TTL}); err != nil || out.Code != lease.OK {
				t.Fatalf("%+v %v", out, err)
			}
			answer := at.acquireAsync(context.Background(), c, time.Hour)
			tc.awaitQueueLength("l", i+1)
			if who == "alive" {
				tc.sleep(25 * time.Second)
				tc.awaitQueueLength("l", 2)
				f.crash()
				tc.sleep(9 * time.Second)
				tc.mustRelease(l, "l", "holder")
				tc.wantGrant(answer, 3*time.Second, who)
			}
		}
	})
}

func TestWaiter_Disconnect_LeavesQueue(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.mustAcquire(tc.hosts[0], lockCommand("l", "holder", time.Hour, 1))
		for _, h := range tc.hosts {
			ctx, cancel := context.WithCancel(context.Background())
			back := h.acquireAsync(ctx, lockCommand("l", "waiter", time.Minute, 2), time.Hour)
			tc.awaitQueueLength("l", 1)
			cancel()
			if a := <-back; a.err == nil {
				t.Errorf("got %+v after disconnecting, want an error", a.out)
			}
			tc.awaitQueueLength("l", 0)
			a, _, err := tc.leader().runningNode().Query(timeoutCtx(time.Second),
				lease.Query{Type: lease.QueryLease, Lease: leaseIDFor("waiter")}, locks.Linearizable)
			if err != nil || a.Code != lease.LeaseEnded || a.Lease.EndReason != lease.NotEnded {
				t.Errorf("unexpected lease of the disconnected waiter: %+v %v", a, err)
			}
		}
	})
}

func TestWaiter_DisconnectDuringGrant_ReleasesLock(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		f, l := tc.follower(), tc.leader()
		tc.mustAcquire(l, lockCommand("l", "holder", time.Hour, 1))
		ctx, cancel := context.WithCancel(context.Background())
		back := f.acquireAsync(ctx, lockCommand("l", "waiter", time.Hour, 2), time.Hour)
		tc.awaitQueueLength("l", 1)
		tc.net.Delay(l.name, f.name, 100*time.Millisecond) // delay the grant notification
		tc.mustRelease(l, "l", "holder")
		q := lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: "l"}
		if out, _, err := l.runningNode().Query(ctx, q, locks.Local); err != nil || out.Resource.HolderCount != 1 {
			t.Fatalf("the waiter was not granted: %+v %v", out, err)
		}
		cancel()
		<-back
		tc.eventually(time.Second, "the grant is given back", func() bool { return tc.lockInfo("l").HolderCount == 0 })
	})
}

// A campaign whose caller disconnected before the response is undone, because no client knows of it. A grant that was
// delivered earlier remains.
func TestCampaign_Disconnect_IsUndone(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		f, l := tc.follower(), tc.leader()
		leads := func(name string) bool {
			a, _, err := l.runningNode().Query(timeoutCtx(5*time.Second), lease.Query{Type: lease.QueryResource, Kind: lease.KindElection,
				Name: name}, locks.Linearizable)
			return err == nil && a.Resource != nil && a.Resource.HolderCount == 1
		}
		hangUp := func(c lease.Command) {
			ctx, cancel := context.WithCancel(context.Background())
			done := make(chan error, 1)
			tc.net.Delay(l.name, f.name, 100*time.Millisecond) // delay the response to the candidate
			go func() {
				_, err := f.runningNode().Do(ctx, c)
				done <- err
			}()
			tc.eventually(time.Second, "the candidate leads", func() bool { return leads(c.Name) })
			cancel()
			if err := <-done; err == nil {
				t.Error("the call succeeded, want an error")
			}
			tc.net.HealAll()
		}
		hangUp(candidateCommand("e", "unheard", time.Hour, 1))
		tc.eventually(time.Second, "the election has no leader", func() bool { return !leads("e") })

		tc.mustAcquire(f, candidateCommand("f", "heard", time.Hour, 2))
		hangUp(candidateCommand("f", "heard", time.Hour, 3))
		tc.sleep(5 * time.Second)
		if !leads("f") {
			t.Error("leadership that was already reported to the client was lost")
		}
	})
}

func TestWaiter_LateDisconnect_KeepsGrantOfRetry(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l, f := tc.leader(), tc.follower()
		tc.mustAcquire(l, lockCommand("l", "holder", time.Hour, 1))
		first, cancel := context.WithCancel(context.Background())
		one := f.acquireAsync(first, lockCommand("l", "waiter", time.Minute, 2), time.Hour)
		tc.awaitQueueLength("l", 1)
		two := l.acquireAsync(context.Background(), lockCommand("l", "waiter", time.Minute, 3), time.Hour)
		tc.sleep(time.Second)
		tc.awaitQueueLength("l", 1)
		tc.net.Delay(f.name, l.name, 2*time.Second) // delay everything that the first attempt sends
		tc.mustRelease(l, "l", "holder")
		out := tc.wantGrant(two, time.Second, "the second attempt")
		cancel()
		<-one
		tc.sleep(8 * time.Second)
		a, _, err := l.runningNode().Query(timeoutCtx(5*time.Second), lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: "l"},
			locks.Linearizable)
		if err != nil || a.Resource.HolderCount != 1 || a.Resource.Holders[0].Token != out.Token {
			t.Errorf("the grant is gone: %+v %v", a.Resource, err)
		}
	})
}

func TestWaiter_SidecarCrashes_ExpiresAfterWaitingTTL(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l, f := tc.leader(), tc.follower()
		tc.mustAcquire(l, lockCommand("l", "holder", time.Hour, 1))
		f.acquireAsync(context.Background(), lockCommand("l", "waiter", 24*time.Hour, 2), time.Hour)
		tc.awaitQueueLength("l", 1)
		f.crash()
		tc.sleep(1100 * time.Millisecond) // too long for a handoff
		tc.mustRelease(l, "l", "holder")
		begin := time.Now()
		out, err := l.runningNode().Acquire(timeoutCtx(time.Minute), lockCommand("l", "next", time.Minute, 3), 30*time.Second)
		if err != nil || out.State != lease.ClaimHolding {
			t.Fatalf("the next one does not get it: %+v %v", out, err)
		}
		if took := time.Since(begin); took > lease.WaiterTTL+time.Second {
			t.Errorf("a dead sidecar's waiter kept the lock for %v", took)
		}
	})
}

func TestWaiter_DrainingSidecar_IsStillGranted(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l, f := tc.leader(), tc.follower()
		tc.mustAcquire(l, lockCommand("l", "holder", time.Hour, 1))
		back := f.acquireAsync(context.Background(), lockCommand("l", "waiter", time.Minute, 2), time.Hour)
		tc.awaitQueueLength("l", 1)
		f.runningNode().Drain()
		if _, err := f.runningNode().Acquire(timeoutCtx(time.Second), lockCommand("m", "late", time.Minute, 3),
			0); errorCode(err) != CodeDraining {
			t.Errorf("a new acquire at a draining sidecar: %v", err)
		}
		tc.mustRelease(f, "l", "holder")
		tc.wantGrant(back, time.Second, "who waited before")
	})
}

func errorCode(err error) lease.Code {
	var e *Error
	if errors.As(err, &e) {
		return e.Code
	}
	return lease.OK
}

// A request that was queued and then lost contact with the Raft leader may have been granted by the time it fails.
func TestWaiter_PartitionWhileQueued_OutcomeIsUnknown(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l, f := tc.leader(), tc.follower()
		tc.mustAcquire(l, lockCommand("l", "holder", time.Hour, 1))
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		back := f.acquireAsync(ctx, lockCommand("l", "waiter", time.Minute, 2), 4*time.Second)
		tc.awaitQueueLength("l", 1)
		tc.isolate(f)
		if a := <-back; errorCode(a.err) != CodeOutcomeUnknown {
			t.Errorf("got %+v, %v; want OutcomeUnknown", a.out, a.err)
		}
	})
}

func TestClose_RequestsInFlight_DoesNotHang(t *testing.T) {
	for _, cut := range []bool{false, true} {
		t.Run(fmt.Sprintf("cut off %v", cut), func(t *testing.T) {
			runCluster(t, 3, func(tc *testCluster) {
				l := tc.leader()
				tc.mustAcquire(l, lockCommand("l", "holder", time.Hour, 1))
				for _, h := range []*testHost{l, tc.follower()} {
					if cut {
						tc.isolate(h)
					}
					n := h.runningNode()
					var calls sync.WaitGroup
					for i := range 40 {
						ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
						calls.Go(func() {
							defer cancel()
							switch i % 4 {
							case 0:
								n.Acquire(ctx, lockCommand("l", fmt.Sprintf("waiter%d", i), time.Hour, uint64(i+2)), time.Hour)
							case 1: // disconnects at about the time that the node closes
								time.AfterFunc(time.Duration(i)*time.Millisecond, cancel)
								n.Acquire(ctx, lockCommand("l", fmt.Sprintf("fleeting%d", i), time.Hour, uint64(i+2)), time.Hour)
							case 2:
								n.Do(ctx, lease.Command{Op: lease.OpRenew, Kind: lease.KindLock, Name: "l", Lease: leaseIDFor("holder")})
							default:
								n.Query(ctx, lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: "l"}, locks.Linearizable)
							}
						})
					}
					tc.sleep(10 * time.Millisecond)
					begin := time.Now()
					h.stop()
					if took := time.Since(begin); took > 5*time.Second {
						t.Errorf("Close took %v", took)
					}
					calls.Wait()
					if took := time.Since(begin); took > 6*time.Second {
						t.Errorf("in-flight calls returned after %v, want within 6s", took)
					}
					tc.net.HealAll()
					h.start()
					tc.awaitReady()
				}
			})
		})
	}
}

func TestWatch_GrantBeforeRegistration_IsNotMissed(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for _, h := range tc.hosts {
			name := "lock-" + h.name
			tc.mustAcquire(h, lockCommand(name, "holder-"+name, time.Minute, 1))
			c := lockCommand(name, "waiter-"+name, time.Minute, 2)
			c.Wait = true
			if out := tc.mustSubmit(h, c); out.State != lease.ClaimWaiting {
				t.Fatalf("%+v", out)
			}
			tc.mustRelease(h, name, "holder-"+name)
			tc.sleep(time.Second) // all nodes apply the grant before the watch is registered
			granted := replica.NewNotifier()
			waiting := replica.Watch{WatchKey: replica.WatchKey{ResourceKind: lease.KindLock, Name: name, Lease: c.Lease}, LastSeenClaimState: lease.ClaimWaiting}
			stop := h.runningNode().replicatedState().Watch(waiting, locks.Linearizable, func(replica.Notification) { granted.Notify() })
			select {
			case <-granted:
			case <-time.After(time.Second):
				t.Errorf("%s did not report the grant", h.name)
			}
			stop()
		}
	})
}

func TestWaiter_SidecarStops_ReturnsDraining(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		waiters := map[*testHost]<-chan acquireResult{}
		for _, h := range tc.hosts {
			tc.mustAcquire(tc.hosts[0], lockCommand("lock-"+h.name, "holder-"+h.name, time.Minute, 1))
			waiters[h] = h.acquireAsync(context.Background(), lockCommand("lock-"+h.name, "waiter-"+h.name, time.Minute, 2),
				time.Minute)
			tc.awaitQueueLength("lock-"+h.name, 1)
		}
		for h, back := range waiters {
			h.runningNode().CancelWaits()
			got := <-back
			var nodeErr *Error
			if !errors.As(got.err, &nodeErr) || nodeErr.Code != CodeDraining {
				t.Errorf("the waiter at %s got %v, %v; want Draining", h.name, got.out.Code, got.err)
			}
			tc.awaitQueueLength("lock-"+h.name, 0)
		}
	})
}
