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
	leader := w.leader()
	followers := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h == leader })
	slices.SortFunc(followers, func(a, b *host) int { return cmp.Compare(b.up().self.ID, a.up().self.ID) })
	replaying, upToDate = followers[0], followers[1]
	for range replayEntries {
		w.mustDo(lease.Command{Op: lease.OpStore, Name: "filler", Write: &lease.Write{Data: "x"}})
	}
	w.sleep(time.Second)
	replaying.kill()
	w.sleep(downtime)
	slow := new(slowFSM)
	slow.perEntry.Store(int64(replayTime / replayEntries))
	slow.install(replaying)
	n := replaying.start()
	w.eventually(3*time.Second, "the replay begins", func() bool { return n.replica.Applied() > 10 })
	return replaying, upToDate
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
