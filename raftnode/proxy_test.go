package raftnode

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// runClusterWithProxies runs f in a cluster of three voters and two proxies.
func runClusterWithProxies(t *testing.T, f func(tc *testCluster, proxy, other *testHost), options ...func(*testCluster)) {
	t.Helper()
	runCluster(t, 5, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 0, 2)
		var agents []*testHost
		for _, h := range tc.hosts {
			if h.runningNode().replica.Instance() == nil {
				agents = append(agents, h)
			}
		}
		f(tc, agents[0], agents[1])
	}, append(options, withThreeVoters(0))...)
}

func (tc *testCluster) mustSubmit(h *testHost, c lease.Command) locks.TimedResult {
	tc.t.Helper()
	out, err := h.runningNode().Do(timeoutCtx(5*time.Second), c)
	if err != nil {
		tc.t.Fatalf("%s: %+v: %v", h.name, c.Op, err)
	}
	return out
}

func (tc *testCluster) mustQuery(h *testHost, q lease.Query) lease.QueryResult {
	tc.t.Helper()
	a, _, err := h.runningNode().Query(timeoutCtx(5*time.Second), q, locks.Linearizable)
	if err != nil {
		tc.t.Fatalf("%s: %+v: %v", h.name, q, err)
	}
	return a
}

func TestProxy_ServesElections(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, proxy, other *testHost) {
		leads := func(h *testHost) bool { _, _, yes := h.runningNode().IsLeader("e"); return yes }
		tc.mustAcquire(proxy, candidateCommand("e", "chief", 30*time.Second, 1))
		standby := candidateCommand("e", "standby", 30*time.Second, 2)
		standby.Wait = true
		if out := tc.mustSubmit(other, standby); out.State != lease.ClaimWaiting {
			t.Fatalf("%+v", out)
		}
		if !leads(proxy) || leads(other) {
			t.Errorf("leadership is %v on the leader's sidecar and %v on the other, want true and false", leads(proxy), leads(other))
		}
		// A blocking renewal returns when the standby becomes the leader.
		back := make(chan acquireResult, 1)
		go func() {
			renew := lease.Command{Op: lease.OpRenew, Kind: lease.KindElection, Name: "e", Lease: leaseIDFor("standby"), ClaimValue: "v",
				SpecifiedFields: lease.FieldClaimValue}
			out, err := other.runningNode().RenewCampaignUntilChange(timeoutCtx(time.Minute), renew, 30*time.Second)
			back <- acquireResult{out, err, time.Now()}
		}()
		tc.sleep(5 * time.Second)
		tc.mustSubmit(tc.leader(), lease.Command{Op: lease.OpRelease, Kind: lease.KindElection, Name: "e", Lease: leaseIDFor("chief")})
		resigned := time.Now()
		a := <-back
		if a.err != nil || a.out.State != lease.ClaimHolding || a.returnedAt.Sub(resigned) > 200*time.Millisecond ||
			a.out.ClaimValue != "v" {
			t.Errorf("after %v: %+v %v", a.returnedAt.Sub(resigned), a.out, a.err)
		}
		tc.eventually(200*time.Millisecond-time.Since(resigned), "the news of a resignation through another sidecar",
			func() bool { return !leads(proxy) })
		if !leads(other) {
			t.Error("the new leader's sidecar does not report leadership")
		}
		// Changing the value does not affect leadership, but a forced release revokes it immediately.
		renew := lease.Command{Op: lease.OpRenew, Kind: lease.KindElection, Name: "e", Lease: leaseIDFor("standby"), ClaimValue: "w",
			SpecifiedFields: lease.FieldClaimValue}
		if out := tc.mustSubmit(tc.leader(), renew); out.Code != lease.OK {
			t.Fatalf("%+v", out)
		}
		tc.sleep(time.Second)
		if !leads(other) {
			t.Error("leadership was lost after a value update")
		}
		tc.transferLeadership()
		tc.sleep(3 * time.Second)
		if !leads(other) {
			t.Error("leadership was lost after a Raft leader change")
		}
		tc.mustSubmit(proxy, lease.Command{Op: lease.OpForceRelease, Kind: lease.KindElection, Name: "e", Token: a.out.Token,
			Message: "stuck"})
		tc.eventually(200*time.Millisecond, "the news of a forced release through another sidecar",
			func() bool { return !leads(other) })
	})
}

