package raftnode

import (
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/splitbrain"
)

// withPodConfig gives all hosts the settings of a Kubernetes deployment.
func withPodConfig(dns *podDNS) func(*testCluster) {
	return func(tc *testCluster) { tc.timing, tc.configure = LANTiming, dns.configure }
}

// startThreePods starts three new pods.
func (tc *testCluster) startThreePods(dns *podDNS) (fresh []*testHost) {
	for i := range 3 {
		fresh = append(fresh, tc.startPod(dns, fmt.Sprint("m", i)))
	}
	return fresh
}

// wantLeader reports an error if no Raft leader is elected within the limit.
func (tc *testCluster) wantLeader(limit time.Duration, hosts []*testHost) {
	tc.t.Helper()
	begin := time.Now()
	if !tc.waitForLeader(limit) {
		tc.t.Errorf("there is no Raft leader after %v", limit)
		tc.reportStatuses(hosts)
	}
	tc.t.Logf("led after %v", time.Since(begin))
}

// A proxy is partitioned from an ephemeral cluster for longer than the cluster waits for an ephemeral member. Its
// lock has a long TTL and is kept.
func TestProxy_LongPartitionFromEphemeralCluster_KeepsHold(t *testing.T) {
	dns := newPodDNS(t, 3)
	runCluster(t, 3, func(tc *testCluster) {
		proxy := tc.startPod(dns, "job")
		tc.eventually(10*time.Second, "the proxy has joined", proxy.runningNode().self.Joined.Load)
		hold := tc.mustOpenHold(proxy, lockCommand("l", "proxy", time.Hour, 1), -1)
		tc.isolate(proxy)
		tc.sleep(2 * time.Minute)
		if now := hold.State(); now.ClaimState != lease.ClaimHolding {
			t.Errorf("while it is cut off: %+v", now)
		}
		tc.net.HealAll()
		tc.eventually(time.Minute, "the proxy is back", func() bool { return proxy.runningNode().Status().Leader != nil })
		tc.sleep(10 * time.Second)
		if now := hold.State(); now.ClaimState != lease.ClaimHolding || tc.holderCount(proxy, "l") != 1 {
			t.Errorf("after that: %+v", now)
		}
		hold.Close(disconnectWhileHolding)
	}, withPodConfig(dns))
}

// Of two pods, the voter leaves while the other one's container is restarting. That one has all the data.
func TestLeave_LastVoter_WaitsForRestartingNonVoter(t *testing.T) {
	runCluster(t, 1, func(tc *testCluster) {
		voter := tc.hosts[0]
		tc.mustAcquire(voter, lockCommand("nightly", "first", time.Hour, 1))
		nonVoter := tc.joinNode("n2", func(c *Config) { c.Ephemeral, c.NonVoters = true, 2 })
		tc.eventually(20*time.Second, "n2 is a non-voter", func() bool { return tc.roles()["n2"] == NonVoter })
		tc.sleep(10 * time.Second)
		nonVoter.kill()
		time.AfterFunc(3*time.Second, func() { nonVoter.start() })
		if err := voter.runningNode().Leave(timeoutCtx(15 * time.Second)); err != nil {
			t.Error(err)
		}
		voter.stop()
		tc.wantLeader(10*time.Second, []*testHost{nonVoter})
		if n := tc.holderCount(nonVoter, "nightly"); n != 1 {
			t.Errorf("%d hold the lock", n)
		}
	}, func(tc *testCluster) {
		tc.timing = LANTiming
		tc.configure = func(c *Config) { c.MaxVoters, c.NonVoters, c.Ephemeral = 3, 2, true }
	})
}

// A pod loses power just after the bootstrap, so it never connects to a Raft leader. The other pods follow later. The
// job must give up the cluster only if that first pod had no persistent disk either.
func TestPods_VoterLostBeforeFirstElection_JobKnowsItsDisk(t *testing.T) {
	for _, ephemeral := range []bool{true, false} {
		t.Run(fmt.Sprint("ephemeral ", ephemeral), func(t *testing.T) {
			dns := newPodDNS(t, 0)
			runCluster(t, 1, func(tc *testCluster) {
				tc.hosts[0].stop() // runCluster needs a cluster, but this test must watch its own being bootstrapped
				first := tc.startPod(dns, "m0")
				first.stop()
				first.configure = func(c *Config) { dns.configure(c); c.Ephemeral = ephemeral }
				first.start()
				others := []*testHost{tc.startPod(dns, "m1"), tc.startPod(dns, "m2")}
				for begin := time.Now(); others[0].runningNode().self.ClusterID() == ""; tc.sleep(time.Millisecond) {
					if time.Since(begin) > time.Minute {
						tc.t.Fatal("the pods did not bootstrap a cluster")
					}
				}
				first.crash()
				dns.set(first.name, false)
				job := tc.startPod(dns, "job").runningNode()
				dns.set("job", false)
				tc.eventually(30*time.Second, "the job has a view", func() bool { return job.peers.View() != nil })
				for _, h := range others {
					h.crash()
					dns.set(h.name, false)
				}
				tc.sleep(splitbrain.EphemeralMemberTimeout + 10*time.Second)
				if got := job.peers.IsClusterDissolved() || !job.self.Joined.Load(); got != ephemeral {
					tc.t.Errorf("the job has given up its cluster: %v, want %v", got, ephemeral)
				}
			}, func(tc *testCluster) { tc.timing = LANTiming })
		})
	}
}
