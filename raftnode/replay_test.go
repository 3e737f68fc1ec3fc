package raftnode

import (
	"cmp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

const (
	replayEntries = 200
	replayTime    = 8 * time.Second
)

// slowFSM delays each entry that a host applies, without holding a lock that would stop fake time.
type slowFSM struct{ perEntry atomic.Int64 }

func (s *slowFSM) install(h *testHost) {
	h.configureDeps = func(d *Deps) {
		d.testHooks.BeforeApply = func(*raft.Log) { time.Sleep(time.Duration(s.perEntry.Load())) }
	}
}

// restartReplaying restarts the follower that would win an election, with a log that takes replayTime to
// apply. It returns when that follower knows that its log is committed.
func (tc *testCluster) restartReplaying(downtime time.Duration) (replaying, upToDate *testHost) {
	followers := tc.followersByPrecedence()
	tc.fillLog()
	followers[0].kill()
	tc.sleep(downtime)
	tc.startReplaying(followers[0], replayTime)
	return followers[0], followers[1]
}

// followersByPrecedence returns the voters other than the leader, greatest ID first.
func (tc *testCluster) followersByPrecedence() []*testHost {
	leader := tc.leader()
	followers := slices.DeleteFunc(slices.Clone(tc.hosts), func(h *testHost) bool {
		return h == leader || h.runningNode().Status().MembershipRole != Voter
	})
	slices.SortFunc(followers, func(a, b *testHost) int { return cmp.Compare(b.runningNode().self.ID, a.runningNode().self.ID) })
	return followers
}

// fillLog commits replayEntries entries.
func (tc *testCluster) fillLog() {
	leader := tc.leader()
	for range replayEntries {
		tc.mustSubmit(leader, lease.Command{Op: lease.OpStoreLockValue, Name: "filler", NewLockValue: &lease.LockValueWrite{Data: "x"}})
	}
	tc.sleep(time.Second)
}

// startReplaying starts h with a state machine that takes total to apply replayEntries entries, and waits until the
// replay has started.
func (tc *testCluster) startReplaying(h *testHost, total time.Duration) {
	slow := new(slowFSM)
	slow.perEntry.Store(int64(total / replayEntries))
	slow.install(h)
	n := h.start()
	tc.eventually(3*time.Second+total/10, "the replay starts", func() bool { return n.replica.LastCommandIndex() > 10 })
}

// timeToGrant returns how long it takes until a lock is granted through h.
func (tc *testCluster) timeToGrant(h *testHost) time.Duration {
	start := time.Now()
	if out, err := h.runningNode().Acquire(timeoutCtx(time.Minute), lockCommand("probe", "probe", time.Hour, 1), 0); err != nil || out.Code != lease.OK {
		tc.t.Fatalf("acquire: %+v, %v", out, err)
	}
	return time.Since(start)
}

// After the loss of a machine, raft's own timeout can elect any voter.
func TestReplay_ReplayingVoterElected_TransfersLeadership(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		replaying, upToDate := tc.restartReplaying(0)
		id := replaying.runningNode().raftID()
		if err := tc.leader().runningNode().replica.Instance().Raft.LeadershipTransferToServer(id, raft.ServerAddress(id)).Error(); err != nil {
			t.Fatal(err)
		}
		tc.eventually(time.Second, "the replaying voter is elected", replaying.runningNode().replica.IsRaftLeader)
		if took := tc.timeToGrant(upToDate); took > 2*LANTiming.ElectionTimeout {
			t.Errorf("granted after %v", took)
		}
	}, func(tc *testCluster) { tc.timing = LANTiming })
}

// A follower receives entries without backpressure, so it can fall behind without a restart.
func TestHealth_StateMachineLags_VoterIsUnhealthy(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h, slow := tc.follower(), new(slowFSM)
		h.stop()
		slow.install(h)
		h.start()
		leader := tc.leader()
		healthy := func(want int) func() bool {
			return func() bool { return leader.runningNode().Status().HealthyVoters == want }
		}
		tc.awaitReady()
		tc.eventually(5*time.Second, "all voters are healthy", healthy(3))
		slow.perEntry.Store(int64(replayTime / replayEntries))
		for range replayEntries {
			tc.mustSubmit(leader, lease.Command{Op: lease.OpStoreLockValue, Name: "filler", NewLockValue: &lease.LockValueWrite{Data: "x"}})
		}
		tc.eventually(5*time.Second, "the slow voter is unhealthy", healthy(2))
		tc.eventually(replayTime, "it is healthy again", healthy(3))
	})
}

func TestReplay_BothSurvivorsReplay_OneIsElected(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.fillLog()
		leader, followers := tc.leader(), tc.followersByPrecedence()
		tc.net.Delay(followers[0].name, followers[1].name, time.Millisecond)
		tc.net.Delay(followers[1].name, followers[0].name, time.Millisecond)
		for _, h := range followers {
			h.kill()
			tc.startReplaying(h, replayTime)
		}
		tc.sleep(LANTiming.HeartbeatTimeout)
		term := leader.runningNode().Status().Term
		leader.kill()
		tc.eventually(LANTiming.HeartbeatTimeout/2, "the greater ID is elected", followers[0].runningNode().replica.IsRaftLeader)
		if now := followers[0].runningNode().Status().Term; now != term+1 {
			t.Errorf("term %d after %d", now, term)
		}
		tc.sleep(replayTime)
	}, func(tc *testCluster) { tc.timing = LANTiming })
}

func TestReplay_EntriesMissedWhileDown_NotReadyBeforeApplied(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h, leader := tc.follower(), tc.leader()
		tc.sleep(time.Second)
		had := h.runningNode().Status().LastIndex
		h.kill()
		tc.sleep(5 * time.Second)
		tc.fillLog()
		tc.net.Delay(leader.name, h.name, time.Millisecond)
		h.configureDeps = func(d *Deps) {
			d.testHooks.BeforeApply = func(e *raft.Log) {
				if e.Index > had {
					time.Sleep(replayTime / replayEntries)
				}
			}
		}
		n, end := h.start(), leader.runningNode().replica.LastCommandIndex()
		tc.eventually(2*replayTime, "ready", func() bool { return n.Status().Ready })
		if applied := n.replica.LastCommandIndex(); applied < end {
			t.Errorf("ready at entry %d of %d", applied, end)
			tc.sleep(replayTime)
		}
	}, func(tc *testCluster) { tc.timing = LANTiming })
}
