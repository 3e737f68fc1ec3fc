package rafttransport

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/test/support/simnet"
)

const (
	testSilenceTimeout = 400 * time.Millisecond
	testProbeTimeout   = 100 * time.Millisecond
)

// silenceFixture is a leader n1 and its follower n2, both without Raft.
type silenceFixture struct {
	*testing.T
	net              *simnet.Net
	leader, follower *testNode
	view             *fakeRaftView // the follower's
	reports          atomic.Int64  // calls of the follower's OnLeaderDown
	suspended        atomic.Int64  // nanoseconds for which the follower's process did not run
}

// runSilenceTest calls test right after the follower has responded to a heartbeat.
func runSilenceTest(t *testing.T, test func(*silenceFixture)) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		f, boot := &silenceFixture{T: t, net: n, leader: newTestNode("n1"), follower: newTestNode("n2")}, time.Now()
		f.follower.configure = func(c *Config) {
			c.LeaderSilenceTimeout, c.LeaderProbeTimeout = testSilenceTimeout, testProbeTimeout
			c.OnLeaderDown = func() { f.reports.Add(1) }
			c.TimeSinceBoot = func() time.Duration { return time.Since(boot) + time.Duration(f.suspended.Load()) }
		}
		for _, nd := range []*testNode{f.leader, f.follower} {
			nd.open(t, n)
			t.Cleanup(nd.close)
		}
		f.view = &fakeRaftView{peerRemoved: true}
		f.follower.trans.BindRaft(followerView{f.view})
		time.Sleep(30 * time.Millisecond) // so that the heartbeat is not aligned with the follower's timer
		f.sendHeartbeat().Respond(&raft.AppendEntriesResponse{}, nil)
		test(f)
	})
}

// sendHeartbeat returns a heartbeat once it has reached the follower. The caller must respond to it.
func (f *silenceFixture) sendHeartbeat() *raft.RPC {
	req := &raft.AppendEntriesRequest{Term: 1}
	go func() { _ = f.leader.trans.AppendEntries("id-n2", "", req, &raft.AppendEntriesResponse{}) }()
	rpc := <-f.follower.trans.Consumer()
	return &rpc
}

// expectAfter waits for d, and then checks LeaderDown and the total number of calls of OnLeaderDown.
func (f *silenceFixture) expectAfter(d time.Duration, down bool, reports int64) {
	f.Helper()
	time.Sleep(d)
	if got, n := f.follower.trans.LeaderDown(), f.reports.Load(); got != down || n != reports {
		f.Fatalf("LeaderDown() = %v after %d reports, want %v after %d", got, n, down, reports)
	}
}

func TestLeaderSilence_LeaderFrozen_IsDownUntilItResumes(t *testing.T) {
	runSilenceTest(t, func(f *silenceFixture) {
		f.expectAfter(time.Millisecond, false, 0)
		f.net.Pause("n1", 3*time.Second)
		f.expectAfter(testSilenceTimeout+testProbeTimeout-2*time.Millisecond, false, 0)
		f.expectAfter(2*time.Millisecond, true, 1)
		f.expectAfter(2*time.Second, true, 1)
		f.sendHeartbeat().Respond(&raft.AppendEntriesResponse{}, nil)
		f.expectAfter(0, false, 1)
	})
}

func TestLeaderSilence_LeaderRespondsToProbes_IsNotDown(t *testing.T) {
	runSilenceTest(t, func(f *silenceFixture) { f.expectAfter(5*time.Second, false, 0) })
}

func TestLeaderSilence_FollowerOwesResponse_IsNotDown(t *testing.T) {
	runSilenceTest(t, func(f *silenceFixture) {
		rpc := f.sendHeartbeat()
		f.net.Pause("n1", time.Minute)
		f.expectAfter(900*time.Millisecond, false, 0)
		rpc.Respond(&raft.AppendEntriesResponse{}, nil)
		f.expectAfter(testSilenceTimeout+testProbeTimeout+time.Millisecond, true, 1)
	})
}

// The probe gets no response, as if it were queued behind the large request.
func TestLeaderSilence_LargeRequestOnSlowLink_IsNotDown(t *testing.T) {
	runSilenceTest(t, func(f *silenceFixture) {
		f.leader.port.Handle(peer.KindRaft, nil)
		f.net.LimitBandwidth("n1", "n2", MinBandwidth)
		f.leader.trans.BindRaft(&fakeRaftView{state: raft.Leader, term: 1, peerRemoved: true})
		req := &raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Index: 1, Data: make([]byte, 3*MinBandwidth)}}}
		go func() { _ = f.leader.trans.AppendEntries("id-n2", "", req, &raft.AppendEntriesResponse{}) }()
		f.expectAfter(2900*time.Millisecond, false, 0)
		rpc := <-f.follower.trans.Consumer()
		rpc.Respond(&raft.AppendEntriesResponse{}, nil)
		f.expectAfter(time.Second, true, 1)
	})
}

func TestLeaderSilence_FollowerPausedDuringProbe_WaitsAgain(t *testing.T) {
	runSilenceTest(t, func(f *silenceFixture) {
		f.net.Pause("n1", time.Minute)
		f.expectAfter(testSilenceTimeout+testProbeTimeout/2, false, 0)
		f.suspended.Add(int64(time.Second))
		f.expectAfter(testProbeTimeout, false, 0)
		f.expectAfter(testProbeTimeout, true, 1)
	})
}

func TestLeaderSilence_FormerLeader_MonitorsItsSuccessor(t *testing.T) {
	runSilenceTest(t, func(f *silenceFixture) {
		for _, state := range []raft.RaftState{raft.Leader, raft.Follower} {
			f.view.mu.Lock()
			f.view.state = state
			f.view.mu.Unlock()
			time.Sleep(5 * time.Second)
		}
		f.sendHeartbeat().Respond(&raft.AppendEntriesResponse{}, nil)
		f.net.Pause("n1", time.Minute)
		f.expectAfter(testSilenceTimeout+testProbeTimeout+time.Millisecond, true, 1)
	})
}

// A voter must not compete with a candidate whose vote request has not arrived yet, because that splits the vote.
func TestPeerDeclinesCampaign_Candidate_DeclinesOnlyBeforeItsElection(t *testing.T) {
	for term, want := range map[uint64]bool{3: true, 4: false} {
		runSimulated(t, func(t *testing.T, n *simnet.Net) {
			voter, candidate := newTestNode("n1"), newTestNode("n2")
			for _, nd := range []*testNode{voter, candidate} {
				nd.open(t, n)
				t.Cleanup(nd.close)
			}
			voter.trans.BindRaft(&fakeRaftView{state: raft.Follower, term: 3})
			candidate.trans.BindRaft(&fakeRaftView{state: raft.Candidate, term: term})
			if got := voter.trans.PeerDeclinesCampaign("id-n2"); got != want {
				t.Errorf("a candidate in term %d declines: got %v, want %v", term, got, want)
			}
		})
	}
}
