//go:build e2e

package raftnode

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/clusterview"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// The same limits per node hold at both sizes, so the total cost is linear.
func TestLargeCluster_CostPerNode_IsConstant(t *testing.T) {
	const maxPongBytes, maxBytesPerChange = 900, 1000
	for _, size := range []int{largeClusterSize, 2 * largeClusterSize} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			runLargeCluster(t, size, func(tc *testCluster, proxies []*testHost, traffic *peerTraffic) {
				const seconds = 6
				saved := map[string]os.FileInfo{}
				for _, h := range []*testHost{tc.leader(), proxies[0]} {
					path := filepath.Join(h.dir, "peers.json")
					info, err := os.Stat(path)
					if err != nil || info.Size() > 1500 {
						tc.t.Fatalf("%s should list only the members and a few proxies: %v, %v", path, info, err)
					}
					saved[path] = info
				}
				conns, writes, idleBytes := traffic.during(func() { tc.sleep(seconds * time.Second) })
				tc.t.Logf("idle: %d connections, %d messages, %d bytes", conns, writes, idleBytes)
				if pongs := 4 * len(proxies) * seconds; conns > 6 || writes < pongs || writes > pongs+25*seconds ||
					idleBytes > pongs*maxPongBytes {
					tc.t.Errorf("want few connections, and about %d messages of at most %d bytes", pongs, maxPongBytes)
				}
				for path, before := range saved {
					if now, err := os.Stat(path); err != nil || !os.SameFile(before, now) || !before.ModTime().Equal(now.ModTime()) {
						tc.t.Errorf("%s was rewritten in an idle cluster: %v", path, err)
					}
				}

				_, _, bytes := traffic.during(func() {
					proxies[1].stop()
					tc.sleep(seconds * time.Second)
				})
				tc.t.Logf("one node leaves: %d bytes more per node", (bytes-idleBytes)/size)
				if _, listed := proxies[0].memberNamed(proxies[1].name); listed || bytes-idleBytes > size*maxBytesPerChange {
					tc.t.Errorf("still listed: %v; want at most %d bytes more per node", listed, maxBytesPerChange)
				}

				n := proxies[0].runningNode()
				if brief := n.BriefStatus(); len(brief.Members) != 4 || brief.OmittedProxies != size-5 || !brief.Ready ||
					brief.Health.Message != n.Status().Health.Message {
					tc.t.Errorf("brief status: %+v", brief)
				}
				if known := len(n.peers.All()); known > 4+clusterview.SmallClusterSize { // it may have joined while the cluster was small
					tc.t.Errorf("a proxy tracks %d nodes", known)
				}
			})
		})
	}
}

// Pongs do not list every proxy, but no node may claim a contact that did not happen. Twelve silent proxies are more
// than a pong can list individually.
func TestLargeCluster_SilentProxies_LastContactIsTruthful(t *testing.T) {
	runLargeCluster(t, largeClusterSize, func(tc *testCluster, proxies []*testHost, _ *peerTraffic) {
		const silence = 2 * time.Second
		observers, live := []*testHost{tc.leader(), tc.follower(), proxies[0]}, proxies[1]
		for _, silent := range [][]*testHost{proxies[2:3], proxies[3:15]} {
			for _, h := range silent {
				tc.isolate(h)
			}
			tc.sleep(silence)
			for _, o := range observers {
				for _, h := range silent {
					if m, _ := o.memberNamed(h.name); m.LastContact < silence {
						tc.t.Errorf("%s heard from %s %v ago, which has been silent for %v", o.name, h.name, m.LastContact, silence)
					}
				}
				if m, _ := o.memberNamed(live.name); m.LastContact < 0 {
					tc.t.Errorf("%s reports no contact with the running node %s", o.name, live.name)
				}
			}
		}
	})
}

// All proxies share one upper bound on their last contact, until the leader lists the silent one individually. When a
// node learns of that depends on the phase of its pings, but it must be before the silent proxy leaves the view.
func TestLargeCluster_OneSilentProxy_IsReportedIndividually(t *testing.T) {
	runLargeCluster(t, largeClusterSize, func(tc *testCluster, proxies []*testHost, _ *peerTraffic) {
		observers := []*testHost{tc.leader(), tc.follower(), proxies[0]}
		live, silent := proxies[1], proxies[2]
		tc.isolate(silent)
		isolatedAt := time.Now()
		for _, o := range observers {
			tc.eventually(5*time.Second, o.name+" reports a new contact with the running proxy only", func() bool {
				silence := time.Since(isolatedAt)
				running, listed := o.memberNamed(live.name)
				isolated, _ := o.memberNamed(silent.name)
				return listed && running.LastContact >= 0 && running.LastContact < silence && isolated.LastContact >= silence
			})
		}
	})
}

func TestLargeCluster_Failover_ReconnectsWithoutStorm(t *testing.T) {
	for name, fail := range map[string]func(*testHost){
		"killed": (*testHost).kill, "without power": (*testHost).crash, "stopped": (*testHost).stop,
	} {
		t.Run(name, func(t *testing.T) {
			runLargeCluster(t, largeClusterSize, func(tc *testCluster, proxies []*testHost, traffic *peerTraffic) {
				var holds []locks.Hold
				for _, h := range proxies[:10] {
					holds = append(holds, tc.mustOpenHold(h, lockCommand(h.name, h.name, 8*time.Second, 1), -1))
				}
				old, gone, observer := tc.leader(), proxies[len(proxies)-1], proxies[len(proxies)-2]
				allowed := 4 // per proxy, plus one for every 50 ms without a leader
				conns, _, _ := traffic.during(func() {
					fail(old)
					gone.crash()
					for range 100 {
						if tc.sleep(50 * time.Millisecond); len(observer.runningNode().peers.View().Nodes) < largeClusterSize-1 {
							tc.t.Fatal("the new leader dropped the proxies from the view before they could reconnect")
						}
						if tc.leader() == nil {
							allowed++
						}
					}
				})
				tc.t.Logf("%d connections", conns)
				if conns > allowed*len(proxies) {
					tc.t.Errorf("%d connections for %d proxies", conns, len(proxies))
				}
				tc.sleep(5 * time.Second)
				for _, h := range holds {
					if state := h.State(); state.ClaimState != lease.ClaimHolding {
						tc.t.Errorf("a lock was lost: %+v", state)
					}
				}
				want := tc.leader().runningNode().peers.View()
				for _, h := range proxies[:len(proxies)-1] {
					if got := h.runningNode().peers.View(); got.Version != want.Version || len(got.Nodes) != largeClusterSize-1 {
						tc.t.Fatalf("%s has a view of %d nodes that is not the leader's", h.name, len(got.Nodes))
					}
				}
			})
		})
	}
}

// Without a quorum discovery never stops. Proxies must not probe each other, although --join lists them all.
func TestLargeCluster_QuorumLoss_ProbesAreLimited(t *testing.T) {
	runLargeCluster(t, largeClusterSize, func(tc *testCluster, proxies []*testHost, traffic *peerTraffic) {
		leader, follower := tc.leader(), tc.follower()
		leader.kill()
		follower.kill()
		conns, _, _ := traffic.during(func() { tc.sleep(3 * time.Second) })
		if perSecond := conns / 3 / len(proxies); perSecond > 12 {
			tc.t.Errorf("%d connections per proxy and second", perSecond)
		}
		follower.start()
		tc.awaitReady()
	})
}
