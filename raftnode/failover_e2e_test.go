//go:build e2e

package raftnode

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"
)

// Each new connection costs a TLS handshake, which delays the election.
func TestFailover_LeaderKilled_OpensFewConnections(t *testing.T) {
	runCluster(t, 5, func(tc *testCluster) {
		for _, idle := range []time.Duration{3 * time.Second, 3 * time.Second, 11 * time.Minute} {
			tc.sleep(idle)
			leader, before := tc.leader(), tc.net.DialCount()
			tc.mustFailOver((*testHost).kill)
			if n := tc.net.DialCount() - before; n > 4*5 {
				t.Errorf("%d dials by 4 survivors after %v", n, idle)
			}
			leader.start()
			tc.awaitReady()
		}
	})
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
