package raftnode

import (
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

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

func TestProxy_LeaderKilled_GrantsSoonAfterElection(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, proxy, _ *testHost) {
		voters := tc.followersByPrecedence()
		tc.net.Delay(voters[0].name, voters[1].name, 3*time.Millisecond) // the election outlasts the first probe
		tc.sleep(2500 * time.Millisecond)
		tc.leader().kill()
		if took := tc.timeToGrant(proxy); took > 50*time.Millisecond {
			tc.t.Errorf("granted after %v, want at most 50ms", took)
		}
	}, func(tc *testCluster) { tc.timing = LANTiming })
}
