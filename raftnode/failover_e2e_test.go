//go:build e2e

// These slower tests cover changes of the Raft leader, and voters that are still replaying their log.

package raftnode

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// Each new connection costs a TLS handshake, which delays the election. Dials to the dead leader cost none, and their
// number depends on how goroutines are scheduled, so they have a limit of their own.
func TestFailover_LeaderKilled_OpensFewConnections(t *testing.T) {
	runCluster(t, 5, func(tc *testCluster) {
		for _, idle := range []time.Duration{3 * time.Second, 3 * time.Second, 11 * time.Minute} {
			tc.sleep(idle)
			leader, dials, refused := tc.leader(), tc.net.DialCount(), tc.net.RefusedDialCount()
			tc.mustFailOver((*testHost).kill)
			refused = tc.net.RefusedDialCount() - refused
			// About six connections are usual, and ten are rare.
			if opened := tc.net.DialCount() - dials - refused; opened > 14 || refused > 16 {
				t.Errorf("4 survivors opened %d connections and were refused %d after %v", opened, refused, idle)
			}
			leader.start()
			tc.awaitReady()
		}
	})
}

// Only a replay costs a voter its precedence. If waiting did, both survivors could campaign simultaneously.
func TestFailover_GreaterIDNoticesLate_NoSplitVote(t *testing.T) {
	for late := LANTiming.HeartbeatTimeout / 4; late < LANTiming.HeartbeatTimeout/4+16*time.Millisecond; late += 2 * time.Millisecond {
		t.Run(late.String(), func(t *testing.T) {
			runCluster(t, 3, func(tc *testCluster) {
				leader, followers := tc.leader(), tc.followersByPrecedence()
				tc.net.Delay(leader.name, followers[0].name, late)
				tc.net.Delay(followers[0].name, followers[1].name, 3*time.Millisecond)
				tc.net.Delay(followers[1].name, followers[0].name, 3*time.Millisecond)
				tc.sleep(5 * time.Second)
				term := leader.runningNode().Status().Term
				leader.kill()
				took := tc.timeToGrant(followers[1])
				if now := tc.leader().runningNode().Status().Term; now != term+1 {
					t.Errorf("granted after %v, in term %d after %d", took, now, term)
				}
			}, func(tc *testCluster) { tc.timing = LANTiming })
		})
	}
}

// The cluster is idle, so that nothing but heartbeats tells the followers that the leader is alive. Some elections are
// unavoidable, because a few consecutive losses make the leader's lease expire.
func TestFailover_PacketLoss_FewElections(t *testing.T) {
	forEachClusterShape(t, func(tc *testCluster, _ int) {
		rng := testenv.Rand(tc.t)
		for _, from := range tc.hosts {
			for _, to := range tc.hosts {
				tc.net.SetLoss(from.name, to.name, 0.1, rng.Uint64())
			}
		}
		begin, elections := time.Now(), 0
		few := mostTrialsSucceed(trials(24), func() bool {
			term := tc.highestTerm()
			if tc.sleep(5 * time.Second); tc.highestTerm() != term {
				elections++ // a split vote is part of the same election
				return false
			}
			return true
		})
		tc.t.Logf("%d elections in %v", elections, time.Since(begin))
		if !few {
			tc.t.Error("want fewer than 6 elections per minute")
		}
	})
}

// Raft ignores the request for an early election on a voter that its own timer has made a candidate, so the other voter
// must not yield to it.
func TestFailover_OtherVoterIsCandidate_DoesNotWaitForIt(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		var took []time.Duration
		fast := mostTrialsSucceed(11, func() bool {
			tc.sleep(3 * time.Second)
			leader := tc.leader()
			followers := slices.DeleteFunc(slices.Clone(tc.hosts), func(h *testHost) bool { return h == leader })
			slices.SortFunc(followers, func(a, b *testHost) int { return cmp.Compare(a.runningNode().raftID(), b.runningNode().raftID()) })
			preferred := followers[1]
			tc.net.Partition(leader.name, preferred.name)
			tc.eventually(2*time.Second, "the voter is a candidate", func() bool {
				return preferred.runningNode().replica.Instance().Raft.State() == raft.Candidate
			})
			start := time.Now()
			tc.net.Kill(leader.name) // closing the node itself takes a while
			tc.awaitNewLeader(leader)
			took = append(took, time.Since(start))
			leader.kill()
			tc.net.HealAll()
			leader.start()
			tc.awaitReady()
			return took[len(took)-1] < tc.timing.HeartbeatTimeout/2
		})
		if !fast {
			t.Errorf("a new leader took over after %v, want a median below %v", took, tc.timing.HeartbeatTimeout/2)
		}
	}, func(tc *testCluster) { tc.timing = LANTiming })
}

