package rafttransport

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// startStableCluster starts a cluster and returns it with its leader once every node has applied an entry.
func startStableCluster(t *testing.T, n *simnet.Net) (*testCluster, *testNode) {
	g := startCluster(t, n)
	l := g.waitForLeader(5 * time.Second)
	g.apply(l, "first")
	for _, nd := range g.nodes {
		g.waitForApplied(nd, "first", time.Second)
	}
	return g, l
}

func TestCluster_FollowersBusyInStoreLogs_NoElection(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		g, l := startStableCluster(t, n)
		defer g.close()
		term := l.raft.CurrentTerm()
		for _, nd := range g.others(l) {
			nd.store.setDelay(4 * time.Second)
		}
		start := time.Now()
		if err := l.raft.Apply([]byte("slow"), time.Second).Error(); err != nil {
			t.Fatalf("after %v: %v", time.Since(start), err)
		}
		if time.Since(start) < 3*time.Second {
			t.Fatalf("the followers were not slow: %v", time.Since(start))
		}
		time.Sleep(10 * time.Second)
		for _, nd := range g.nodes {
			if got := nd.raft.CurrentTerm(); got != term {
				t.Fatalf("term rose from %d to %d on %s", term, got, nd.host)
			}
		}
	})
}

func TestCluster_FollowerDisksHang_LeaderStepsDown(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		g, l := startStableCluster(t, n)
		defer g.close()
		for _, nd := range g.others(l) {
			nd.store.setDelay(30 * time.Second)
		}
		start := time.Now()
		l.raft.Apply([]byte("hung"), time.Second)
		for l.raft.State() == raft.Leader && time.Since(start) < time.Minute {
			time.Sleep(10 * time.Millisecond)
		}
		if d := time.Since(start); d < StoreStallTimeout || d > StoreStallTimeout+2*time.Second {
			t.Fatalf("led for %v", d)
		}
		for _, nd := range g.others(l) {
			nd.store.setDelay(0)
		}
		time.Sleep(30 * time.Second)
		g.waitForLeader(10 * time.Second)
	})
}

func TestFailover_LeaderDiskHangs_ElectsNewLeader(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		g, l := startStableCluster(t, n)
		defer g.close()
		l.store.setDelay(time.Minute)
		l.raft.Apply([]byte("hung"), time.Second)
		start := time.Now()
		next := g.waitForLeader(StoreStallTimeout+3*time.Second, l)
		if d := time.Since(start); d < StoreStallTimeout {
			t.Fatalf("replaced after %v already", d)
		}
		g.apply(next, "after failover")
		l.store.setDelay(0)
		g.waitForApplied(l, "after failover", 2*time.Minute)
	})
}

// outages lists the faults that make a node unreachable. away starts the outage and back reverts it.
var outages = map[string]struct {
	away, back func(*testing.T, *testCluster, *testNode)
}{
	"cut off": {
		func(_ *testing.T, g *testCluster, nd *testNode) {
			o := g.others(nd)
			g.net.Partition(nd.host, o[0].host, o[1].host)
		},
		func(_ *testing.T, g *testCluster, _ *testNode) { g.net.HealAll() },
	},
	"stopped": {
		func(_ *testing.T, _ *testCluster, nd *testNode) { nd.close() },
		func(t *testing.T, g *testCluster, nd *testNode) { nd.open(t, g.net); nd.startRaft(t) },
	},
	"without power": {
		func(_ *testing.T, g *testCluster, nd *testNode) { g.net.Crash(nd.host); nd.close() },
		func(t *testing.T, g *testCluster, nd *testNode) {
			g.net.Restart(nd.host)
			nd.open(t, g.net)
			nd.startRaft(t)
		},
	},
}

func TestCluster_PeerReturns_CatchesUpWithinElectionTimeout(t *testing.T) {
	for name, outage := range outages {
		for _, length := range []time.Duration{time.Second, 2 * time.Minute} {
			t.Run(fmt.Sprint(name, " for ", length), func(t *testing.T) {
				runSimulated(t, func(t *testing.T, n *simnet.Net) {
					g, l := startStableCluster(t, n)
					defer g.close()
					term, f := l.raft.CurrentTerm(), g.others(l)[0]
					outage.away(t, g, f)
					for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
						g.apply(l, "meanwhile")
					}
					g.apply(l, "last")
					// Return between two retries.
					time.Sleep(137 * time.Millisecond)
					outage.back(t, g, f)
					d := g.waitForApplied(f, "last", electionTimeout)
					t.Logf("caught up after %v", d)
					if got := l.raft.CurrentTerm(); l.raft.State() != raft.Leader || got != term {
						t.Fatalf("leader changed: term %d, then %d", term, got)
					}
				})
			})
		}
	}
}

