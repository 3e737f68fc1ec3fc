package rafttransport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/test/support/simnet"
)

// small is an entry that passes a link affected by dropLargePackets, and large is one that does not.
var small, large = "small", string(make([]byte, 2000))

// dropLargePackets makes the links between two nodes drop large packets.
func (c *testCluster) dropLargePackets(a, b *testNode) {
	c.net.LimitMTU(a.host, b.host, 1300)
	c.net.LimitMTU(b.host, a.host, 1300)
}

// requireStableTerm applies small entries for the given duration and fails if there is an election.
func (c *testCluster) requireStableTerm(l *testNode, length time.Duration) {
	c.t.Helper()
	term := l.raft.CurrentTerm()
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(time.Second) {
		c.apply(l, small)
	}
	if now := l.raft.CurrentTerm(); now != term {
		c.t.Errorf("the term rose from %d to %d", term, now)
	}
}

func TestCommitMonitor_LeaderLinksDropLargePackets_FailsOver(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		g, l := startStableCluster(t, n)
		defer g.close()
		for _, o := range g.others(l) {
			g.dropLargePackets(l, o)
		}
		began := time.Now()
		l.raft.Apply([]byte(large), time.Second)
		next := g.waitForLeader(15*time.Second, l)
		t.Logf("replaced after %v", time.Since(began))
		g.requireStableTerm(next, time.Minute)
		g.apply(next, large) // does not reach the former leader
		g.requireStableTerm(next, time.Minute)
		n.HealAll()
		g.apply(next, "last")
		g.waitForApplied(l, "last", time.Minute)
	})
}

// After the election, the new leader does not have the large entry.
func TestCommitMonitor_AllLinksDropLargePackets_CommitsSmallEntries(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		g, l := startStableCluster(t, n)
		defer g.close()
		for _, a := range g.nodes {
			for _, b := range g.others(a) {
				g.dropLargePackets(a, b)
			}
		}
		l.raft.Apply([]byte(large), time.Second)
		g.requireStableTerm(g.waitForLeader(15*time.Second, l), time.Minute)
	})
}

// With one voter down, no other voter could win against the leader's longer log.
func TestCommitMonitor_NoOtherCanLead_LeaderStays(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		g, l := startStableCluster(t, n)
		defer g.close()
		term, o := l.raft.CurrentTerm(), g.others(l)
		n.Crash(o[0].host)
		g.dropLargePackets(l, o[1])
		entry := l.raft.Apply([]byte(large), time.Second)
		time.Sleep(time.Minute)
		n.HealAll()
		if err := entry.Error(); err != nil || l.raft.CurrentTerm() != term {
			t.Errorf("%v in term %d, and the term was %d", err, l.raft.CurrentTerm(), term)
		}
	})
}

func TestCommitMonitor_LargeEntryOnSlowLinks_LeaderStays(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		g, l := startStableCluster(t, n)
		defer g.close()
		for _, o := range g.others(l) {
			n.LimitBandwidth(l.host, o.host, MinBandwidth)
			n.ResetConns(l.host, o.host) // reconnect, because a connection's buffer is sized when it is opened
		}
		time.Sleep(5 * time.Second)
		l = g.waitForLeader(time.Second)
		term, began := l.raft.CurrentTerm(), time.Now()
		if err := l.raft.Apply(make([]byte, 16<<20), time.Second).Error(); err != nil || l.raft.CurrentTerm() != term {
			t.Errorf("%v in term %d, and the term was %d", err, l.raft.CurrentTerm(), term)
		}
		t.Logf("committed after %v", time.Since(began))
	})
}

// stuckView is a leader that never commits its last entry.
type stuckView struct{ fakeRaftView }

func (*stuckView) CommitIndex() uint64     { return 1 }
func (*stuckView) LastIndex() uint64       { return 2 }
func (*stuckView) Voters() []raft.ServerID { return []raft.ServerID{"a", "b", "c"} }

func TestCommitMonitor_TimeoutRunsOnlyWhileElectionHelps(t *testing.T) {
	heartbeat := func(w *commitStallMonitor, length time.Duration, from ...raft.ServerID) (stalled bool) {
		for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			for _, id := range from {
				stalled = w.recordHeartbeatResponse(id, &stuckView{}) || stalled
			}
		}
		return stalled
	}
	const most, more = CommitStallTimeout - time.Second, 2 * time.Second
	for name, before := range map[string]func(*commitStallMonitor){
		"this process was paused":         func(w *commitStallMonitor) { heartbeat(w, most, "b", "c"); time.Sleep(time.Minute) },
		"a dead voter has returned":       func(w *commitStallMonitor) { heartbeat(w, time.Minute, "b") },
		"a voter and a non-voter respond": func(w *commitStallMonitor) { heartbeat(w, time.Minute, "b", "non-voter") },
		"a voter gets a larger entry": func(w *commitStallMonitor) {
			heartbeat(w, most, "b", "c")
			w.recordEntriesSent("c", []*raft.Log{{Data: make([]byte, MinBandwidth/4)}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &commitStallMonitor{}
				before(w)
				if w.stepDownError() != nil || heartbeat(w, most, "b", "c") {
					t.Error("it stopped leading too soon")
				}
				if !heartbeat(w, more, "b", "c") || w.stepDownError() == nil {
					t.Error("the stalled leader was not detected")
				}
				time.Sleep(postStepDownQuietPeriod)
				if w.stepDownError() != nil {
					t.Error("it may never lead again")
				}
			})
		})
	}
}
