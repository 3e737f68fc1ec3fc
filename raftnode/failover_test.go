package raftnode

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// highestTerm returns the highest Raft term of any running node.
func (tc *testCluster) highestTerm() (highest uint64) {
	for _, h := range tc.hosts {
		if n := h.runningNode(); n != nil && n.replica.Instance() != nil {
			highest = max(highest, n.replica.Instance().Raft.CurrentTerm())
		}
	}
	return highest
}

// mustFailOver stops the Raft leader with f. Another node must take over after a single election, before Raft's
// heartbeat timeout.
func (tc *testCluster) mustFailOver(f func(leader *testHost)) {
	tc.t.Helper()
	leader, term, start := tc.leader(), tc.highestTerm(), time.Now()
	f(leader)
	tc.mustAcquire(tc.follower(), lockCommand("after", fmt.Sprint("client-", term), time.Second, 1))
	if took := time.Since(start); took >= tc.timing.HeartbeatTimeout || tc.highestTerm() != term+1 {
		tc.t.Errorf("acquired after %v, want less than %v; %d elections, want 1", took, tc.timing.HeartbeatTimeout, tc.highestTerm()-term)
	}
}

func TestFailover_LeaderKilled_ElectsImmediately(t *testing.T) {
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " voters"), func(t *testing.T) {
			runCluster(t, size, func(tc *testCluster) {
				tc.mustAcquire(tc.hosts[0], lockCommand("held", "client", time.Minute, 1))
				for range 5 {
					tc.mustFailOver((*testHost).kill)
					for _, h := range tc.hosts {
						if h.runningNode() == nil {
							h.start()
						}
					}
					tc.awaitReady()
					tc.sleep(3 * time.Second)
				}
				tc.mustAcquire(tc.hosts[0], lockCommand("held", "client", time.Minute, 1))
			})
		})
	}
}

func TestFailover_LeaderRestarts_ElectsImmediately(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for range 5 {
			tc.sleep(3 * time.Second)
			leader, follower, term, start := tc.leader(), tc.follower(), tc.highestTerm(), time.Now()
			leader.kill()
			leader.start()
			tc.mustAcquire(follower, lockCommand("after", fmt.Sprint("client-", term), time.Second, 1))
			if took := time.Since(start); took >= tc.timing.HeartbeatTimeout/2 || tc.highestTerm() != term+1 {
				t.Errorf("acquired after %v; %d elections, want 1", took, tc.highestTerm()-term)
			}
			tc.awaitReady()
		}
	})
}

func TestFailover_TwoOfFiveKilled_ElectsImmediately(t *testing.T) {
	runCluster(t, 5, func(tc *testCluster) {
		tc.mustFailOver(func(leader *testHost) {
			tc.follower().kill()
			leader.kill()
		})
	})
}

func TestFailover_QuorumKilled_NoElection(t *testing.T) {
	runCluster(t, 5, func(tc *testCluster) {
		term := tc.highestTerm()
		tc.follower().kill()
		tc.follower().kill()
		tc.leader().kill()
		tc.sleep(5 * time.Second)
		if tc.highestTerm() != term {
			t.Errorf("term %d became %d", term, tc.highestTerm())
		}
	})
}

// The voter with the longest log does not have the greatest ID.
func TestFailover_VoterWithLongestLog_IsElected(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for range 5 {
			leader := tc.leader()
			var behind, ahead *testHost
			for _, h := range tc.hosts {
				switch {
				case h == leader:
				case behind == nil || h.runningNode().raftID() > behind.runningNode().raftID():
					behind, ahead = h, behind
				default:
					ahead = h
				}
			}
			tc.net.Cut(leader.name, behind.name)
			tc.mustAcquire(leader, lockCommand("last", fmt.Sprint("writer-", tc.highestTerm()), time.Second, 1))
			tc.mustFailOver(func(leader *testHost) {
				// Let the leader's last message get lost before the link heals. It would be retransmitted
				// only after a timeout, and by then the leader is dead.
				synctest.Wait()
				tc.net.HealAll()
				leader.kill()
			})
			if tc.leader() != ahead {
				t.Error("the voter with the shorter log leads")
			}
			leader.start()
			tc.awaitReady()
			tc.sleep(3 * time.Second)
		}
	})
}

func TestFailover_OneLinkRefused_NoElection(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		leader, follower, term := tc.leader(), tc.follower(), tc.highestTerm()
		tc.net.RejectDials(follower.name, leader.name)
		for range 20 {
			tc.net.ResetConns(follower.name, leader.name)
			tc.sleep(100 * time.Millisecond)
		}
		if tc.leader() != leader || tc.highestTerm() != term {
			t.Errorf("term %d became %d", term, tc.highestTerm())
		}
	})
}

// The leader's process is back before any other node finds its port closed, so the others wait for the heartbeat
// timeout.
func TestFailover_UnnoticedRestart_WaitsForHeartbeatTimeout(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		// With equal logs, the node with the lowest ID grants every pre-vote.
		leader := slices.MinFunc(tc.hosts, func(a, b *testHost) int { return cmp.Compare(a.runningNode().raftID(), b.runningNode().raftID()) })
		if id := leader.runningNode().raftID(); tc.leader() != leader {
			tc.leader().runningNode().replica.Instance().Raft.LeadershipTransferToServer(id, raft.ServerAddress(id))
		}
		tc.eventually(time.Second, "the lowest ID leads", func() bool { return tc.leader() == leader })
		tc.sleep(time.Second)
		term := tc.highestTerm()
		for _, name := range tc.otherHostNames(leader) {
			tc.net.Delay(name, leader.name, 5*time.Millisecond)
		}
		leader.kill()
		leader.start()
		tc.sleep(tc.timing.HeartbeatTimeout / 2)
		if tc.highestTerm() != term {
			t.Errorf("an election before the heartbeat timeout: term %d became %d", term, tc.highestTerm())
		}
		tc.awaitReady()
	})
}
