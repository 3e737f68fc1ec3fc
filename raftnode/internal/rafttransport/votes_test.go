package rafttransport

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// grantVotes responds to nd's vote and pre-vote requests in place of raft, after its main thread was busy for a while.
func (nd *testNode) grantVotes(busy time.Duration) {
	go func() {
		select {
		case <-time.After(busy):
		case <-nd.trans.ctx.Done():
		}
		for {
			select {
			case rpc := <-nd.trans.Consumer():
				rpc.Respond(&raft.RequestVoteResponse{Granted: true}, nil) // also decodes as the response to a pre-vote
			case <-nd.trans.ctx.Done():
				return
			}
		}
	}()
}

func (nd *testNode) requestPreVote(from *testNode, term uint64) (granted bool, err error) {
	var resp raft.RequestPreVoteResponse
	err = nd.trans.RequestPreVote(from.id, "", &raft.RequestPreVoteRequest{RPCHeader: nd.trans.RPCHeader(), Term: term}, &resp)
	return resp.Granted, err
}

func TestRequestVote_SlowVoter_IsRepeatedWhileCandidate(t *testing.T) {
	for name, test := range map[string]struct {
		state   raft.RaftState
		term    uint64
		busy    time.Duration
		granted bool
	}{
		"candidate":               {raft.Candidate, 5, 3500 * time.Millisecond, true},
		"follower":                {raft.Follower, 5, 3500 * time.Millisecond, false},
		"candidate in later term": {raft.Candidate, 6, 3500 * time.Millisecond, false},
		"voter hangs":             {raft.Candidate, 5, time.Minute, false},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, n *simnet.Net) {
				a, b := newNodePair(t, n)
				a.trans.BindRaft(&fakeRaftView{state: test.state, term: test.term})
				b.grantVotes(test.busy)
				preVote := make(chan bool)
				go func() {
					granted, _ := a.requestPreVote(b, 6)
					preVote <- granted
				}()
				var resp raft.RequestVoteResponse
				err := a.trans.RequestVote(b.id, "", &raft.RequestVoteRequest{RPCHeader: a.trans.RPCHeader(), Term: 5}, &resp)
				if preVoted := <-preVote; resp.Granted != test.granted || preVoted != test.granted {
					t.Errorf("vote granted: %v (%v), pre-vote granted: %v, want %v", resp.Granted, err, preVoted, test.granted)
				}
			})
		})
	}
}

func TestRequestPreVote_ElectionInProgress_IsDenied(t *testing.T) {
	for name, test := range map[string]struct {
		state    raft.RaftState
		endedAgo time.Duration // of a write that took 3 s; 0 if it is in progress
		granted  bool
	}{
		"storing a vote":           {raft.Follower, 0, false},
		"voter has voted":          {raft.Follower, time.Second, true},
		"candidate awaits votes":   {raft.Candidate, 2 * time.Second, false},
		"candidate's time is over": {raft.Candidate, 4 * time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, n *simnet.Net) {
				a, b := newTestNode("n1"), newTestNode("n2")
				end := time.Now().Add(-test.endedAgo)
				start := end.Add(-3 * time.Second)
				if test.endedAgo == 0 {
					end = time.Time{}
				}
				b.configure = func(c *Config) { c.LastTermWrite = func() (time.Time, time.Time) { return start, end } }
				for _, nd := range []*testNode{a, b} {
					nd.open(t, n)
					defer nd.close()
				}
				b.trans.BindRaft(&fakeRaftView{state: test.state, term: 5})
				b.grantVotes(0)
				if granted, err := a.requestPreVote(b, 6); err != nil || granted != test.granted {
					t.Errorf("got %v, %v, want %v", granted, err, test.granted)
				}
			})
		})
	}
}

func TestRequestPreVote_DeniedByRaft_IsDecidedByTermAndLog(t *testing.T) {
	own := EntryID{Index: 9, Term: 4}
	for name, test := range map[string]struct {
		term         uint64
		last         EntryID
		leader, down raft.ServerID
		granted      bool
	}{
		"equal log":               {term: 6, last: own, granted: true},
		"shorter log":             {term: 6, last: EntryID{Index: 8, Term: 4}},
		"shorter but later log":   {term: 6, last: EntryID{Index: 8, Term: 5}, granted: true},
		"longer but earlier log":  {term: 6, last: EntryID{Index: 10, Term: 3}},
		"earlier term":            {term: 4, last: own},
		"leader is up":            {term: 6, last: own, leader: "id-n3"},
		"leader is down":          {term: 6, last: own, leader: "id-n3", down: "id-n3", granted: true},
		"leader is the candidate": {term: 6, last: own, leader: "id-n1", granted: true},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, n *simnet.Net) {
				a, b := newNodePair(t, n)
				b.trans.BindRaft(&fakeRaftView{term: 5, last: own.Index, lastTerm: own.Term, leader: test.leader})
				b.trans.markPeerDown(test.down)
				req := raft.RequestPreVoteRequest{RPCHeader: a.trans.RPCHeader(), Term: test.term,
					LastLogIndex: test.last.Index, LastLogTerm: test.last.Term}
				respond(b, func(received any) (any, error) {
					if got, want := toJSON(t, received), toJSON(t, req); got != want {
						t.Errorf("raft received %s, want %s", got, want)
					}
					return &raft.RequestPreVoteResponse{Term: 5}, nil
				})
				var resp raft.RequestPreVoteResponse
				if err := a.trans.RequestPreVote(b.id, "", &req, &resp); err != nil || resp.Granted != test.granted {
					t.Errorf("got %v, %v, want %v", resp.Granted, err, test.granted)
				}
			})
		})
	}
}

func TestSitOut_LeaderStepsDown_LastsUntilNextTermOrTimeout(t *testing.T) {
	for name, test := range map[string]struct {
		state   raft.RaftState
		term    uint64
		after   time.Duration
		sitsOut bool
	}{
		"still the leader": {raft.Leader, 5, 0, false},
		"stepped down":     {raft.Candidate, 5, 0, true},
		"later term":       {raft.Candidate, 6, 0, false},
		"no successor":     {raft.Candidate, 5, DefaultIOTimeout, false},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, n *simnet.Net) {
				a, b := newNodePair(t, n)
				b.grantVotes(0)
				heartbeat := raft.AppendEntriesRequest{RPCHeader: a.trans.RPCHeader(), Term: 5}
				if err := a.trans.AppendEntries(b.id, "", &heartbeat, new(raft.AppendEntriesResponse)); err != nil {
					t.Fatal(err)
				}
				a.trans.BindRaft(&fakeRaftView{state: test.state, term: test.term})
				time.Sleep(test.after)
				if _, err := a.requestPreVote(b, test.term+1); errors.Is(err, errSittingOut) != test.sitsOut {
					t.Errorf("its pre-vote request returned %v", err)
				}
				if _, err := b.trans.probePeer(a.id); (err != nil) != test.sitsOut {
					t.Errorf("a probe of it returned %v", err)
				}
			})
		})
	}
}
