//go:build e2e

// These slower tests cover proxies and large clusters.

package raftnode

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/raftnode/membership/splitbrain"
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
					out, err := proxy.runningNode().Do(timeoutCtx(20*time.Second), new(lockCommand("l", "holder", time.Hour, 1)))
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
			out, err := proxy.runningNode().Do(timeoutCtx(20*time.Second), new(lockCommand("l", "holder", time.Hour, 1)))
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
		force := &lease.ForceRelease{Kind: lease.KindLock, Name: "l", Token: now.Token, Message: "stuck"}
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

// The same limits per node hold at both sizes, so the total cost is linear.
func TestLargeCluster_CostPerNode_IsConstant(t *testing.T) {
	const (
		maxFullPongBytes  = 900
		maxMeanPongBytes  = maxFullPongBytes / 3    // three of four pongs are only a frame header
		maxBytesPerChange = 1000 + maxFullPongBytes // a change also replaces an empty pong with a full one
	)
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
					idleBytes > pongs*maxMeanPongBytes {
					tc.t.Errorf("want few connections, and about %d messages of at most %d bytes on average", pongs, maxMeanPongBytes)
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
				var electedAt time.Time
				conns, _, _ := traffic.during(func() {
					fail(old)
					gone.crash()
					electedAt = time.Now()
					for range 100 {
						if tc.sleep(50 * time.Millisecond); len(observer.runningNode().peers.View().Nodes) < largeClusterSize-1 {
							tc.t.Fatal("the new leader dropped the proxies from the view before they could reconnect")
						}
						if tc.leader() == nil {
							allowed++
							electedAt = time.Now()
						}
					}
				})
				tc.t.Logf("%d connections", conns)
				if conns > allowed*len(proxies) {
					tc.t.Errorf("%d connections for %d proxies", conns, len(proxies))
				}
				// The new leader keeps the crashed proxy in its view for 8 s after the election, however long that took. The
				// next reconciliation (500 ms) drops the proxy, and the next ping (250 ms) brings the view to the others.
				tc.sleep(9*time.Second - time.Since(electedAt))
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

// A rolling update of the voters changes the leader several times in a row. Each change must start a new search, in
// which a proxy first asks only one member.
func TestLargeCluster_RepeatedLeaderChanges_EachSearchIsPaced(t *testing.T) {
	runLargeCluster(t, largeClusterSize, func(tc *testCluster, proxies []*testHost, traffic *peerTraffic) {
		for _, p := range proxies {
			for _, voter := range tc.hosts[:3] {
				tc.net.Delay(p.name, voter.name, 60*time.Millisecond) // the search continues while the leader is dialed
			}
		}
		// A slow election adds rounds to a search, so the test continues until one of the later changes is fast.
		const maxChanges = 20
		for change := range maxChanges {
			conns, _, _ := traffic.during(func() {
				tc.transferLeadership()
				tc.sleep(1200 * time.Millisecond)
			})
			tc.t.Logf("change %d: %d connections", change+1, conns)
			if change > 0 && conns < 4*len(proxies) { // three probes and the connection to the leader
				return
			}
		}
		tc.t.Errorf("each of %d leader changes took at least 4 connections per proxy", maxChanges)
	})
}

// If the view shrank and grew again, the leader would send every entry to every node, just when it is busiest.
func TestLargeCluster_LeaderAfterLongOutage_KeepsProxiesInView(t *testing.T) {
	runLargeCluster(t, largeClusterSize, func(tc *testCluster, _ []*testHost, _ *peerTraffic) {
		voters := tc.hosts[:3]
		tc.net.Partition(voters[0].name, voters[1].name, voters[2].name)
		tc.net.Partition(voters[1].name, voters[2].name)
		tc.sleep(10 * time.Second)
		tc.net.HealAll()
		tc.awaitNewLeader(nil)
		for range 200 {
			for _, h := range voters {
				if listed := len(h.runningNode().peers.View().Nodes); listed != largeClusterSize {
					tc.t.Fatalf("the view of %s lists %d of %d nodes", h.name, listed, largeClusterSize)
				}
			}
			tc.sleep(10 * time.Millisecond)
		}
	})
}

// All members restart at new addresses, and --join lists only their old ones. They meet at a proxy that they have saved.
func TestLargeCluster_AllMembersMove_FindEachOther(t *testing.T) {
	runLargeCluster(t, largeClusterSize, func(tc *testCluster, _ []*testHost, _ *peerTraffic) {
		voters := tc.hosts[:3]
		for _, h := range voters {
			h.kill()
			h.configure = func(c *Config) {
				tc.configure(c)
				c.PeerAddr, c.AdvertiseAddr = h.name+":7000", h.name+":7000"
				c.JoinAddrs = []string{"n1:5626", "n2:5626", "n3:5626"}
			}
		}
		for _, h := range voters {
			h.start()
		}
		tc.eventually(10*time.Second, "a Raft leader", func() bool { return tc.leader() != nil })
	})
}

// startRecoveredCopyOfFormerMember recovers a copy of a voter's directory, and demotes that voter, the source, to a
// proxy. It starts the copy in isolation, and restarts observer with the copy's address in --join.
func (tc *testCluster) startRecoveredCopyOfFormerMember(observer *testHost) (source, clone *testHost) {
	source = tc.follower()
	id := source.runningNode().self.ID
	clone = tc.cloneToTestMachine(source)
	clone.name = "test-machine"
	if _, err := Recover(clone.dir, "test", confirmRecovery); err != nil {
		tc.t.Fatal(err)
	}
	if err := tc.leader().runningNode().RemoveMember(timeoutCtx(15*time.Second), id); err != nil {
		tc.t.Fatal(err)
	}
	tc.sleep(7 * time.Second) // until the observer has saved the remaining members
	if role := observer.runningNode().peers.View().Get(id).Role; role != clusterview.Proxy {
		tc.t.Fatalf("the source has the role %q", role)
	}
	tc.isolate(clone)
	clone.start()
	observer.stop()
	observer.configure = func(c *Config) {
		tc.configure(c)
		c.JoinAddrs = append(c.JoinAddrs, clone.addr())
	}
	observer.start()
	return source, clone
}

// An operator recovers an old copy of the directory of a member that has since become a proxy. The other proxies do not
// track that node, but must still find out that it is alive, or they would leave a healthy cluster for the copy.
func TestLargeCluster_RecoveredCopyOfFormerMember_ProxyStays(t *testing.T) {
	runLargeCluster(t, largeClusterSize, func(tc *testCluster, proxies []*testHost, _ *peerTraffic) {
		observer := proxies[0]
		cluster := observer.runningNode().self.ClusterID()
		_, clone := tc.startRecoveredCopyOfFormerMember(observer)
		defer clone.stop()
		tc.sleep(3 * time.Second)
		tc.net.Heal(observer.name, clone.name)
		tc.net.Heal(clone.name, observer.name)
		tc.sleep(20 * time.Second)
		self := observer.runningNode().self
		if now, seen := self.ClusterID(), self.Status().ConflictingCluster; now != cluster || seen.Address != clone.addr() {
			tc.t.Errorf("the proxy is in cluster %s and reports the conflict %+v; want it to stay in %s", now, seen, cluster)
		}
	})
}

// The source of the copy is down when the proxy first sees the copy, so the proxy cannot tell that it is a copy.
func TestRecoveredCopy_SourceIsDown_ProxyStaysWhileClusterHasLeader(t *testing.T) {
	for _, size := range []int{6, largeClusterSize} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			runLargeCluster(t, size, func(tc *testCluster, proxies []*testHost, _ *peerTraffic) {
				observer := proxies[0]
				cluster := observer.runningNode().self.ClusterID()
				source, clone := tc.startRecoveredCopyOfFormerMember(observer)
				defer clone.stop()
				self := observer.runningNode().self
				tc.sleep(12 * time.Second)
				tc.mustAcquire(tc.leader(), lockCommand("l", "first", time.Hour, 1))
				// The observer's next ping arrives after the leader has dropped the source from its view.
				tc.net.Pause(observer.name, 600*time.Millisecond)
				source.kill()
				tc.sleep(time.Second)
				tc.net.Heal(observer.name, clone.name)
				tc.net.Heal(clone.name, observer.name)
				tc.sleep(3 * splitbrain.UnresponsiveGracePeriod)
				out, err := observer.runningNode().Acquire(timeoutCtx(5*time.Second), lockCommand("l", "second", time.Hour, 1), 0)
				if self.ClusterID() != cluster || err != nil || out.Token != 0 {
					tc.t.Fatalf("the proxy is in cluster %s, want %s; a held lock gave token %d, error %v",
						self.ClusterID(), cluster, out.Token, err)
				}
				if seen := self.Status().ConflictingCluster; seen.Address != clone.addr() {
					tc.t.Errorf("the proxy reports the conflict %+v, want the copy", seen)
				}

				for _, voter := range tc.hosts {
					if n := voter.runningNode(); n != nil && n.replica.Instance() != nil {
						voter.kill()
					}
				}
				tc.eventually(time.Minute, "the proxy follows the recovery", func() bool { return self.ClusterID() != cluster })
				tc.eventually(2*time.Second, "the proxy reports no conflict", func() bool {
					return self.Status().ConflictingCluster.ClusterID == ""
				})
			})
		})
	}
}
