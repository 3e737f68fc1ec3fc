package peer

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// small and large are entries that pass a link made by narrow, and do not.
var small, large = "small", string(make([]byte, 2000))

// narrow makes the links between two nodes lose large packets.
func (g *group) narrow(a, b *node) {
	g.net.Narrow(a.host, b.host, 1300)
	g.net.Narrow(b.host, a.host, 1300)
}

// keepsTerm applies small entries for so long, and fails if there is an election.
func (g *group) keepsTerm(l *node, length time.Duration) {
	g.t.Helper()
	term := l.raft.CurrentTerm()
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(time.Second) {
		g.apply(l, small)
	}
	if now := l.raft.CurrentTerm(); now != term {
		g.t.Errorf("the term rose from %d to %d", term, now)
	}
}

func TestCommitWatch_LeadersLinksLoseLargeEntries_AnotherVoterLeads(t *testing.T) {
	bubble(t, func(t *testing.T, n *simnet.Net) {
		g, l := settled(t, n)
		defer g.close()
		for _, o := range g.others(l) {
			g.narrow(l, o)
		}
		began := time.Now()
		l.raft.Apply([]byte(large), time.Second)
		next := g.leader(15*time.Second, l)
		t.Logf("replaced after %v", time.Since(began))
		g.keepsTerm(next, time.Minute)
		g.apply(next, large) // does not reach the former leader
		g.keepsTerm(next, time.Minute)
		n.HealAll()
		g.apply(next, "last")
		g.caughtUp(l, "last", time.Minute)
	})
}

// After an election, the next leader lacks the large entry.
func TestCommitWatch_AllLinksLoseLargeEntries_SmallOnesAreCommitted(t *testing.T) {
	bubble(t, func(t *testing.T, n *simnet.Net) {
		g, l := settled(t, n)
		defer g.close()
		for _, a := range g.nodes {
			for _, b := range g.others(a) {
				g.narrow(a, b)
			}
		}
		l.raft.Apply([]byte(large), time.Second)
		g.keepsTerm(g.leader(15*time.Second, l), time.Minute)
	})
}

// With one voter dead, no other could win against the leader's log.
func TestCommitWatch_NoOtherCanLead_LeaderStays(t *testing.T) {
	bubble(t, func(t *testing.T, n *simnet.Net) {
		g, l := settled(t, n)
		defer g.close()
		term, o := l.raft.CurrentTerm(), g.others(l)
		n.Crash(o[0].host)
		g.narrow(l, o[1])
		entry := l.raft.Apply([]byte(large), time.Second)
		time.Sleep(time.Minute)
		n.HealAll()
		if err := entry.Error(); err != nil || l.raft.CurrentTerm() != term {
			t.Errorf("%v in term %d, and the term was %d", err, l.raft.CurrentTerm(), term)
		}
	})
}

func TestCommitWatch_LargeEntryOnSlowLinks_LeaderStays(t *testing.T) {
	bubble(t, func(t *testing.T, n *simnet.Net) {
		g, l := settled(t, n)
		defer g.close()
		for _, o := range g.others(l) {
			n.Limit(l.host, o.host, SlowestLink)
			n.Drop(l.host, o.host) // a connection keeps the buffer that fits the link when it is made
		}
		time.Sleep(5 * time.Second)
		l = g.leader(time.Second)
		term, began := l.raft.CurrentTerm(), time.Now()
		if err := l.raft.Apply(make([]byte, 16<<20), time.Second).Error(); err != nil || l.raft.CurrentTerm() != term {
			t.Errorf("%v in term %d, and the term was %d", err, l.raft.CurrentTerm(), term)
		}
		t.Logf("committed after %v", time.Since(began))
	})
}

// stuckView leads, and does not commit its last entry.
type stuckView struct{ view }

func (*stuckView) CommitIndex() uint64     { return 1 }
func (*stuckView) LastIndex() uint64       { return 2 }
func (*stuckView) Voters() []raft.ServerID { return []raft.ServerID{"a", "b", "c"} }

func TestCommitWatch_LimitRunsOnlyWhileElectionHelps(t *testing.T) {
	answer := func(w *commitWatch, length time.Duration, from ...raft.ServerID) (stalled bool) {
		for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			for _, id := range from {
				stalled = w.answered(id, &stuckView{}) || stalled
			}
		}
		return stalled
	}
	const most, more = CommitStallLimit - time.Second, 2 * time.Second
	for name, before := range map[string]func(*commitWatch){
		"this process was paused":    func(w *commitWatch) { answer(w, most, "b", "c"); time.Sleep(time.Minute) },
		"a dead voter has returned":  func(w *commitWatch) { answer(w, time.Minute, "b") },
		"a voter and a spare answer": func(w *commitWatch) { answer(w, time.Minute, "b", "spare") },
		"a voter gets a larger entry": func(w *commitWatch) {
			answer(w, most, "b", "c")
			w.sending("c", []*raft.Log{{Data: make([]byte, SlowestLink/4)}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &commitWatch{}
				before(w)
				if w.stalled() != nil || answer(w, most, "b", "c") {
					t.Error("it stopped leading too soon")
				}
				if !answer(w, more, "b", "c") || w.stalled() == nil {
					t.Error("it goes on leading")
				}
				time.Sleep(asideFor)
				if w.stalled() != nil {
					t.Error("it may never lead again")
				}
			})
		})
	}
}
