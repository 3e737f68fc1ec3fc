//go:build e2e

package raftnode

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// All pods are deleted at the same time and replaced by new ones. Some of those start while the last voter has
// already decided to shut down but is still finishing requests for half a second.
func TestPods_AllReplacedTogether_ClusterServes(t *testing.T) {
	for offset, limit := range map[time.Duration]time.Duration{
		2 * time.Second: 35 * time.Second, 2250 * time.Millisecond: 35 * time.Second,
		20 * time.Second: 5 * time.Second, // no old pod is left
	} {
		t.Run(fmt.Sprint(offset), func(t *testing.T) {
			dns := newPodDNS(t, 3)
			runCluster(t, 3, func(tc *testCluster) {
				tc.sleep(10 * time.Second)
				var gone sync.WaitGroup
				for _, h := range slices.Clone(tc.hosts) {
					gone.Go(func() { tc.terminatePod(dns, h, 500*time.Millisecond) })
				}
				tc.sleep(offset)
				fresh := tc.startThreePods(dns)
				gone.Wait()
				tc.wantLeader(limit, fresh)
			}, withPodConfig(dns))
		})
	}
}

// The last voter has dissolved the cluster, but its process keeps running for a minute.
func TestPods_LastVoterHangs_BootstrapsNewCluster(t *testing.T) {
	dns := newPodDNS(t, 3)
	runCluster(t, 3, func(tc *testCluster) {
		tc.sleep(10 * time.Second)
		old := slices.Clone(tc.hosts)
		var left sync.WaitGroup
		for _, h := range old {
			left.Go(func() {
				if err := h.runningNode().Leave(timeoutCtx(15 * time.Second)); err != nil {
					t.Error(err)
				}
				if last := h.runningNode().replica.Instance() != nil; !last {
					h.stop()
					dns.set(h.name, false)
				}
			})
		}
		left.Wait()
		fresh := tc.startThreePods(dns)
		tc.sleep(time.Minute)
		for _, h := range old {
			if h.runningNode() != nil {
				h.stop()
				dns.set(h.name, false)
			}
		}
		tc.wantLeader(35*time.Second, fresh)
	}, withPodConfig(dns))
}

// A job uses a deployment's cluster as a permanent proxy. When all pods are replaced, the job must not direct the new
// pods to the old cluster.
func TestPods_AllReplacedWhileJobRuns_BootstrapsNewCluster(t *testing.T) {
	for killed, limit := range map[bool]time.Duration{false: 40 * time.Second, true: 2 * time.Minute} {
		t.Run(fmt.Sprint("killed ", killed), func(t *testing.T) {
			dns := newPodDNS(t, 3)
			runCluster(t, 3, func(tc *testCluster) {
				old := slices.Clone(tc.hosts)
				job := tc.startPod(dns, "job")
				dns.set("job", false)
				tc.eventually(10*time.Second, "the job has joined", job.runningNode().self.Joined.Load)
				tc.sleep(10 * time.Second)
				var gone sync.WaitGroup
				for _, h := range old {
					if killed {
						h.crash()
						dns.set(h.name, false)
					} else {
						gone.Go(func() { tc.terminatePod(dns, h, 0) })
					}
				}
				gone.Wait()
				fresh := tc.startThreePods(dns)
				tc.wantLeader(limit, fresh)
				tc.eventually(30*time.Second, "the job uses the new cluster", func() bool {
					out, err := job.runningNode().Acquire(timeoutCtx(time.Second), lockCommand("nightly", "job", time.Hour, 1), 0)
					return err == nil && out.State == lease.ClaimHolding
				})
			}, withPodConfig(dns))
		})
	}
}

// A cluster is running, but DNS lists only three new pods with the same flags.
func TestPods_DNSOmitsCluster_NewPodsJoinIt(t *testing.T) {
	for _, after := range []time.Duration{7 * time.Second, 8 * time.Second, 11500 * time.Millisecond} {
		t.Run(fmt.Sprint(after), func(t *testing.T) {
			dns := newPodDNS(t, 3)
			runCluster(t, 3, func(tc *testCluster) {
				tc.sleep(after)
				old := tc.hosts[0].runningNode().self.ClusterID()
				for _, h := range tc.hosts {
					dns.set(h.name, false)
				}
				fresh := tc.startThreePods(dns)
				tc.sleep(10 * time.Second)
				for _, h := range fresh {
					if now := h.runningNode().self.ClusterID(); now != old || !h.runningNode().self.Joined.Load() {
						t.Errorf("%s is of cluster %.8s, not of %.8s: %s", h.name, now, old, h.runningNode().Status().NotReadyReason)
					}
				}
			}, withPodConfig(dns))
		})
	}
}

