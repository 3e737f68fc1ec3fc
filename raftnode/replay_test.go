package raftnode

import (
	"cmp"
	"fmt"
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

func (s *slowFSM) install(h *host) {
	h.deps = func(d *Deps) {
		d.spy.BeforeApply = func(*raft.Log) { time.Sleep(time.Duration(s.perEntry.Load())) }
	}
}

// restartReplaying restarts the follower that would win an election, with a log that takes replayTime to
// apply. It returns when that follower knows that its log is committed.
func (w *world) restartReplaying(downtime time.Duration) (replaying, upToDate *host) {
	followers := w.followersByPrecedence()
	w.fillLog()
	followers[0].kill()
	w.sleep(downtime)
	w.startReplaying(followers[0], replayTime)
	return followers[0], followers[1]
}

// followersByPrecedence returns the voters other than the leader, greatest ID first.
func (w *world) followersByPrecedence() []*host {
	leader := w.leader()
	followers := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool {
		return h == leader || h.up().Status().Role != Voter
	})
	slices.SortFunc(followers, func(a, b *host) int { return cmp.Compare(b.up().self.ID, a.up().self.ID) })
	return followers
}

// fillLog commits replayEntries entries.
func (w *world) fillLog() {
	leader := w.leader()
	for range replayEntries {
		w.do(leader, lease.Command{Op: lease.OpStore, Name: "filler", Write: &lease.Write{Data: "x"}})
	}
	w.sleep(time.Second)
}

// startReplaying starts h with a state machine that needs total for replayEntries, and waits until it has begun.
func (w *world) startReplaying(h *host, total time.Duration) {
	slow := new(slowFSM)
	slow.perEntry.Store(int64(total / replayEntries))
	slow.install(h)
	n := h.start()
	w.eventually(3*time.Second+total/10, "the replay begins", func() bool { return n.replica.Applied() > 10 })
}

// timeToGrant returns how long it takes until a lock is granted through h.
func (w *world) timeToGrant(h *host) time.Duration {
	began := time.Now()
	if out, err := h.up().Acquire(within(time.Minute), lockCommand("probe", "probe", time.Hour, 1), 0); err != nil || out.Code != lease.OK {
		w.t.Fatalf("acquire: %+v, %v", out, err)
	}
	return time.Since(began)
}

// After a long downtime, the leader still considers the member silent when it first responds.
func TestReplay_RestartedVoter_IsNeitherReadyNorHealthy(t *testing.T) {
	for _, downtime := range []time.Duration{0, 5 * time.Second} {
		t.Run(downtime.String(), func(t *testing.T) {
			inFakeTime(t, 3, func(w *world) {
				h, _ := w.restartReplaying(downtime)
				n, leader := h.up(), w.leader().up()
				w.sleep(time.Second)
				for end := leader.replica.Applied(); n.replica.Applied() < end; w.sleep(50 * time.Millisecond) {
					own, seen := n.Status(), leader.Status()
					if n.replica.Applied() < end && (own.Ready || own.AppliedIndex >= end || seen.HealthyVoters != 2) {
						t.Fatalf("at entry %d of %d: ready %v, applied index %d, %d healthy voters", n.replica.Applied(), end,
							own.Ready, own.AppliedIndex, seen.HealthyVoters)
					}
				}
				w.eventually(2*time.Second, "ready and healthy", func() bool {
					return n.Status().Ready && leader.Status().HealthyVoters == 3
				})
			})
		})
	}
}

func TestReplay_LeaderEnds_UpToDateVoterTakesOver(t *testing.T) {
	for name, end := range map[string]func(*host){"killed": (*host).kill, "stopped": (*host).stop} {
		for _, size := range []int{3, 5} {
			t.Run(fmt.Sprint(name, size), func(t *testing.T) {
				inFakeTime(t, size, func(w *world) {
					replaying, upToDate := w.restartReplaying(0)
					w.sleep(LAN.Heartbeat)
					term := w.leader().up().Status().Term
					end(w.leader())
					took := w.timeToGrant(upToDate)
					if now := w.leader(); took > LAN.Heartbeat/2 || now == replaying || now.up().Status().Term != term+1 {
						t.Errorf("%s leads after %v, in term %d after %d", now.name, took, now.up().Status().Term, term)
					}
				}, func(w *world) { w.timing = LAN })
			})
		}
	}
}

// After the loss of a machine, raft's own timeout can elect any voter.
func TestReplay_ReplayingVoterElected_HandsOver(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		replaying, upToDate := w.restartReplaying(0)
		id := replaying.up().raftID()
		if err := w.leader().up().replica.Member().Raft.LeadershipTransferToServer(id, raft.ServerAddress(id)).Error(); err != nil {
			t.Fatal(err)
		}
		w.eventually(time.Second, "the replaying voter is elected", replaying.up().replica.IsRaftLeader)
		if took := w.timeToGrant(upToDate); took > 2*LAN.Election {
			t.Errorf("granted after %v", took)
		}
	}, func(w *world) { w.timing = LAN })
}

