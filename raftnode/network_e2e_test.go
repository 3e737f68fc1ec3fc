//go:build e2e

// These slower tests cover degraded networks: partial partitions, MTU black holes, slow links and high latency.

package raftnode

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/rafttransport"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Each lost connection makes the node and the Raft leader probe their routes.
func TestRoute_SlowLinks_ProbeDoesNotDelayHeartbeats(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		leader := tc.leader()
		drop := func() {
			for _, other := range tc.otherHostNames(leader) {
				tc.net.ResetConns(leader.name, other)
			}
		}
		for _, other := range tc.otherHostNames(leader) {
			tc.net.LimitBandwidth(leader.name, other, rafttransport.MinBandwidth)
			tc.net.LimitBandwidth(other, leader.name, rafttransport.MinBandwidth)
		}
		drop() // a connection's buffer is sized for the link when it is opened
		tc.sleep(5 * time.Second)
		term := tc.highestTerm()
		for range 60 {
			drop()
			tc.sleep(5 * time.Second)
		}
		if now := tc.highestTerm(); now != term {
			t.Errorf("the term rose from %d to %d", term, now)
		}
	}, func(tc *testCluster) { tc.timing = replica.LANTiming })
}

// All requests of a partitioned voter or proxy are relayed through another member, and its clients keep what they
// held before.
func TestPartialPartition_FromLeader_RelaysRequests(t *testing.T) {
	for _, role := range []Role{Voter, Proxy} {
		t.Run(string(role), func(t *testing.T) {
			runClusterWithProxies(t, func(tc *testCluster, proxy, _ *testHost) {
				victim := proxy
				if role == Voter {
					victim = tc.hostWithRole(Voter)
				}
				lock := tc.mustOpenHold(victim, lockCommand("l", "holder", 10*time.Second, 1), -1)
				chief := tc.mustOpenHold(victim, candidateCommand("e", "chief", 10*time.Second, 1), -1)
				token := tc.awaitHoldState(lock, lease.ClaimHolding, time.Second, "a free lock").Token
				tc.awaitHoldState(chief, lease.ClaimHolding, time.Second, "a free election")
				tc.mustAcquire(victim, lockCommand("m", "renews", 10*time.Second, 1))
				next := victim.acquireAsync(context.Background(), lockCommand("l", "next", time.Minute, 2), time.Hour)
				tc.sleep(time.Second)

				leader, term := tc.partitionFromLeader(victim), tc.highestTerm()
				cut := time.Now()
				out, err := victim.runningNode().Do(timeoutCtx(20*time.Second), new(lockCommand("n", "new", time.Minute, 1)))
				took := time.Since(cut)
				if err != nil || out.Code != lease.OK || took > rerouteTimeout {
					t.Errorf("granted after %v: %+v %v", took, out, err)
				}
				t.Logf("granted after %v", took)
				for range 30 {
					tc.sleep(time.Second)
					tc.mustRenew(victim, "m", "renews")
					if now := lock.State(); now.ClaimState != lease.ClaimHolding || now.Token != token || now.ValidFor < 2*time.Second {
						t.Fatalf("the lock from before: %+v", now)
					}
					if _, _, yes := victim.runningNode().IsLeader("e"); !yes {
						t.Fatal("its candidate does not lead any more")
					}
				}
				if tc.leader() != leader || tc.highestTerm() != term {
					t.Error("the partitioned sidecar caused an election")
				}
				for _, h := range tc.hosts {
					says, want := h.runningNode().Status().Health, "fix the network between "+victim.name+" and "+leader.name
					if !strings.Contains(says.Text(), want) {
						t.Errorf("%s: unexpected health report: %s", h.name, says.Text())
					}
				}
				lock.Close(disconnectWhileHolding)
				if got := tc.wantGrant(next, time.Second, "the waiter from before"); got.Token <= token {
					t.Errorf("token %d after %d", got.Token, token)
				}

				tc.net.HealAll()
				tc.eventually(10*time.Second, "a direct connection", func() bool {
					conn, err := victim.runningNode().forwarder.LeaderConn()
					return err == nil && conn.RelayID == ""
				})
				tc.mustRenew(victim, "m", "renews")
			})
		})
	}
}

