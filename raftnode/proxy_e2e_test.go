//go:build e2e

package raftnode

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// Service through a proxy recovers as quickly as through a member, however the Raft leader fails (P17).
func TestProxy_LeaderFailover_RecoversQuickly(t *testing.T) {
	for what, fault := range map[string]func(*testCluster, *testHost){
		"stopped":                  func(_ *testCluster, h *testHost) { h.stop() },
		"without power":            func(_ *testCluster, h *testHost) { h.crash() },
		"cut off from the members": func(tc *testCluster, h *testHost) { tc.net.Partition(h.name, tc.memberNames(h)...) },
	} {
		t.Run(what, func(t *testing.T) {
			runClusterWithProxies(t, func(tc *testCluster, proxy, other *testHost) {
				for range 3 {
					old := tc.leader()
					begun := time.Now()
					fault(tc, old)
					out, err := proxy.runningNode().Do(timeoutCtx(20*time.Second), lockCommand("l", "holder", time.Hour, 1))
					if took := time.Since(begun); err != nil || out.Code != lease.OK || took > 2*time.Second {
						t.Errorf("back after %v: %+v %v", took, out, err)
					}
					tc.net.HealAll()
					if old.runningNode() == nil {
						old.start()
					}
					tc.awaitRoles(20*time.Second, 3, 0, 2)
				}
			})
		})
	}
}

// An address that never responds must not delay the search for a leader, even if an earlier search is still waiting
// for it.
func TestProxy_UnreachableVoter_DoesNotDelayLeaderDiscovery(t *testing.T) {
	runCluster(t, 6, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 5, 0, 1)
		proxy, silent := tc.hostWithRole(Proxy), tc.hostWithRole(Voter)
		tc.isolate(silent)
		for i := range 8 {
			tc.sleep(5*time.Second + time.Duration(i)*300*time.Millisecond)
			old := tc.leader()
			begun := time.Now()
			tc.isolate(old)
			out, err := proxy.runningNode().Do(timeoutCtx(20*time.Second), lockCommand("l", "holder", time.Hour, 1))
			if took := time.Since(begun); err != nil || out.Code != lease.OK || took > 2*time.Second {
				t.Errorf("%d: back after %v: %+v %v", i, took, out, err)
			}
			tc.net.HealAll()
			tc.isolate(silent)
			tc.awaitNewLeader(nil)
		}
	}, func(tc *testCluster) {
		tc.configure = func(c *Config) { c.BootstrapExpect, c.MaxVoters, c.ProxyOnly = 5, 5, c.Name == "n6" }
	})
}

// The members fail one at a time, in each possible way. No hold on a proxy is lost or stays in jeopardy for long,
// waiters keep waiting, and leaders keep leading.
func TestProxy_MembersFailInTurn_KeepsHolds(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, proxy, other *testHost) {
		var holds []locks.Hold
		for i, h := range []*testHost{proxy, other} {
			for k := range 10 {
				who := fmt.Sprintf("h%d-%d", i, k)
				holds = append(holds, tc.mustOpenHold(h, lockCommand(who, who, 4*time.Second, uint64(k+1)), -1))
			}
			who := fmt.Sprintf("chief%d", i)
			holds = append(holds, tc.mustOpenHold(h, candidateCommand(who, who, 4*time.Second, 1), -1))
		}
		tokens := map[locks.Hold]lease.Token{}
		for _, h := range holds {
			tokens[h] = tc.awaitHoldState(h, lease.ClaimHolding, time.Second, "a free name").Token
		}
		waits := tc.mustOpenHold(proxy, lockCommand("h1-0", "waiting", 4*time.Second, 9), -1)
		check := func() {
			t.Helper()
			for _, h := range holds {
				if now := h.State(); now.ClaimState != lease.ClaimHolding || now.Token != tokens[h] {
					t.Fatalf("lost: %+v", now)
				}
			}
			for i, h := range []*testHost{proxy, other} {
				if token, _, yes := h.runningNode().IsLeader(fmt.Sprintf("chief%d", i)); !yes || token == 0 {
					t.Fatalf("%s does not say that it leads", h.name)
				}
			}
		}
		pass := func(d time.Duration) {
			t.Helper()
			for end := time.Now().Add(d); time.Now().Before(end); tc.sleep(20 * time.Millisecond) {
				check()
			}
		}
		for round := range 3 {
			for _, h := range tc.hosts {
				if h == proxy || h == other {
					continue
				}
				switch round {
				case 0:
					h.stop()
				case 1:
					h.crash()
				default:
					tc.isolate(h)
				}
				pass(3 * time.Second)
				tc.net.HealAll()
				if h.runningNode() == nil {
					h.start()
				}
				pass(4 * time.Second)
			}
		}
		for range 5 {
			tc.transferLeadership()
			pass(time.Second)
		}
		if now := waits.State(); now.ClaimState != lease.ClaimWaiting || now.QueuePosition != 1 {
			t.Errorf("who waits: %+v", now)
		}
		holds[11].Close(disconnectWhileHolding)
		tc.awaitHoldState(waits, lease.ClaimHolding, 200*time.Millisecond, "its turn")
	})
}