// Pre-vote is disabled unless the transport implements it. Without it, a partitioned node returns with a high term
// and deposes a healthy leader.
func TestPartition_PreVote_KeepsTerm(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		g, l := startStableCluster(t, n)
		defer g.close()
		term, f := l.raft.CurrentTerm(), g.others(l)[0]
		outages["cut off"].away(t, g, f)
		time.Sleep(time.Minute)
		outages["cut off"].back(t, g, f)
		time.Sleep(5 * time.Second)
		if l.raft.State() != raft.Leader || l.raft.CurrentTerm() != term || f.raft.CurrentTerm() != term {
			t.Fatalf("term %d, now %d, on the returned node %d", term, l.raft.CurrentTerm(), f.raft.CurrentTerm())
		}
	})
}

func TestFailover_LeaderKilled_ClusterKeepsCommitting(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		g, l := startStableCluster(t, n)
		defer g.close()
		outages["without power"].away(t, g, l)
		next := g.waitForLeader(2 * time.Second)
		g.apply(next, "after")
		outages["without power"].back(t, g, l)
		g.waitForApplied(l, "after", 2*time.Second)
	})
}

// leaderAndFollower opens two nodes. The first acts as leader in term 3. The second runs raft in term 2, with a log
// that contains their configuration followed by entries.
func leaderAndFollower(t *testing.T, n *simnet.Net, entries ...*raft.Log) (lead, f *testNode, conf raft.Configuration) {
	t.Helper()
	lead, f = newTestNode("n1"), newTestNode("n2")
	for _, nd := range []*testNode{lead, f} {
		conf.Servers = append(conf.Servers, raft.Server{ID: nd.id, Address: raftAddress(nd.id)})
	}
	first := &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(conf)}
	if err := f.store.StoreLogs(append([]*raft.Log{first}, entries...)); err != nil {
		t.Fatal(err)
	}
	if err := f.stable.SetUint64([]byte("CurrentTerm"), 2); err != nil {
		t.Fatal(err)
	}
	lead.open(t, n)
	f.open(t, n)
	f.startRaft(t)
	lead.trans.BindRaft(&fakeRaftView{state: raft.Leader, term: 3, peerRemoved: true})
	return lead, f, conf
}

// A follower must not commit a stale tail just because the leader's commit index is ahead of the entries that it was
// sent.
func TestAppendEntries_StaleTail_IsNotCommitted(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		lead, f, _ := leaderAndFollower(t, n,
			&raft.Log{Index: 2, Term: 1, Type: raft.LogCommand, Data: []byte("agreed")},
			&raft.Log{Index: 3, Term: 2, Type: raft.LogCommand, Data: []byte("stale")})
		defer lead.close()
		defer f.close()
		req := &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(lead.id), Addr: []byte(lead.id)},
			Term:      3, PrevLogEntry: 2, PrevLogTerm: 1, LeaderCommitIndex: 3,
		}
		var resp raft.AppendEntriesResponse
		if err := lead.trans.AppendEntries(f.id, raftAddress(f.id), req, &resp); err != nil || !resp.Success {
			t.Fatalf("%+v %v", resp, err)
		}
		time.Sleep(100 * time.Millisecond)
		if got := fmt.Sprint(f.fsm.applied()); got != "[agreed]" {
			t.Fatalf("applied %v", got)
		}
		req.Entries = []*raft.Log{{Index: 3, Term: 3, Type: raft.LogCommand, Data: []byte("true")}}
		if err := lead.trans.AppendEntries(f.id, raftAddress(f.id), req, &resp); err != nil || !resp.Success {
			t.Fatalf("%+v %v", resp, err)
		}
		time.Sleep(100 * time.Millisecond)
		if got := fmt.Sprint(f.fsm.applied()); got != "[agreed true]" {
			t.Fatalf("applied %v", got)
		}
		if req.LeaderCommitIndex != 3 {
			t.Fatal("raft's own request was changed")
		}
	})
}