// During the partition, the relaying member fails, the Raft leader changes, and the partitioned node restarts.
func TestPartialPartition_FurtherFaults_KeepsLocks(t *testing.T) {
	runCluster(t, 5, func(tc *testCluster) {
		victim, term := tc.follower(), tc.highestTerm()
		tc.partitionFromLeader(victim)
		lock := tc.mustOpenHold(victim, lockCommand("l", "holder", 15*time.Second, 1), -1)
		token := tc.awaitHoldState(lock, lease.ClaimHolding, rerouteTimeout, "a free lock").Token
		through := func() *testHost {
			conn, err := victim.runningNode().forwarder.LeaderConn()
			for _, h := range tc.hosts {
				if err == nil && h.runningNode() != nil && h.runningNode().self.ID == conn.RelayID {
					return h
				}
			}
			return nil
		}
		check := func(after string) {
			t.Helper()
			for end := time.Now().Add(20 * time.Second); time.Now().Before(end); tc.sleep(100 * time.Millisecond) {
				if now := lock.State(); now.ClaimState != lease.ClaimHolding || now.Token != token || now.ValidFor == 0 {
					t.Fatalf("%s: %+v", after, now)
				}
			}
		}
		for _, end := range []func(*testHost){(*testHost).stop, (*testHost).crash, (*testHost).kill} {
			h := through()
			if h == nil {
				t.Fatal("there is no connection through a member")
			}
			end(h)
			check("its relay has stopped")
			h.start()
			tc.awaitReady()
			// The next fault makes h necessary for the quorum, so raft's backoff between its heartbeats must have expired.
			check("its former relay has restarted")
		}
		if tc.highestTerm() != term {
			t.Fatal("the failure of a relay caused an election")
		}
		tc.transferLeadership()
		check("another member leads")
		tc.net.HealAll()
		tc.partitionFromLeader(victim)
		tc.leader().crash()
		check("the leader that it does not reach has crashed")

		if tc.leader() == victim {
			tc.makeLeader(tc.follower())
		}
		tc.partitionFromLeader(victim)
		victim.crash()
		victim.start()
		begun := time.Now()
		tc.eventually(rerouteTimeout, "it can grant", func() bool { return victim.runningNode().hasCaughtUp() })
		tc.mustAcquire(victim, lockCommand("m", "new", time.Minute, 1))
		t.Logf("granted %v after its own start", time.Since(begun))
	})
}

// Several short faults must not be mistaken for one long fault.
func TestPartialPartition_Transient_DoesNotRelay(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		victim, leader := tc.follower(), tc.leader()
		for i := range 3 {
			tc.net.RejectDials(victim.name, leader.name)
			tc.net.ResetConns(victim.name, leader.name)
			tc.sleep(300 * time.Millisecond)
			tc.net.HealAll()
			tc.sleep(time.Second)
			if conn, err := victim.runningNode().forwarder.LeaderConn(); err != nil || conn.RelayID != "" {
				t.Fatalf("after fault %d: connected through %q, %v", i+1, tc.leader().runningNode().peers.NameOf(conn.RelayID), err)
			}
			tc.sleep(time.Minute)
		}
	})
}

// A proxy that is partitioned from the Raft leader must not become a member, because replication could not reach it.
func TestPartialPartition_Proxy_IsNotPromoted(t *testing.T) {
	runCluster(t, 5, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 1, 1)
		proxy := tc.hostWithRole(Proxy)
		tc.partitionFromLeader(proxy)
		tc.sleep(rerouteTimeout)
		tc.hostWithRole(NonVoter).crash()
		for range 20 {
			tc.sleep(time.Second)
			if role := tc.roles()[proxy.name]; role != Proxy {
				t.Fatalf("it is a %s", role)
			}
		}
		tc.net.HealAll()
		tc.eventually(20*time.Second, "the proxy replaces the non-voter", func() bool { return tc.roles()[proxy.name] == NonVoter })
	}, withThreeVoters(1))
}

