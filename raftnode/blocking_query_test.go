package raftnode

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

func TestQueryChange_ReturnsOnChangeButNotOnRenewal(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		type polled struct {
			a    lease.QueryResult
			back time.Time
			err  error
		}
		for name, how := range map[string]locks.Consistency{"l": locks.Linearizable, "m": locks.Local} {
			tc.mustAcquire(tc.hosts[0], lockCommand(name, "holder"+name, time.Hour, 1))
			index := tc.lockInfo(name).Index
			var polls []chan polled
			for _, h := range tc.hosts {
				back := make(chan polled, 1)
				polls = append(polls, back)
				n := h.runningNode()
				go func() {
					q := lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: name}
					a, _, err := n.BlockingQuery(timeoutCtx(40*time.Second), q, how, index, 30*time.Second)
					back <- polled{a, time.Now(), err}
				}()
			}
			tc.sleep(2 * time.Second)
			tc.mustRenew(tc.hosts[1], name, "holder"+name)
			tc.transferLeadership()
			tc.sleep(3 * time.Second)
			changed := time.Now()
			tc.mustRelease(tc.hosts[2], name, "holder"+name)
			for i, back := range polls {
				p := <-back
				if p.err != nil || p.a.Resource == nil || p.a.Resource.Index <= index || p.a.Resource.HolderCount != 0 {
					t.Fatalf("%s: %+v %v", tc.hosts[i].name, p.a.Resource, p.err)
				}
				if took := p.back.Sub(changed); took < 0 || took > 200*time.Millisecond {
					t.Errorf("%s, consistency %d: responded %v after the change, want within 200ms", tc.hosts[i].name, how, took)
				}
			}
		}
		q := lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: "l"}
		index := tc.lockInfo("l").Index
		// A query with an old index returns immediately, and one with the current index returns after the wait. Both
		// include the body.
		begin := time.Now()
		if a, _, err := tc.hosts[0].runningNode().BlockingQuery(timeoutCtx(time.Minute), q, locks.Linearizable, index-1,
			30*time.Second); err != nil || a.Resource == nil || time.Since(begin) > time.Second {
			t.Errorf("an old index: %v %v", time.Since(begin), err)
		}
		begin = time.Now()
		if a, _, err := tc.hosts[0].runningNode().BlockingQuery(timeoutCtx(time.Minute), q, locks.Linearizable, index+1000,
			30*time.Second); err != nil || a.Resource == nil || time.Since(begin) > time.Second {
			t.Errorf("query with an index from another cluster: took %v, error %v", time.Since(begin), err)
		}
		begin = time.Now()
		a, _, err := tc.hosts[0].runningNode().BlockingQuery(timeoutCtx(time.Minute), q, locks.Linearizable, index, 30*time.Second)
		if took := time.Since(begin); err != nil || a.Resource == nil || a.Resource.Index != index || took < 30*time.Second ||
			took > 31*time.Second {
			t.Errorf("no change: after %v, %+v %v", took, a.Resource, err)
		}
	})
}

// On every node, a blocking query for the locks that have values returns when any of them changes.
func TestQueryChange_ValueList_ReturnsOnAnyChange(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		q := lease.Query{Type: lease.QueryList, Kind: lease.KindLock, PageSize: 9, WithLockValues: true}
		last := uint64(0)
		for i, change := range []lease.Command{
			{Op: lease.OpStoreLockValue, Name: "a", NewLockValue: &lease.LockValueWrite{Data: "1"}},
			lockCommand("a", "holder", time.Hour, 1),
			{Op: lease.OpStoreLockValue, Name: "a"},
		} {
			n, start := tc.hosts[i].runningNode(), time.Now()
			if _, _, err := n.BlockingQuery(timeoutCtx(time.Minute), q, locks.Linearizable, max(1, last), 5*time.Second); err != nil ||
				time.Since(start) < 5*time.Second {
				t.Errorf("before change %d: responded after %v, error %v", i, time.Since(start), err)
			}
			changed := make(chan time.Time, 1)
			go func() {
				time.Sleep(2 * time.Second)
				if out, err := tc.hosts[0].runningNode().Do(timeoutCtx(time.Minute), change); err != nil || out.Code != lease.OK {
					t.Errorf("change %d: %+v %v", i, out, err)
				}
				changed <- time.Now()
			}()
			a, _, err := n.BlockingQuery(timeoutCtx(time.Minute), q, locks.Linearizable, max(1, last), 30*time.Second)
			if late := time.Since(<-changed); err != nil || late > 200*time.Millisecond {
				t.Errorf("change %d: responded %v later, error %v; want success within 200ms", i, late, err)
			}
			last, _ = a.LastChangeIndex()
		}
	})
}