// A follower receives entries without backpressure, so it can fall behind without a restart.
func TestHealth_StateMachineLags_VoterIsUnhealthy(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		h, slow := w.follower(), new(slowFSM)
		h.stop()
		slow.install(h)
		h.start()
		leader := w.leader()
		healthy := func(want int) func() bool { return func() bool { return leader.up().Status().HealthyVoters == want } }
		w.ready()
		w.eventually(5*time.Second, "all voters are healthy", healthy(3))
		slow.perEntry.Store(int64(replayTime / replayEntries))
		for range replayEntries {
			w.do(leader, lease.Command{Op: lease.OpStore, Name: "filler", Write: &lease.Write{Data: "x"}})
		}
		w.eventually(5*time.Second, "the slow voter is unhealthy", healthy(2))
		w.eventually(replayTime, "it is healthy again", healthy(3))
	})
}

func TestReplay_BothSurvivorsReplay_OneIsElected(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		w.fillLog()
		leader, followers := w.leader(), w.followersByPrecedence()
		w.net.Delay(followers[0].name, followers[1].name, time.Millisecond)
		w.net.Delay(followers[1].name, followers[0].name, time.Millisecond)
		for _, h := range followers {
			h.kill()
			w.startReplaying(h, replayTime)
		}
		w.sleep(LAN.Heartbeat)
		term := leader.up().Status().Term
		leader.kill()
		w.eventually(LAN.Heartbeat/2, "the greater ID is elected", followers[0].up().replica.IsRaftLeader)
		if now := followers[0].up().Status().Term; now != term+1 {
			t.Errorf("term %d after %d", now, term)
		}
		w.sleep(replayTime)
	}, func(w *world) { w.timing = LAN })
}

// Only a replay costs a voter its precedence. If waiting did, both survivors could campaign at once.
func TestFailOver_GreaterIDNoticesLate_NoSplitVote(t *testing.T) {
	for late := LAN.Heartbeat / 4; late < LAN.Heartbeat/4+16*time.Millisecond; late += 2 * time.Millisecond {
		t.Run(late.String(), func(t *testing.T) {
			inFakeTime(t, 3, func(w *world) {
				leader, followers := w.leader(), w.followersByPrecedence()
				w.net.Delay(leader.name, followers[0].name, late)
				w.net.Delay(followers[0].name, followers[1].name, 3*time.Millisecond)
				w.net.Delay(followers[1].name, followers[0].name, 3*time.Millisecond)
				w.sleep(5 * time.Second)
				term := leader.up().Status().Term
				leader.kill()
				took := w.timeToGrant(followers[1])
				if now := w.leader().up().Status().Term; now != term+1 {
					t.Errorf("granted after %v, in term %d after %d", took, now, term)
				}
			}, func(w *world) { w.timing = LAN })
		})
	}
}

func TestReplay_EntriesMissedWhileDown_NotReadyBeforeApplied(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		h, leader := w.follower(), w.leader()
		w.sleep(time.Second)
		had := h.up().Status().LastIndex
		h.kill()
		w.sleep(5 * time.Second)
		w.fillLog()
		w.net.Delay(leader.name, h.name, time.Millisecond)
		h.deps = func(d *Deps) {
			d.spy.BeforeApply = func(e *raft.Log) {
				if e.Index > had {
					time.Sleep(replayTime / replayEntries)
				}
			}
		}
		n, end := h.start(), leader.up().replica.Applied()
		w.eventually(2*replayTime, "ready", func() bool { return n.Status().Ready })
		if applied := n.replica.Applied(); applied < end {
			t.Errorf("ready at entry %d of %d", applied, end)
			w.sleep(replayTime)
		}
	}, func(w *world) { w.timing = LAN })
}

func TestReplay_LongButAdvancing_VoterIsNotReplaced(t *testing.T) {
	const total = 30 * time.Second
	inFakeTime(t, 4, func(w *world) {
		w.sleep(10 * time.Second)
		w.fillLog()
		h, leader := w.followersByPrecedence()[0], w.leader().up()
		h.kill()
		w.startReplaying(h, total)
		n := h.up()
		for end := leader.replica.Applied(); n.replica.Applied() < end; w.sleep(250 * time.Millisecond) {
			for _, m := range leader.Status().Members {
				if m.ID == n.self.ID && m.Role != Voter && !t.Failed() {
					t.Errorf("%s at entry %d of %d", m.Role, n.replica.Applied(), end)
				}
			}
		}
	}, func(w *world) { w.timing = LAN })
}
