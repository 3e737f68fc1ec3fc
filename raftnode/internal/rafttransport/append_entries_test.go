package rafttransport

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/test/support/simnet"
)

func TestAppendEntries_LargeRequest_SentInChunks(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		a.trans.BindRaft(&fakeRaftView{state: raft.Leader, term: 4})
		last, requests := uint64(9), 0
		respond(b, func(cmd any) (any, error) {
			req, size := cmd.(*raft.AppendEntriesRequest), 0
			if requests++; req.PrevLogEntry != last || req.PrevLogTerm != 4 {
				t.Errorf("got previous entry %d of term %d, want %d of term 4", req.PrevLogEntry, req.PrevLogTerm, last)
			}
			for _, e := range req.Entries {
				last, size = e.Index, size+len(e.Data)
			}
			if size > MaxAppendBytes && len(req.Entries) > 1 || req.LeaderCommitIndex > last {
				t.Errorf("%d entries with %d bytes, commit index %d", len(req.Entries), size, req.LeaderCommitIndex)
			}
			return acceptAll(cmd)
		})
		req := &raft.AppendEntriesRequest{Term: 4, PrevLogEntry: 9, PrevLogTerm: 4, LeaderCommitIndex: 73}
		for i := range 64 {
			req.Entries = append(req.Entries, &raft.Log{Index: uint64(10 + i), Term: 4, Data: make([]byte, 50_000)})
		}
		req.Entries[7].Data = make([]byte, 2*MaxAppendBytes)
		var resp raft.AppendEntriesResponse
		if err := a.trans.AppendEntries(b.id, raftAddress(b.id), req, &resp); err != nil || !resp.Success || last != 73 {
			t.Errorf("%v, success %v, sent up to %d", err, resp.Success, last)
		}
		if requests != 15 { // five entries fit into one
			t.Errorf("%d requests", requests)
		}
	})
}

// Raft's per-follower goroutine reads the log while the main thread may be replacing it with that of a new leader, so
// a request can mix entries from both logs. A follower that has the old entry would keep it below the new one and
// later apply it.
func TestAppendEntries_LogReplacedWhileRead_IsNotSent(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		old, f, next := newTestNode("n1"), newTestNode("n2"), newTestNode("n3")
		var conf raft.Configuration
		for _, nd := range []*testNode{old, f, next} {
			conf.Servers = append(conf.Servers, raft.Server{ID: nd.id, Address: raftAddress(nd.id)})
			nd.open(t, n)
			defer nd.close()
		}
		command := func(index, term uint64, text string) *raft.Log {
			return &raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: []byte(text)}
		}
		if err := f.store.StoreLogs([]*raft.Log{
			{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(conf)},
			command(2, 2, "lost"),
		}); err != nil {
			t.Fatal(err)
		}
		if err := f.stable.SetUint64([]byte("CurrentTerm"), 2); err != nil {
			t.Fatal(err)
		}
		f.startRaft(t)
		send := func(from *testNode, term, prev, prevTerm uint64, entries ...*raft.Log) bool {
			var resp raft.AppendEntriesResponse
			err := from.trans.AppendEntries(f.id, raftAddress(f.id), &raft.AppendEntriesRequest{RPCHeader: from.trans.RPCHeader(),
				Term: term, PrevLogEntry: prev, PrevLogTerm: prevTerm, Entries: entries, LeaderCommitIndex: 3}, &resp)
			return err == nil && resp.Success
		}
		old.trans.BindRaft(&fakeRaftView{state: raft.Follower, term: 3}) // it was the leader in term 2
		send(old, 2, 2, 2, command(3, 3, "second"))
		next.trans.BindRaft(&fakeRaftView{state: raft.Leader, term: 3})
		if !send(next, 3, 3, 3) {
			send(next, 3, 1, 1, command(2, 3, "first"), command(3, 3, "second"))
		}
		time.Sleep(100 * time.Millisecond)
		if got := fmt.Sprint(f.fsm.applied()); got != "[first second]" {
			t.Errorf("applied %s", got)
		}
	})
}

// Raft's term may exist only in memory, so it must be stored before anything is sent.
func TestTransport_TermNotDurable_SendsNothing(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		const write = 300 * time.Millisecond
		slow := func() error { time.Sleep(write); return nil }
		for _, c := range []struct {
			who            string
			asks, answers  func() error
			least          time.Duration
			wantConnection bool
		}{
			{"candidate", slow, nil, write, true},
			{"voter", nil, slow, write, true},
			{"voter whose disk fails", nil, func() error { return errors.New("disk") }, 0, false},
		} {
			a, b := newTestNode("n1"), newTestNode("n2")
			a.beforeSend, b.beforeSend = c.asks, c.answers
			a.open(t, n)
			b.open(t, n)
			respond(b, acceptAll)
			began := time.Now()
			var resp raft.RequestVoteResponse
			err := a.trans.RequestVote(b.id, "", &raft.RequestVoteRequest{Term: 5}, &resp)
			if took := time.Since(began); (err == nil) != c.wantConnection || resp.Granted != c.wantConnection || took < c.least {
				t.Errorf("%s: granted %v after %v, %v", c.who, resp.Granted, took, err)
			}
			a.close()
			b.close()
		}
	})
}
