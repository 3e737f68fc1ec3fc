package raftnode

import (
	"fmt"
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
		"cut off":                  func(tc *testCluster, h *testHost) { tc.isolate(h) },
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

// A new member starts from a snapshot that is older than some of its clients' leaderships.
func TestProxy_PromotedToVoter_KeepsLeaderships(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, proxy, other *testHost) {
		other.stop() // leave only one proxy to promote
		restores, count := tc.restores, 0
		leads := func() {
			t.Helper()
			for i := range count {
				if _, _, yes := proxy.runningNode().IsLeader(fmt.Sprintf("e%d", i)); !yes {
					t.Fatalf("its sidecar does not say that candidate %d of %d leads", i, count)
				}
			}
		}
		tc.hostWithRole(Voter).stop()
		tc.eventually(30*time.Second, "it is a voter", func() bool {
			tc.mustAcquire(proxy, candidateCommand(fmt.Sprintf("e%d", count), fmt.Sprintf("chief%d", count), time.Hour, 1))
			count++
			leads()
			tc.sleep(50 * time.Millisecond)
			return proxy.runningNode().replica.Instance() != nil && tc.roles()[proxy.name] == Voter
		})
		tc.sleep(2 * time.Second)
		leads()
		if tc.restores <= restores {
			t.Error("the node did not start from a snapshot")
		}
		// The node still learns of resignations after it has become a member.
		tc.mustSubmit(tc.leader(), lease.Command{Op: lease.OpRelease, Kind: lease.KindElection, Name: "e0", Lease: leaseIDFor("chief0")})
		tc.eventually(200*time.Millisecond, "the news of a resignation", func() bool {
			_, _, yes := proxy.runningNode().IsLeader("e0")
			return !yes
		})
	}, func(tc *testCluster) { tc.tune = frequentSnapshots })
}

// A draining proxy waits for its clients' locks across failovers and partitions. It must not conclude that it is idle
// from a source that cannot know.
func TestProxy_Drain_WaitsForClientLocks(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, proxy, other *testHost) {
		tc.mustAcquire(proxy, lockCommand("l", "holder", time.Hour, 1))
		tc.mustAcquire(other, lockCommand("m", "another", time.Hour, 1))
		n := proxy.runningNode()
		if left := n.AwaitIdle(timeoutCtx(time.Second)); left != 1 {
			t.Errorf("%d are left", left)
		}
		n.Drain()
		if _, err := n.Do(timeoutCtx(time.Second), lockCommand("n", "new", time.Hour, 1)); errorCode(err) != CodeDraining {
			t.Errorf("a new acquire: %v", err)
		}
		done := make(chan int, 1)
		go func() { done <- n.AwaitIdle(timeoutCtx(time.Minute)) }()
		tc.leader().crash()
		tc.sleep(5 * time.Second)
		tc.isolate(proxy)
		tc.sleep(10 * time.Second)
		tc.net.HealAll()
		tc.sleep(5 * time.Second)
		select {
		case left := <-done:
			t.Fatalf("the drain finished while a lock was held: %d", left)
		default:
		}
		tc.mustRenew(proxy, "l", "holder")
		tc.mustRelease(proxy, "l", "holder")
		released := time.Now()
		if left := <-done; left != 0 || time.Since(released) > time.Second {
			t.Errorf("after %v: %d are left", time.Since(released), left)
		}
	})
}

// While there is a Raft leader, nodes learn each other's health only from it. Without one, a node that responds to
// probes counts as alive.
func TestStatus_NoLeader_ProbesDetermineHealth(t *testing.T) {
	runCluster(t, 5, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 1, 1)
		leader, lost, spare, proxy := tc.leader(), tc.hostWithRole(Voter), tc.hostWithRole(NonVoter), tc.hostWithRole(Proxy)
		tc.isolate(leader)
		lost.crash()
		tc.sleep(10 * time.Second)
		for end := time.Now().Add(10 * time.Second); time.Now().Before(end); tc.sleep(100 * time.Millisecond) {
			for _, h := range []*testHost{spare, proxy} {
				for _, m := range h.runningNode().Status().Members {
					if alive := m.Name != leader.name && m.Name != lost.name; m.Healthy != alive {
						t.Fatalf("%s reports %s as healthy: %v, want the opposite; last contact %v ago", h.name, m.Name, m.Healthy, m.LastContact)
					}
				}
				if st := h.runningNode().Status(); st.HealthyVoters != 1 || st.FailureTolerance != -1 {
					t.Fatalf("%s counts %d voters that are alive, and %d that may be lost", h.name, st.HealthyVoters,
						st.FailureTolerance)
				}
			}
		}
	}, withThreeVoters(1))
}