// Two voters that are far apart each collect a quorum of pre-votes long before the other's rejection arrives.
func TestRaftElection_DistantVoters_NoSplitVote(t *testing.T) {
	runCluster(t, 5, func(tc *testCluster) {
		tc.sleep(5 * time.Second)
		leader, term := tc.leader(), tc.highestTerm()
		var v []*testHost // the followers, sorted by ID
		for _, h := range tc.hosts {
			if h != leader {
				v = append(v, h)
			}
		}
		slices.SortFunc(v, func(a, b *testHost) int { return cmp.Compare(a.runningNode().raftID(), b.runningNode().raftID()) })
		apart := func(a, b *testHost, oneWay time.Duration) {
			tc.net.Delay(a.name, b.name, oneWay)
			tc.net.Delay(b.name, a.name, oneWay)
		}
		for i, a := range v {
			for _, b := range v[:i] {
				apart(a, b, 60*time.Millisecond)
			}
		}
		apart(v[0], v[2], time.Millisecond)
		apart(v[1], v[3], time.Millisecond)
		apart(v[2], v[3], 100*time.Millisecond)
		tc.sleep(5 * time.Second)
		if tc.highestTerm() != term || tc.leader() != leader {
			t.Fatal("the leader changed too early")
		}
		start := time.Now()
		leader.kill()
		tc.awaitNewLeader(leader)
		took := time.Since(start)
		tc.sleep(5 * time.Second)
		if tc.highestTerm() != term+1 {
			t.Errorf("%d elections, want 1; a new leader after %v, and raft's heartbeat timeout is %v", tc.highestTerm()-term, took,
				tc.timing.HeartbeatTimeout)
		}
	}, func(tc *testCluster) { tc.timing = WANTiming })
}

// Two elections fail while the leaving voter is partitioned, so its term is two behind.
func TestRaftElection_OthersAreTermsAhead_DemotedVoterLeads(t *testing.T) {
	runCluster(t, 4, func(tc *testCluster) {
		leader, leaves := tc.crashLeaderDuringDemotion()
		tc.isolate(leaves)
		tc.sleep(time.Second)
		for _, h := range tc.hosts { // an election without a quorum
			if h != leader && h != leaves {
				h.runningNode().replica.Instance().Transport.StartElection()
				tc.sleep(50 * time.Millisecond)
			}
		}
		tc.sleep(15 * time.Second) // let requests to the partitioned node time out
		tc.net.HealAll()
		tc.eventually(5*time.Minute, "a Raft leader", func() bool { return tc.leader() != nil })
	}, withThreeVoters(1), withWANTiming)
}

func TestReplay_LeaderStops_UpToDateVoterTakesOver(t *testing.T) {
	for name, end := range map[string]func(*testHost){"killed": (*testHost).kill, "stopped": (*testHost).stop} {
		for _, size := range []int{3, 5} {
			t.Run(fmt.Sprint(name, size), func(t *testing.T) {
				runCluster(t, size, func(tc *testCluster) {
					replaying, upToDate := tc.restartReplaying(0)
					tc.sleep(LANTiming.HeartbeatTimeout)
					term := tc.leader().runningNode().Status().Term
					end(tc.leader())
					took := tc.timeToGrant(upToDate)
					if now := tc.leader(); took > LANTiming.HeartbeatTimeout/2 || now == replaying || now.runningNode().Status().Term != term+1 {
						t.Errorf("%s leads after %v, in term %d after %d", now.name, took, now.runningNode().Status().Term, term)
					}
				}, func(tc *testCluster) { tc.timing = LANTiming })
			})
		}
	}
}