// All disks are lost, and a new cluster is bootstrapped at the addresses of the old one.
func TestProxy_ClusterRecreated_JoinsNewCluster(t *testing.T) {
	testProxyOfLostCluster(t, false, func(tc *testCluster, members []*testHost) {
		for _, h := range members {
			h.crash()
			if err := os.RemoveAll(h.dir); err != nil {
				t.Fatal(err)
			}
		}
		tc.appliedLog = newAppliedLog(tc.t) // a new log starts here
		// A fresh node does not bootstrap while it knows of an old cluster, and a proxy that is looking for its
		// members announces one. The new cluster is therefore bootstrapped while the proxies are partitioned.
		for _, h := range tc.hosts {
			if !slices.Contains(members, h) {
				tc.isolate(h)
			}
		}
		var join []string
		for _, h := range members {
			join = append(join, h.addr())
		}
		for _, h := range members {
			also := h.configure
			h.configure = func(c *Config) { also(c); c.JoinAddrs = join }
			h.start()
		}
		tc.eventually(20*time.Second, "the new cluster has a leader", func() bool { return tc.leader() != nil })
		for _, h := range members {
			tc.mustAcquire(h, lockCommand("first-of-"+h.name, "first-of-"+h.name, time.Minute, 1))
		}
		tc.net.HealAll()
	})
}

func TestProxy_Waiter_IsGrantedPromptly(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, proxy, other *testHost) {
		for i, pair := range [][2]*testHost{{proxy, other}, {proxy, tc.leader()}, {tc.hostWithRole(Voter), proxy}, {proxy, proxy}} {
			name := fmt.Sprintf("l%d", i)
			tc.mustAcquire(pair[0], lockCommand(name, "holder"+name, time.Minute, 1))
			sent := time.Now() // the validity of a handoff counts from before the grant (docs/adr/0026)
			first := pair[1].acquireAsync(context.Background(), lockCommand(name, "first"+name, time.Minute, 2), time.Minute)
			tc.awaitQueueLength(name, 1)
			ctx, hangUp := context.WithCancel(context.Background())
			second := pair[1].acquireAsync(ctx, lockCommand(name, "second"+name, time.Minute, 3), time.Minute)
			tc.awaitQueueLength(name, 2)
			if i%2 == 1 {
				tc.transferLeadership()
				tc.sleep(time.Second)
			}
			tc.mustRelease(pair[0], name, "holder"+name)
			released := time.Now()
			if out := tc.wantGrant(first, time.Second, "a waiter"); time.Since(released) > 100*time.Millisecond ||
				out.ValidFor < 59*time.Second-time.Since(sent) {
				t.Errorf("responded after %v, valid for %v", time.Since(released), out.ValidFor)
			}
			hangUp()
			<-second
			tc.awaitQueueLength(name, 0)
			third := pair[1].acquireAsync(context.Background(), lockCommand(name, "third"+name, time.Minute, 4), time.Second)
			if a := <-third; a.err != nil || a.out.Code != lease.WaitTimeout {
				t.Errorf("its wait is over: %+v %v", a.out, a.err)
			}
		}
	})
}

func TestProxy_Hold_ReportsStateChanges(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, proxy, other *testHost) {
		first := tc.mustOpenHold(other, lockCommand("l", "first", 5*time.Second, 1), -1)
		second := tc.mustOpenHold(proxy, lockCommand("l", "second", 5*time.Second, 2), -1)
		third := tc.mustOpenHold(proxy, lockCommand("l", "third", 5*time.Second, 3), -1)
		tc.eventually(5*time.Second, "the positions", func() bool {
			return second.State().QueuePosition == 1 &&
				third.State().QueuePosition == 2
		})
		tc.sleep(30 * time.Second)
		if now := first.State(); now.ClaimState != lease.ClaimHolding || now.ValidFor < 2*time.Second {
			t.Errorf("%+v", now)
		}
		first.Close(disconnectWhileHolding)
		now := tc.awaitHoldState(second, lease.ClaimHolding, 200*time.Millisecond, "its turn")
		// A handoff leaves at least two thirds of the TTL, and the hold starts its watch a moment later (docs/adr/0026).
		if now.ValidFor < now.TTL*2/3-200*time.Millisecond {
			t.Errorf("%+v", now)
		}
		tc.sleep(250 * time.Millisecond)
		// A forced release through any node notifies the holder immediately, and the next waiter is granted.
		force := lease.Command{Op: lease.OpForceRelease, Kind: lease.KindLock, Name: "l", Token: now.Token, Message: "stuck"}
		if out := tc.mustSubmit(other, force); out.Code != lease.OK {
			t.Fatalf("%+v", out)
		}
		if now := tc.awaitHoldState(second, lease.ClaimAbsent, 200*time.Millisecond, "the news"); now.LostReason != "force_released" ||
			now.LostMessage != "stuck" {
			t.Errorf("%+v", now)
		}
		second.Close(disconnectWhileHolding)
		tc.awaitHoldState(third, lease.ClaimHolding, 6*time.Second, "the next")

		// After a partition, the hold is in jeopardy and is lost before the lock can be granted again.
		next := other.acquireAsync(context.Background(), lockCommand("l", "next", time.Minute, 5), time.Hour)
		tc.awaitQueueLength("l", 1)
		tc.isolate(proxy)
		tc.eventually(5*time.Second, "doubt", func() bool { return third.State().LastRenewalCode != lease.OK })
		if now := tc.awaitHoldState(third, lease.ClaimAbsent, 6*time.Second, "its deadline"); now.LostReason != "expired" {
			t.Errorf("%+v", now)
		}
		select {
		case <-next:
			t.Error("the next was granted before the holder knew")
		default:
		}
		tc.wantGrant(next, 2*time.Second, "the next")
		tc.net.HealAll()
		third.Close(disconnectWhileHolding)
	})
}
