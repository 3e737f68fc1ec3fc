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

// term returns the highest term that a node knows.
func (w *world) term() (highest uint64) {
	for _, h := range w.hosts {
		if n := h.up(); n != nil && n.replica.Member() != nil {
			highest = max(highest, n.replica.Member().Raft.CurrentTerm())
		}
	}
	return highest
}

// mustFailOver ends the Raft leader with f. Another node must lead after one election, before
// raft's heartbeat timeout.
func (w *world) mustFailOver(f func(leader *host)) {
	w.t.Helper()
	leader, term, began := w.leader(), w.term(), time.Now()
	f(leader)
	w.mustHold(w.follower(), lockCommand("after", fmt.Sprint("client-", term), time.Second, 1))
	if took := time.Since(began); took >= w.timing.Heartbeat || w.term() != term+1 {
		w.t.Errorf("acquired after %v, want less than %v; %d elections, want 1", took, w.timing.Heartbeat, w.term()-term)
	}
}

func TestFailOver_LeaderKilled_OneElectionAtOnce(t *testing.T) {
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " voters"), func(t *testing.T) {
			inFakeTime(t, size, func(w *world) {
				w.mustHold(w.hosts[0], lockCommand("held", "client", time.Minute, 1))
				for range 5 {
					w.mustFailOver((*host).kill)
					for _, h := range w.hosts {
						if h.up() == nil {
							h.start()
						}
					}
					w.ready()
					w.sleep(3 * time.Second)
				}
				w.mustHold(w.hosts[0], lockCommand("held", "client", time.Minute, 1))
			})
		})
	}
}

func TestFailOver_LeaderRestartsAtOnce_OneElectionAtOnce(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		for range 5 {
			w.sleep(3 * time.Second)
			leader, follower, term, began := w.leader(), w.follower(), w.term(), time.Now()
			leader.kill()
			leader.start()
			w.mustHold(follower, lockCommand("after", fmt.Sprint("client-", term), time.Second, 1))
			if took := time.Since(began); took >= w.timing.Heartbeat/2 || w.term() != term+1 {
				t.Errorf("acquired after %v; %d elections, want 1", took, w.term()-term)
			}
			w.ready()
		}
	})
}

// TestFailOver_LeaderKilled_FewNewConnections: each one costs a TLS handshake, and the election waits
// for it.
func TestFailOver_LeaderKilled_FewNewConnections(t *testing.T) {
	inFakeTime(t, 5, func(w *world) {
		for _, idle := range []time.Duration{3 * time.Second, 3 * time.Second, 11 * time.Minute} {
			w.sleep(idle)
			leader, before := w.leader(), w.net.Dials()
			w.mustFailOver((*host).kill)
			if n := w.net.Dials() - before; n > 4*5 {
				t.Errorf("%d dials by 4 survivors after %v", n, idle)
			}
			leader.start()
			w.ready()
		}
	})
}

func TestFailOver_TwoOfFiveKilled_OneElectionAtOnce(t *testing.T) {
	inFakeTime(t, 5, func(w *world) {
		w.mustFailOver(func(leader *host) {
			w.follower().kill()
			leader.kill()
		})
	})
}

func TestFailOver_MajorityKilled_NoElection(t *testing.T) {
	inFakeTime(t, 5, func(w *world) {
		term := w.term()
		w.follower().kill()
		w.follower().kill()
		w.leader().kill()
		w.sleep(5 * time.Second)
		if w.term() != term {
			t.Errorf("term %d became %d", term, w.term())
		}
	})
}

// The voter with the longest log does not have the greatest ID.
func TestFailOver_OneVoterHasLongestLog_ItLeads(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		for range 5 {
			leader := w.leader()
			var behind, ahead *host
			for _, h := range w.hosts {
				switch {
				case h == leader:
				case behind == nil || h.up().raftID() > behind.up().raftID():
					behind, ahead = h, behind
				default:
					ahead = h
				}
			}
			w.net.Cut(leader.name, behind.name)
			w.mustHold(leader, lockCommand("last", fmt.Sprint("writer-", w.term()), time.Second, 1))
			w.mustFailOver(func(leader *host) {
				// Let the leader's last message get lost before the link heals. It would be retransmitted
				// only after a timeout, and by then the leader is dead.
				synctest.Wait()
				w.net.HealAll()
				leader.kill()
			})
			if w.leader() != ahead {
				t.Error("the voter with the shorter log leads")
			}
			leader.start()
			w.ready()
			w.sleep(3 * time.Second)
		}
	})
}

func TestFailOver_OneLinkRefused_NoElection(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		leader, follower, term := w.leader(), w.follower(), w.term()
		w.net.Refuse(follower.name, leader.name)
		for range 20 {
			w.net.Drop(follower.name, leader.name)
			w.sleep(100 * time.Millisecond)
		}
		if w.leader() != leader || w.term() != term {
			t.Errorf("term %d became %d", term, w.term())
		}
	})
}

// The process is back before another node finds its port closed: the others wait for the heartbeat
// timeout.
func TestFailOver_LeaderRestartedAtOnce_NoElectionByHint(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		// With equal logs, the lowest ID refuses nobody its pre-vote.
		leader := slices.MinFunc(w.hosts, func(a, b *host) int { return cmp.Compare(a.up().raftID(), b.up().raftID()) })
		if id := leader.up().raftID(); w.leader() != leader {
			w.leader().up().replica.Member().Raft.LeadershipTransferToServer(id, raft.ServerAddress(id))
		}
		w.eventually(time.Second, "the lowest ID leads", func() bool { return w.leader() == leader })
		w.sleep(time.Second)
		term := w.term()
		for _, name := range w.others(leader) {
			w.net.Delay(name, leader.name, 5*time.Millisecond)
		}
		leader.kill()
		leader.start()
		w.sleep(w.timing.Heartbeat / 2)
		if w.term() != term {
			t.Errorf("an election before the heartbeat timeout: term %d became %d", term, w.term())
		}
		w.ready()
	})
}