// A voter crashes while the log is being replicated to a new member over a 10 Mbit/s link.
func TestReplicate_SlowLink_CatchesUpThenVotes(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		full := tc.fillWithLargeLocks(3000, time.Hour)
		slow := tc.joinOverSlowLink(10_000_000 / 8)
		tc.eventually(10*time.Second, "the new member is a non-voter", func() bool { return tc.roles()["slow"] == NonVoter })
		dies := tc.hostWithRole(Voter)
		dies.crash()
		tc.eventually(30*time.Second, "it votes", func() bool { return tc.roles()["slow"] == Voter })
		if has := slow.lastIndex(); has < full {
			t.Errorf("it votes with %d of %d entries", has, full)
		}
		dies.start()
	}, withThreeVoters(1))
}

// The cluster includes a proxy, which also has to find the new leader.
func TestHighLatency_Failover_KeepsServing(t *testing.T) {
	for what, end := range map[string]func(*testHost){"killed": (*testHost).kill, "without power": (*testHost).crash} {
		t.Run(what, func(t *testing.T) {
			forEachTimingProfile(t, func(t *testing.T, profile, addLatency func(*testCluster)) {
				runCluster(t, 4, func(tc *testCluster) {
					addLatency(tc)
					tc.sleep(10 * time.Second)
					end(tc.leader())
					t.Logf("all grant after %v", tc.awaitAllServing("l"))
				}, profile, withThreeVoters(0))
			})
		})
	}
}

func TestHighLatency_CrashedMember_Rejoins(t *testing.T) {
	forEachTimingProfile(t, func(t *testing.T, profile, addLatency func(*testCluster)) {
		runCluster(t, 3, func(tc *testCluster) {
			addLatency(tc)
			tc.sleep(10 * time.Second)
			h := tc.follower()
			h.kill()
			tc.sleep(3 * time.Second)
			start := time.Now()
			h.start()
			tc.eventually(15*time.Second, "the member is ready", func() bool { return h.runningNode().Status().Ready })
			tc.awaitAllServing("l") // the first request of a new process takes many round trips, and may need a retry
			t.Logf("granted after %v", time.Since(start))
		}, profile)
	})
}

func TestHighLatency_NewNode_Joins(t *testing.T) {
	forEachTimingProfile(t, func(t *testing.T, profile, addLatency func(*testCluster)) {
		runCluster(t, 3, func(tc *testCluster) {
			addLatency(tc)
			tc.sleep(10 * time.Second)
			start, h := time.Now(), tc.joinNode("n4", nil)
			tc.eventually(20*time.Second, "the new sidecar is ready", func() bool { return h.runningNode().Status().Ready })
			tc.awaitAllServing("l")
			t.Logf("granted after %v", time.Since(start))
		}, profile)
	})
}

func TestMTUBlackHole_ToLeader_KeepsLocks(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		victim, leader, term := tc.follower(), tc.leader(), tc.highestTerm()
		holds := tc.openManyHolds(victim)
		tc.addMTUBlackHole(victim, leader)
		tc.checkHoldsLast(holds, time.Minute)
		if victim.relayID(t) == "" || tc.highestTerm() != term {
			t.Errorf("connected through %q, term %d after %d", victim.relayID(t), tc.highestTerm(), term)
		}
		for _, h := range tc.hosts {
			says, want := h.runningNode().Status().Health, "the network between "+victim.name+" and "+leader.name
			if !strings.Contains(says.Text(), want) {
				t.Errorf("%s: unexpected health report: %s", h.name, says.Text())
			}
		}
		tc.net.HealAll()
		tc.eventually(10*time.Second, "the direct route is used again", func() bool { return victim.relayID(t) == "" })
		tc.checkHoldsLast(holds, 20*time.Second)
	})
}