// Two of three voters are lost with their data. The operator deletes all pods, as documented.
func TestPods_QuorumLostAndAllDeleted_BootstrapsNewCluster(t *testing.T) {
	dns := newPodDNS(t, 3)
	runCluster(t, 3, func(tc *testCluster) {
		tc.sleep(10 * time.Second)
		for _, h := range tc.hosts[:2] {
			h.crash()
			dns.set(h.name, false)
		}
		tc.sleep(20 * time.Second)
		last := tc.hosts[2]
		var gone sync.WaitGroup
		gone.Go(func() { tc.terminatePod(dns, last, 200*time.Millisecond) })
		fresh := tc.startThreePods(dns)
		gone.Wait()
		tc.wantLeader(50*time.Second, fresh)
	}, withPodConfig(dns))
}

// A Deployment is scaled down from 8 to 3 pods. All members are among those that stop.
func TestPods_ScaleDownStopsAllMembers_KeepsLocks(t *testing.T) {
	for _, requests := range []time.Duration{0, 500 * time.Millisecond} {
		t.Run(fmt.Sprint(requests), func(t *testing.T) {
			dns := newPodDNS(t, 8)
			runCluster(t, 8, func(tc *testCluster) {
				tc.awaitRoles(30*time.Second, 3, 2, 3)
				tc.mustAcquire(tc.leader(), lockCommand("nightly", "first", time.Hour, 1))
				tc.sleep(5 * time.Second)
				roles := tc.roles()
				var gone sync.WaitGroup
				var stay []*testHost
				for _, h := range slices.Clone(tc.hosts) {
					if roles[h.name] == Proxy {
						stay = append(stay, h)
					} else {
						gone.Go(func() { tc.terminatePod(dns, h, requests) })
					}
				}
				gone.Wait()
				tc.wantLeader(time.Minute, stay)
				if n := tc.holderCount(stay[0], "nightly"); n != 1 {
					t.Errorf("%d hold the lock", n)
				}
			}, withPodConfig(dns))
		})
	}
}

// A Deployment of 6 pods is replaced with maxSurge 2 and maxUnavailable 2, without minReadySeconds.
func TestPods_FastRollout_KeepsLocks(t *testing.T) {
	for _, at := range []int{2, 3} {
		t.Run(fmt.Sprint(at), func(t *testing.T) {
			dns := newPodDNS(t, 6)
			runCluster(t, 6, func(tc *testCluster) {
				tc.awaitRoles(30*time.Second, 3, 2, 1)
				tc.mustAcquire(tc.leader(), lockCommand("nightly", "first", time.Hour, 1))
				tc.sleep(5 * time.Second)
				old := slices.Clone(tc.hosts)
				var gone sync.WaitGroup
				var fresh []*testHost
				for wave := 0; wave*at < len(old); wave++ {
					for i := range at {
						fresh = append(fresh, tc.startPod(dns, fmt.Sprintf("m%d-%d", wave, i)))
					}
					tc.eventually(2*time.Minute, "the new pods are ready", func() bool {
						return !slices.ContainsFunc(fresh, func(h *testHost) bool { return !h.runningNode().Status().Ready })
					})
					for _, h := range old[wave*at : min(len(old), (wave+1)*at)] {
						gone.Go(func() { tc.terminatePod(dns, h, 200*time.Millisecond) })
					}
				}
				gone.Wait()
				tc.wantLeader(time.Minute, fresh)
				if n := tc.holderCount(fresh[0], "nightly"); n != 1 {
					t.Errorf("%d hold the lock", n)
				}
			}, withPodConfig(dns))
		})
	}
}

// Three new nodes can be discovered only by a new proxy. They join the proxy's cluster.
func TestPods_DiscoveredOnlyByProxy_JoinItsCluster(t *testing.T) {
	for _, after := range []time.Duration{0, time.Second, 3 * time.Second} {
		t.Run(fmt.Sprint(after), func(t *testing.T) {
			known, others := newPodDNS(t, 3), newPodDNS(t, 0)
			runCluster(t, 3, func(tc *testCluster) {
				job := tc.startPod(known, "job")
				tc.eventually(10*time.Second, "the proxy is taken in", func() bool { return job.runningNode().self.Joined.Load() })
				job.stop()
				job.configure = func(c *Config) { known.configure(c); c.JoinAddrs = append(c.JoinAddrs, "file:"+others.path) }
				job.start()
				tc.sleep(10*time.Second + after)
				for _, h := range tc.startThreePods(others) {
					tc.eventually(10*time.Second, h.name+" joins the cluster", func() bool {
						return h.runningNode().self.ClusterID() == job.runningNode().self.ClusterID() && h.runningNode().self.Joined.Load()
					})
				}
			}, withPodConfig(known))
		})
	}
}
