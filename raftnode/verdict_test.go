package raftnode

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

// write takes locks with 4 KB of metadata at the Raft leader, 60 a second, until stop is called.
func (w *world) write() (stop func()) {
	leader := w.leader()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for n := 0; ctx.Err() == nil; n++ {
			c := lockCommand("large", fmt.Sprint("w", n), time.Second, 1)
			c.Metadata = []lease.Pair{{Key: "k", Value: strings.Repeat("x", 4000)}}
			_, _ = leader.up().Do(within(5*time.Second), c)
			time.Sleep(15 * time.Millisecond)
		}
	}()
	return func() { cancel(); <-ended }
}

// slowDown gives a host links of 1 Mbit/s, which is half of what write needs. Pings and heartbeats pass.
func (w *world) slowDown(h *host) {
	for _, o := range w.others(h) {
		w.net.Limit(o, h.name, 1_000_000/8)
		w.net.Drop(o, h.name) // new connections buffer less
	}
}

// TestVerdict_LogTooSlowForVoter_SpareVotes: the voter answers, so it never counts as dead.
func TestVerdict_LogTooSlowForVoter_SpareVotes(t *testing.T) {
	inFakeTime(t, 5, func(w *world) {
		w.settled(20*time.Second, 3, 2, 0)
		leader, behind := w.leader(), w.with(Voter)
		defer w.write()()
		w.sleep(5 * time.Second)
		w.slowDown(behind)
		for _, h := range w.hosts {
			w.eventually(15*time.Second, h.name+" names the path", func() bool {
				st := h.up().Status()
				return st.HealthyVoters == 2 && st.FailureTolerance == 0 && st.Health.State == AtRisk &&
					strings.Contains(st.Health.Text(), behind.name+" responds but lags behind the log: ")
			})
		}
		took := w.eventually(30*time.Second, "a spare votes in its place", func() bool {
			st := leader.up().Status()
			return w.roles()[behind.name] == Spare && st.Voters == 3 && st.HealthyVoters == 3
		})
		t.Logf("replaced after %v more", took)
		w.with(Voter).crash()
		w.mustHold(leader, lockCommand("free", "next", time.Minute, 1))
		for range 60 {
			w.sleep(time.Second)
			if w.roles()[behind.name] != Spare || w.leader() != leader {
				t.Fatalf("it votes again, or the Raft leader changed: %v", w.roles())
			}
		}
	}, crew(2))
}

// TestVerdict_LogTooSlowWithoutSpare_AllStayReady: a fault elsewhere takes no application out of its load balancer,
// not even one whose sidecar has just started.
func TestVerdict_LogTooSlowWithoutSpare_AllStayReady(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		behind := w.follower()
		defer w.write()()
		w.slowDown(behind)
		w.eventually(15*time.Second, "the verdict", func() bool { return w.leader().up().Status().HealthyVoters == 2 })
		w.sleep(2 * time.Second) // all hear of it
		for range 100 {
			w.sleep(200 * time.Millisecond)
			for _, h := range w.hosts {
				if st := h.up().Status(); !st.Ready || h != behind && st.HealthyVoters != 2 || st.Voters != 3 {
					t.Fatalf("%s: ready %v, %d of %d voters: %s", h.name, st.Ready, st.HealthyVoters, st.Voters, st.Health.Text())
				}
			}
		}
		behind.stop()
		w.sleep(10 * time.Second)
		behind.start()
		w.eventually(10*time.Second, "it is ready, and names itself as unsettled", func() bool {
			st := behind.up().Status()
			return st.Ready && strings.HasPrefix(st.Unsettled, behind.name)
		})
		w.mustHold(behind, lockCommand("free", "next", time.Minute, 1))
	})
}

// TestVerdict_VoterRestarts_NothingChanges: neither the members nor what is said of them, while the group is busy.
func TestVerdict_VoterRestarts_NothingChanges(t *testing.T) {
	inFakeTime(t, 4, func(w *world) {
		w.settled(20*time.Second, 3, 1, 0)
		defer w.write()()
		w.sleep(5 * time.Second)
		voter, before := w.with(Voter), w.roles()
		voter.stop()
		w.sleep(time.Second)
		voter.start()
		for range 500 {
			w.sleep(20 * time.Millisecond)
			for _, h := range w.hosts {
				if st := h.up().Status(); st.HealthyVoters != 3 && h.up().peers.View() != nil {
					t.Fatalf("%s: %s", h.name, st.Health.Text())
				}
			}
		}
		if now := w.roles(); fmt.Sprint(now) != fmt.Sprint(before) {
			t.Errorf("%v, and before %v", now, before)
		}
	}, crew(1))
}

// TestVerdict_VoterTakesSnapshot_IsWaitedFor: it was away for a moment, and its snapshot takes long.
func TestVerdict_VoterTakesSnapshot_IsWaitedFor(t *testing.T) {
	inFakeTime(t, 4, func(w *world) {
		w.settled(20*time.Second, 3, 1, 0)
		w.fillLarge(600, time.Hour)
		voter := w.with(Voter)
		w.isolate(voter)
		w.writeIdle(w.leader(), 100)
		w.sleep(3 * time.Second) // a snapshot is written, and the log before it removed
		w.net.HealAll()
		for _, o := range w.others(voter) {
			w.net.Limit(o, voter.name, 80_000)
			w.net.Drop(o, voter.name)
		}
		end := w.leader().lastIndex()
		took := w.eventually(2*time.Minute, "it has caught up", func() bool {
			if w.roles()[voter.name] != Voter {
				t.Fatal("it was replaced")
			}
			return voter.lastIndex() >= end
		})
		if took < 20*time.Second {
			t.Errorf("it took only %v", took)
		}
	}, crew(1), func(w *world) {
		w.tune = func(c *raft.Config) { c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = time.Second, 64, 16 }
	})
}

// TestVerdict_NextLeaderCannotServeYet_NobodyClaimsLocks: it needs the voter that is behind for a majority, and until
// then nobody judges the members. The last leader's verdicts do not count: that one is dead.
func TestVerdict_NextLeaderCannotServeYet_NobodyClaimsLocks(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		leader, behind := w.leader(), w.follower()
		stop := w.write()
		w.sleep(3 * time.Second)
		w.slowDown(behind)
		w.sleep(8 * time.Second)
		stop()
		leader.crash()
		unled := 0
		for range 100 {
			w.sleep(100 * time.Millisecond)
			if w.leader() != nil {
				break
			}
			if unled++; unled < 15 {
				continue
			}
			for _, h := range w.hosts {
				if h == leader {
					continue
				}
				if st := h.up().Status(); st.Health.Grants {
					t.Fatalf("after %d00 ms %s says: %s", unled, h.name, st.Health.Text())
				}
			}
		}
		if unled < 20 {
			t.Errorf("another one led after %d00 ms", unled)
		}
	}, func(w *world) { w.timing = LAN })
}