// A blocking renewal also keeps the lease alive while it waits, however short the TTL is.
func TestRenewUntilChange_Standby_ReturnsWhenElected(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for i, h := range tc.hosts {
			name := "e" + h.name
			tc.mustAcquire(tc.hosts[(i+1)%3], candidateCommand(name, "first"+name, time.Hour, 1))
			out, err := h.runningNode().Do(timeoutCtx(time.Second), func() lease.Command {
				c := candidateCommand(name, "second"+name, time.Second, 2)
				c.Wait = true
				return c
			}())
			if err != nil || out.State != lease.ClaimWaiting {
				t.Fatalf("%+v %v", out, err)
			}
			renew := lease.Command{Op: lease.OpRenew, Kind: lease.KindElection, Name: name, Lease: leaseIDFor("second" + name),
				ClaimValue: "v", SpecifiedFields: lease.FieldClaimValue}
			begin := time.Now()
			out, err = h.runningNode().RenewCampaignUntilChange(timeoutCtx(10*time.Second), renew, 5*time.Second)
			if took := time.Since(begin); err != nil || out.State != lease.ClaimWaiting || took < 5*time.Second ||
				took > 6*time.Second || out.ValidFor < 500*time.Millisecond {
				t.Fatalf("no change: after %v %+v %v", took, out, err)
			}
			back := make(chan acquireResult, 1)
			go func() {
				out, err := h.runningNode().RenewCampaignUntilChange(timeoutCtx(time.Minute), renew, 50*time.Second)
				back <- acquireResult{out, err, time.Now()}
			}()
			tc.sleep(10 * time.Second)
			resigned := time.Now()
			resign := lease.Command{Op: lease.OpRelease, Kind: lease.KindElection, Name: name, Lease: leaseIDFor("first" + name)}
			if out, err := tc.hosts[(i+2)%3].runningNode().Do(timeoutCtx(time.Second), resign); err != nil || out.Code != lease.OK {
				t.Fatalf("%+v %v", out, err)
			}
			a := <-back
			if a.err != nil || a.out.State != lease.ClaimHolding || a.returnedAt.Sub(resigned) > 200*time.Millisecond ||
				a.out.ClaimValue != "v" {
				t.Errorf("%s: %v after the resignation: %+v %v", h.name, a.returnedAt.Sub(resigned), a.out, a.err)
			}
			if _, valid, ok := h.runningNode().IsLeader(name); !ok || valid < 500*time.Millisecond {
				t.Errorf("%s does not say that it leads: %v", h.name, valid)
			}
		}
	})
}

// A node stops reporting a leadership as soon as the candidate resigns, regardless of earlier renewals and of the
// node through which it resigned.
func TestIsLeader_AfterResignation_IsFalse(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h, other := tc.follower(), tc.leader()
		tc.mustAcquire(h, candidateCommand("e", "chief", time.Hour, 1))
		token, valid, ok := h.runningNode().IsLeader("e")
		if !ok || valid < 59*time.Minute || valid > time.Hour || token == 0 {
			t.Fatalf("leads: %v for %v", ok, valid)
		}
		if _, _, ok := other.runningNode().IsLeader("e"); ok {
			t.Error("IsLeader = true for another node's candidate, want false")
		}
		tc.isolate(h) // the resignation cannot even be sent
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		resign := lease.Command{Op: lease.OpRelease, Kind: lease.KindElection, Name: "e", Lease: leaseIDFor("chief")}
		if _, err := h.runningNode().Do(ctx, resign); err == nil {
			t.Fatal("it was carried")
		}
		if _, _, ok := h.runningNode().IsLeader("e"); ok {
			t.Error("IsLeader = true although leadership may have been released, want false")
		}
		tc.net.HealAll()
		tc.awaitReady()

		tc.mustAcquire(h, candidateCommand("f", "deputy", time.Hour, 1))
		resign.Name, resign.Lease = "f", leaseIDFor("deputy")
		if out, err := other.runningNode().Do(timeoutCtx(time.Second), resign); err != nil || out.Code != lease.OK {
			t.Fatalf("%+v %v", out, err)
		}
		tc.eventually(200*time.Millisecond, "the news of a resignation through another sidecar", func() bool {
			_, _, ok := h.runningNode().IsLeader("f")
			return !ok
		})
	})
}

// A later failure does not undo the first command of a blocking renewal, so the error must not claim that nothing
// happened (P10).
func TestRenewUntilChange_Partition_OutcomeIsUnknown(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.follower()
		tc.mustAcquire(tc.leader(), candidateCommand("e", "chief", time.Hour, 1))
		c := candidateCommand("e", "standby", 3*time.Second, 2)
		c.Wait = true
		if out, err := h.runningNode().Do(timeoutCtx(time.Second), c); err != nil || out.State != lease.ClaimWaiting {
			t.Fatalf("%+v %v", out, err)
		}
		renew := lease.Command{Op: lease.OpRenew, Kind: lease.KindElection, Name: "e", Lease: leaseIDFor("standby"), ClaimValue: "new",
			SpecifiedFields: lease.FieldClaimValue}
		back := make(chan acquireResult, 1)
		go func() {
			out, err := h.runningNode().RenewCampaignUntilChange(timeoutCtx(25*time.Second), renew, 20*time.Second)
			back <- acquireResult{out, err, time.Now()}
		}()
		tc.sleep(10 * time.Second)
		tc.isolate(h)
		a := <-back
		var nodeErr *Error
		if !errors.As(a.err, &nodeErr) || nodeErr.Code != CodeOutcomeUnknown {
			t.Errorf("%+v %v", a.out, a.err)
		}
	})
}

// A leader relies on its last response, so its blocking renewal must return well before that validity runs out.
func TestRenewUntilChange_Leader_ReturnsBeforeExpiry(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.follower()
		tc.mustAcquire(h, candidateCommand("e", "chief", 6*time.Second, 1))
		renew := lease.Command{Op: lease.OpRenew, Kind: lease.KindElection, Name: "e", Lease: leaseIDFor("chief")}
		for range 5 {
			begin := time.Now()
			out, err := h.runningNode().RenewCampaignUntilChange(timeoutCtx(25*time.Second), renew, 20*time.Second)
			if took := time.Since(begin); err != nil || out.State != lease.ClaimHolding || took > 3*time.Second ||
				out.ValidFor < 5*time.Second {
				t.Fatalf("after %v: %+v %v", took, out, err)
			}
			if _, valid, ok := h.runningNode().IsLeader("e"); !ok || valid < 5*time.Second {
				t.Errorf("leads for %v: %v", valid, ok)
			}
		}
	})
}