func TestProxy_ServesExplicitLeases(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, proxy, other *testHost) {
		id := leaseIDFor("explicit")
		tc.mustSubmit(proxy, lease.Command{Op: lease.OpCreateLease, Lease: id, Owner: "o", TTL: 10 * time.Second})
		for _, name := range []string{"a", "b"} {
			if out := tc.mustSubmit(other, lockCommand(name, "explicit", 10*time.Second, 1)); out.State != lease.ClaimHolding {
				t.Fatalf("%+v", out)
			}
		}
		tc.mustAcquire(proxy, lockCommand("c", "holder", time.Hour, 1))
		waits := other.acquireAsync(context.Background(), lockCommand("c", "explicit", 10*time.Second, 2), time.Hour)
		tc.awaitQueueLength("c", 1)
		for range 5 { // the caller renews the lease, even while it waits
			tc.sleep(4 * time.Second)
			if out := tc.mustSubmit(proxy, lease.Command{Op: lease.OpRenewLease, Lease: id}); out.Code != lease.OK ||
				out.ClaimsIndex == 0 {
				t.Fatalf("%+v", out)
			}
		}
		tc.mustRelease(other, "c", "holder")
		tc.wantGrant(waits, time.Second, "the explicit lease")
		if a := tc.mustQuery(other, lease.Query{Type: lease.QueryLease, Lease: id}); a.Lease == nil || len(a.Lease.Claims) != 3 ||
			!a.Lease.ExplicitLease {
			t.Errorf("%+v", a)
		}
		if out := tc.mustSubmit(other, lease.Command{Op: lease.OpRevokeLease, Lease: id}); out.Code != lease.OK {
			t.Errorf("%+v", out)
		}
		if a := tc.mustQuery(proxy, lease.Query{Type: lease.QueryLease, Lease: id}); a.Code != lease.LeaseEnded ||
			a.Lease.EndReason != lease.ReasonReleased {
			t.Errorf("%+v", a)
		}
	})
}

func TestProxy_ServesQueries(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, proxy, other *testHost) {
		for i := range 5 {
			tc.mustAcquire(other, lockCommand(fmt.Sprintf("app.%d", i), fmt.Sprintf("holder%d", i), time.Hour, 1))
		}
		out := tc.mustAcquire(other, lockCommand("l", "holder", time.Hour, 1))
		q := lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: "l", Token: out.Token}
		if a := tc.mustQuery(proxy, q); a.Code != lease.OK || a.Resource.HolderCount != 1 {
			t.Errorf("%+v", a)
		}
		if a := tc.mustQuery(proxy, lease.Query{Type: lease.QueryList, Kind: lease.KindLock, Prefix: "app.", PageSize: 3}); len(
			a.Resources) != 3 || a.NextPageCursor != "app.2" {
			t.Errorf("%+v", a)
		}
		polled := make(chan lease.QueryResult, 1)
		index := tc.lockInfo("l").Index
		go func() {
			a, _, err := proxy.runningNode().BlockingQuery(timeoutCtx(time.Minute), q, locks.Linearizable, index, 30*time.Second)
			if err != nil {
				t.Error(err)
			}
			polled <- a
		}()
		tc.sleep(time.Second)
		tc.transferLeadership()
		tc.sleep(time.Second)
		changed := time.Now()
		tc.mustRelease(tc.leader(), "l", "holder")
		if a := <-polled; time.Since(changed) > 200*time.Millisecond || a.Code != lease.StaleToken || a.Resource.Index <= index {
			t.Errorf("responded after %v with %+v, want StaleToken within 200ms", time.Since(changed), a)
		}
		a := tc.mustQuery(proxy, lease.Query{Type: lease.QueryHistory, Kind: lease.KindLock, Name: "l"})
		if len(a.History) != 2 || a.History[1].Type != lease.EventReleased || a.History[0].ViaNode != other.name {
			t.Errorf("%+v", a.History)
		}
		if _, _, err := proxy.runningNode().BlockingQuery(timeoutCtx(time.Second), q, locks.Local, 0, time.Second); errorCode(err) != CodeNodeNotReady {
			t.Errorf("a local read: %v", err)
		}
		if err := proxy.runningNode().VerifyQuorum(timeoutCtx(time.Second)); err != nil {
			t.Errorf("is there a Raft leader? %v", err)
		}
	})
}

// The minimum TTL that an administrator may set depends on the timing of the voters.
func TestMinTTL_ProxyWithOtherTiming_UsesLeaderValue(t *testing.T) {
	runCluster(t, 4, func(tc *testCluster) {
		proxy := tc.hosts[3]
		if got, own := proxy.runningNode().MinTTL(), proxy.runningNode().cfg.Timing.MinTTL; got != time.Second || own == got {
			t.Errorf("the shortest TTL is %v; its own would be %v", got, own)
		}
	}, withThreeVoters(0), func(tc *testCluster) {
		all := tc.configure
		tc.configure = func(c *Config) {
			if all(c); c.Name == "n4" {
				c.ProxyOnly, c.Timing = true, WANTiming
			}
		}
	})
}