// After a long downtime, the leader still considers the member unreachable when it first responds.
func TestReplay_RestartedVoter_IsNeitherReadyNorHealthy(t *testing.T) {
	for _, downtime := range []time.Duration{0, 5 * time.Second} {
		t.Run(downtime.String(), func(t *testing.T) {
			runCluster(t, 3, func(tc *testCluster) {
				h, _ := tc.restartReplaying(downtime)
				n, leader := h.runningNode(), tc.leader().runningNode()
				tc.sleep(time.Second)
				for end := leader.replica.LastCommandIndex(); n.replica.LastCommandIndex() < end; tc.sleep(50 * time.Millisecond) {
					own, seen := n.Status(), leader.Status()
					if n.replica.LastCommandIndex() < end && (own.Ready || own.AppliedIndex >= end || seen.HealthyVoters != 2) {
						t.Fatalf("at entry %d of %d: ready %v, applied index %d, %d healthy voters", n.replica.LastCommandIndex(), end,
							own.Ready, own.AppliedIndex, seen.HealthyVoters)
					}
				}
				tc.eventually(2*time.Second, "ready and healthy", func() bool {
					return n.Status().Ready && leader.Status().HealthyVoters == 3
				})
			})
		})
	}
}

func TestReplay_LongButAdvancing_VoterIsNotReplaced(t *testing.T) {
	const total = 30 * time.Second
	runCluster(t, 4, func(tc *testCluster) {
		tc.sleep(10 * time.Second)
		tc.fillLog()
		h, leader := tc.followersByPrecedence()[0], tc.leader().runningNode()
		h.kill()
		tc.startReplaying(h, total)
		n := h.runningNode()
		for end := leader.replica.LastCommandIndex(); n.replica.LastCommandIndex() < end; tc.sleep(250 * time.Millisecond) {
			for _, m := range leader.Status().Members {
				if m.ID == n.self.ID && m.Role != Voter && !t.Failed() {
					t.Errorf("%s at entry %d of %d", m.Role, n.replica.LastCommandIndex(), end)
				}
			}
		}
	}, func(tc *testCluster) { tc.timing = LANTiming })
}

// All members get new addresses, and --join resolves only to a proxy.
func TestDiscovery_MembersKnowOnlyProxy_FindEachOther(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("proxy restarts ", restarts), func(t *testing.T) {
			runCluster(t, 4, func(tc *testCluster) {
				tc.awaitRoles(20*time.Second, 3, 0, 1)
				proxy := tc.hostWithRole(Proxy)
				for _, h := range tc.hosts {
					if h == proxy && !restarts {
						continue
					}
					h.stop()
					if h != proxy {
						h.configure = func(c *Config) {
							tc.configure(c)
							c.PeerAddr, c.AdvertiseAddr, c.JoinAddrs = h.name+":7000", h.name+":7000", []string{proxy.addr()}
						}
					}
				}
				for _, h := range tc.hosts {
					if h.runningNode() == nil {
						h.start()
					}
				}
				tc.eventually(5*time.Second, "a Raft leader", func() bool { return tc.leader() != nil })
				tc.awaitRoles(10*time.Second, 3, 0, 1)
			}, withThreeVoters(0))
		})
	}
}

// Nodes with slow disks and default settings start together. Each vote takes three syncs.
func TestElection_SlowDisks_LeaderWithinTenSeconds(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.restartWithDisks(func(i int) *simDisk {
			d := newSimDisk(uint64(i))
			d.delayAllSyncs, d.syncLatency = true, func() time.Duration { return 300 * time.Millisecond }
			return d
		})
		took := tc.eventually(10*time.Second, "a Raft leader", func() bool { return tc.leader() != nil })
		t.Logf("a leader after %v", took)
		tc.awaitReady()
	}, func(tc *testCluster) { tc.timing = replica.LANTiming })
}
