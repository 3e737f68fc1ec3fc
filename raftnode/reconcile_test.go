package raftnode

import (
	"fmt"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/membership"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// The Raft leader knows the health of members from some time ago. These tests let a voter die while
// the leader changes the members, at various moments. A group must never get a configuration whose
// voters cannot elect a leader although those that were alive all the time could before.

// goesOn fails the test if the host does not grant a free lock.
func (w *world) goesOn(h *host, after string) {
	w.t.Helper()
	out, err := h.up().Acquire(within(10*time.Second), lockCommand("free", "next", time.Hour, 1), 0)
	if err != nil || out.Standing != lease.Holding {
		c, _ := h.up().replica.Member().Configuration()
		w.t.Errorf("%s: no lock is granted: %v, %v; by the log %d vote: %+v", after, out.Code, err, replica.CountVoters(c),
			c.Servers)
	}
}

func eachDelay(t *testing.T, from, to, step time.Duration, f func(t *testing.T, delay time.Duration)) {
	for delay := from; delay <= to; delay += step {
		t.Run(fmt.Sprint(delay), func(t *testing.T) { f(t, delay) })
	}
}

// One voter is away for a while, and a second one dies while the first is being replaced by the
// spare. When the first is back, two of the three voters and the spare run.
func TestReconcile_VoterDiesDuringReplacement_GroupSurvives(t *testing.T) {
	for _, c := range []struct {
		timing         Timing
		from, to, step time.Duration
	}{
		{LAN, 4800 * time.Millisecond, 5200 * time.Millisecond, 100 * time.Millisecond},
		{WAN, 5400 * time.Millisecond, 6400 * time.Millisecond, 500 * time.Millisecond},
	} {
		eachDelay(t, c.from, c.to, c.step, func(t *testing.T, delay time.Duration) {
			inFakeTime(t, 4, func(w *world) {
				w.settled(20*time.Second, 3, 1, 0)
				var followers []*host
				roles := w.roles()
				for _, h := range w.hosts {
					if h != w.leader() && roles[h.name] == Voter {
						followers = append(followers, h)
					}
				}
				away, dies := followers[0], followers[1]
				away.crash()
				w.sleep(delay)
				dies.crash()
				w.sleep(3 * time.Second)
				away.start()
				w.eventually(time.Minute, "a Raft leader", func() bool { return w.leader() != nil })
				dies.start()
			}, crew(1), func(w *world) { w.timing = c.timing })
		})
	}
}

// A voter is dead, and the spare that is to take its place vanishes too. The two voters that are
// left are a majority of three, and would be none of four.
func TestReconcile_SpareVanishesBeforePromotion_IsNotPromoted(t *testing.T) {
	eachDelay(t, 4200*time.Millisecond, 5*time.Second, 200*time.Millisecond, func(t *testing.T, delay time.Duration) {
		inFakeTime(t, 4, func(w *world) {
			w.settled(20*time.Second, 3, 1, 0)
			spare := w.with(Spare)
			w.with(Voter).crash()
			w.sleep(delay)
			w.isolate(spare) // a machine that vanishes closes no connection
			w.sleep(time.Minute)
			if w.leader() == nil {
				t.Fatal("nobody leads a minute after the spare vanished")
			}
			w.goesOn(w.leader(), "a minute after the spare vanished")
		}, crew(1), func(w *world) { w.timing = LAN })
	})
}

// stalling makes one write of a log take long, which holds up all that its raft does but
// heartbeats.
type stalling struct {
	noRecorder
	next *atomic.Bool
}

func (s stalling) Fsync(float64) {
	if s.next.Swap(false) {
		time.Sleep(2500 * time.Millisecond)
	}
}

// The Raft leader has heard all who are to vote, and its disk stalls before it writes the change
// down. Meanwhile the spare vanishes.
func TestReconcile_SpareVanishesWhileLeaderStalls_IsNotPromoted(t *testing.T) {
	eachDelay(t, 4*time.Second, 5*time.Second, 200*time.Millisecond, func(t *testing.T, delay time.Duration) {
		slow := map[string]*atomic.Bool{}
		inFakeTime(t, 4, func(w *world) {
			w.settled(20*time.Second, 3, 1, 0)
			spare, leader := w.with(Spare), w.leader()
			w.with(Voter).crash()
			w.sleep(delay)
			slow[leader.name].Store(true)
			leader.background(within(10*time.Second), lockCommand("a", "slow", time.Hour, 1), 0)
			w.sleep(1500 * time.Millisecond)
			w.isolate(spare)
			w.sleep(time.Minute)
			w.goesOn(leader, "a minute after the spare vanished")
		}, crew(1), func(w *world) {
			w.timing = LAN
			w.deps = func(d *Deps) {
				next := &atomic.Bool{}
				slow[d.Network.(*simnet.Host).Name()], d.Recorder = next, stalling{next: next}
			}
		})
	})
}

// One of three dies. A moment later an administrator removes another one, which runs: that is
// refused, because the two that are left are the majority.
func TestRemoveMember_RightAfterADeath_KeepsMajority(t *testing.T) {
	for timing, to := range map[Timing]time.Duration{LAN: time.Second, WAN: 2100 * time.Millisecond} {
		eachDelay(t, 100*time.Millisecond, to, 450*time.Millisecond, func(t *testing.T, delay time.Duration) {
			inFakeTime(t, 3, func(w *world) {
				leader := w.leader()
				var others []*host
				for _, h := range w.hosts {
					if h != leader {
						others = append(others, h)
					}
				}
				w.sleep(5 * time.Second)
				others[0].crash()
				w.sleep(delay)
				if err := leader.up().RemoveMember(within(20*time.Second), string(others[1].up().raftID())); err != ErrNoMajority {
					t.Errorf("remove %s: %v", others[1].name, err)
				}
				w.sleep(time.Minute)
				w.goesOn(leader, "a minute later")
			}, crew(0), func(w *world) { w.timing = timing })
		})
	}
}

// A group of one grows to three, and one of the two new sidecars dies for good soon after it came.
func TestReconcile_NewMemberDies_GroupSurvives(t *testing.T) {
	eachDelay(t, 2*time.Second, 3*time.Second, 200*time.Millisecond, func(t *testing.T, delay time.Duration) {
		inFakeTime(t, 1, func(w *world) {
			first := w.hosts[0]
			w.mustHold(first, lockCommand("a", "first", time.Hour, 1))
			for i := 2; i <= 3; i++ {
				w.join(fmt.Sprint("n", i), nil)
			}
			dies := w.hosts[1]
			if w.hosts[2].up().raftID() < dies.up().raftID() { // the lowest is promoted first
				dies = w.hosts[2]
			}
			w.sleep(delay)
			dies.crash()
			w.sleep(time.Minute)
			w.goesOn(first, "a minute after a new sidecar died")
		}, func(w *world) { w.timing = LAN; w.also = func(c *Config) { c.Voters = 3 } })
	})
}

// join starts a new sidecar that asks to be taken in by a group of three voters.
func (w *world) join(name string, also func(*Config)) *host {
	h := &host{w: w, name: name, clock: newSkewedClock(1), dir: filepath.Join(w.root, name), deps: w.deps, also: func(c *Config) {
		c.ClusterSize, c.Voters, c.Existing = 3, 3, true
		if also != nil {
			also(c)
		}
	}}
	w.hosts = append(w.hosts, h)
	h.start()
	return h
}

// A spare was away, and is sent a snapshot that ends where the log ends, because nobody uses the
// group. It must count as caught up, and replace a voter that dies.
func TestReconcile_SpareWithSnapshotInIdleGroup_ReplacesVoter(t *testing.T) {
	inFakeTime(t, 4, func(w *world) {
		w.settled(20*time.Second, 3, 1, 0)
		spare := w.with(Spare)
		w.isolate(spare)
		leader := w.transfer()
		snapshot := func() uint64 {
			index, err := strconv.ParseUint(leader.up().replica.Member().Raft.Stats()["last_snapshot_index"], 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			return index
		}
		// The leader takes snapshots every second or so: write until one ends where the log ends.
		for i := 0; snapshot() != leader.up().replica.Member().Raft.LastIndex(); i++ {
			if i > 100 {
				t.Fatal("no snapshot ends where the log ends")
			}
			before := snapshot()
			w.writeIdle(leader, 20)
			w.eventually(5*time.Second, "a snapshot", func() bool { return snapshot() != before })
		}
		w.sleep(5 * time.Second)
		w.net.HealAll()
		w.sleep(10 * time.Second)
		dies := w.with(Voter)
		dies.crash()
		w.eventually(20*time.Second, "the spare votes", func() bool { return w.roles()[spare.name] == Voter })
		dies.start()
	}, crew(1), func(w *world) { w.tune = small })
}

// The answers take long, but the Raft leader stays: the members can be changed, too.
func TestRemoveMember_SlowNetwork_Succeeds(t *testing.T) {
	for timing, delay := range map[Timing]time.Duration{LAN: 100 * time.Millisecond, WAN: 450 * time.Millisecond} {
		t.Run(timing.Name, func(t *testing.T) {
			inFakeTime(t, 3, func(w *world) {
				for _, from := range w.hosts {
					for _, to := range w.others(from) {
						w.net.Delay(from.name, to, delay)
					}
				}
				w.sleep(10 * time.Second)
				leader := w.leader()
				if leader == nil {
					t.Fatal("nobody leads")
				}
				if err := leader.up().RemoveMember(within(20*time.Second), string(w.follower().up().raftID())); err != nil {
					t.Error(err)
				}
			}, crew(0), func(w *world) { w.timing = timing })
		})
	}
}

// A spare vanishes, and a voter leaves a moment later: a spare that runs is to take its place.
func TestReconcile_SpareVanished_AnotherIsPromoted(t *testing.T) {
	inFakeTime(t, 5, func(w *world) {
		w.settled(20*time.Second, 3, 2, 0)
		w.sleep(2 * membership.StableFor)
		var gone *host
		for _, h := range w.hosts { // the rule prefers the lowest ID
			if w.roles()[h.name] == Spare && (gone == nil || h.up().raftID() < gone.up().raftID()) {
				gone = h
			}
		}
		leaves := w.with(Voter)
		w.isolate(gone)
		if err := leaves.up().Leave(within(time.Minute)); err != nil {
			t.Fatal(err)
		}
		if c, _ := w.leader().up().replica.Member().Configuration(); replica.Votes(c, gone.up().raftID()) {
			t.Errorf("the one that vanished votes in place of the one that left: %+v", c.Servers)
		}
	}, crew(2), func(w *world) { w.timing = LAN })
}
