package rafttransport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/test/support/simnet"
)

func newHeartbeat(id raft.ServerID, term uint64) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(id)}, Term: term,
	}
}

// scriptedStore's StoreLogsInProgress returns the scripted results in order and then repeats the last one.
type scriptedStore struct {
	alwaysDurable
	results []bool
}

func (s *scriptedStore) OnStoreLogsStart(func()) {}
func (s *scriptedStore) StoreLogsInProgress() (uint64, time.Time, bool) {
	a := s.results[0]
	if len(s.results) > 1 {
		s.results = s.results[1:]
	}
	return 7, time.Now(), a
}

// steppingStore is always busy, but with a different StoreLogs call each time.
type steppingStore struct {
	alwaysDurable
	epoch uint64
}

func (s *steppingStore) OnStoreLogsStart(func()) {}
func (s *steppingStore) StoreLogsInProgress() (uint64, time.Time, bool) {
	s.epoch++
	return s.epoch, time.Now(), true
}

type stalledStore struct {
	alwaysDurable
	since time.Time
}

func (s stalledStore) OnStoreLogsStart(func())                        {}
func (s stalledStore) StoreLogsInProgress() (uint64, time.Time, bool) { return 1, s.since, true }

func TestRespondWhileBusy_OnlyIfRaftWouldAccept(t *testing.T) {
	busy := &scriptedStore{results: []bool{true}}
	for name, c := range map[string]struct {
		store LogWriteStatus
		view  *fakeRaftView
		req   any
		want  bool
	}{
		"follower inside StoreLogs": {busy, &fakeRaftView{state: raft.Follower, term: 3}, newHeartbeat("l", 3), true},
		"not inside StoreLogs":      {&scriptedStore{results: []bool{false}}, &fakeRaftView{state: raft.Follower, term: 3}, newHeartbeat("l", 3), false},
		"StoreLogs ends meanwhile":  {&scriptedStore{results: []bool{true, false}}, &fakeRaftView{state: raft.Follower, term: 3}, newHeartbeat("l", 3), false},
		"another StoreLogs follows": {&steppingStore{}, &fakeRaftView{state: raft.Follower, term: 3}, newHeartbeat("l", 3), false},
		"StoreLogs hangs":           {stalledStore{since: time.Now().Add(-StoreStallTimeout - time.Second)}, &fakeRaftView{state: raft.Follower, term: 3}, newHeartbeat("l", 3), false},
		"older term":                {busy, &fakeRaftView{state: raft.Follower, term: 4}, newHeartbeat("l", 3), false},
		"newer term":                {busy, &fakeRaftView{state: raft.Follower, term: 2}, newHeartbeat("l", 3), false},
		"candidate":                 {busy, &fakeRaftView{state: raft.Candidate, term: 3}, newHeartbeat("l", 3), false},
		"leader":                    {busy, &fakeRaftView{state: raft.Leader, term: 3}, newHeartbeat("l", 3), false},
		"carries a commit index":    {busy, &fakeRaftView{state: raft.Follower, term: 3}, &raft.AppendEntriesRequest{Term: 3, LeaderCommitIndex: 1}, false},
		"carries entries":           {busy, &fakeRaftView{state: raft.Follower, term: 3}, &raft.AppendEntriesRequest{Term: 3, Entries: []*raft.Log{{Index: 1}}}, false},
		"builds on an entry":        {busy, &fakeRaftView{state: raft.Follower, term: 3}, &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 1, PrevLogTerm: 1}, false},
		"vote":                      {busy, &fakeRaftView{state: raft.Follower, term: 3}, &raft.RequestVoteRequest{Term: 3}, false},
		"before Bind":               {busy, nil, newHeartbeat("l", 3), false},
		"no store":                  {nil, &fakeRaftView{state: raft.Follower, term: 3}, newHeartbeat("l", 3), false},
	} {
		t.Run(name, func(t *testing.T) {
			in := &rpcInbox{cfg: Config{ID: "me", Store: c.store}, raftView: func() RaftView {
				if c.view == nil {
					return nil
				}
				return c.view
			}}
			ch := make(chan raft.RPCResponse, 1)
			if got := in.ackHeartbeatDuringLogWrite(raft.RPC{Command: c.req, RespChan: ch}); got != c.want {
				t.Fatalf("respondWhileBusy = %v, want the opposite", got)
			}
			if !c.want {
				return
			}
			r := (<-ch).Response.(*raft.AppendEntriesResponse)
			if !r.Success || r.Term != 3 || r.LastLog != 0 {
				t.Fatalf("%+v", r)
			}
		})
	}
}

func TestHeartbeat_GoesThroughRaftMainThread(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		b.trans.SetHeartbeatHandler(func(raft.RPC) { t.Error("a heartbeat bypassed raft's main thread") })
		errs := make(chan error, 1)
		var resp raft.AppendEntriesResponse
		go func() { errs <- a.trans.AppendEntries(b.id, raftAddress(b.id), newHeartbeat(a.id, 1), &resp) }()
		rpc := <-b.trans.Consumer()
		rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
		if err := <-errs; err != nil || !resp.Success {
			t.Fatalf("%+v %v", resp, err)
		}
	})
}

func TestHeartbeat_Queued_GetsResponseWhenStoreLogsStarts(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		b.trans.BindRaft(&fakeRaftView{state: raft.Follower, term: 1})
		errs := make(chan error, 1)
		go func() {
			var resp raft.AppendEntriesResponse
			errs <- a.trans.AppendEntries(b.id, raftAddress(b.id), newHeartbeat(a.id, 1), &resp)
		}()
		synctest.Wait() // the heartbeat is now queued, since nothing reads Consumer
		select {
		case err := <-errs:
			t.Fatalf("responded too early: %v", err)
		default:
		}
		start := time.Now()
		b.store.beginWrite()
		if err := <-errs; err != nil || time.Since(start) != 0 {
			t.Fatalf("after %v: %v", time.Since(start), err)
		}
		b.store.endWrite()
	})
}

func TestRPCQueue_NewerRequestFromLeader_SupersedesQueued(t *testing.T) {
	answers := make([]chan raft.RPCResponse, 0)
	rpc := func(cmd any) raft.RPC {
		ch := make(chan raft.RPCResponse, 1)
		answers = append(answers, ch)
		return raft.RPC{Command: cmd, RespChan: ch}
	}
	entries := newHeartbeat("l", 1)
	entries.PrevLogEntry = 1
	var q rpcQueue
	for _, cmd := range []any{newHeartbeat("l", 1), entries, newHeartbeat("k", 1), newHeartbeat("l", 2),
		newHeartbeat("l", 1)} {
		q.add(rpc(cmd))
	}
	if len(q) != 4 || len(answers[0]) != 1 || (<-answers[0]).Error == nil {
		t.Fatalf("%d wait", len(q))
	}
	for range MaxQueuedRPCs {
		q.add(rpc(&raft.RequestVoteRequest{}))
	}
	if len(q) != MaxQueuedRPCs || (<-answers[len(answers)-1]).Error == nil {
		t.Fatalf("%d wait", len(q))
	}
	q.add(rpc(&raft.InstallSnapshotRequest{}))
	if len(q) != MaxQueuedRPCs+1 {
		t.Fatal("a snapshot was rejected without being read")
	}
}

// deferredSyncStore has entries from index 5 on that become durable when done is closed.
type deferredSyncStore struct {
	alwaysDurable
	done chan struct{}
}

func (s deferredSyncStore) OnStoreLogsStart(func()) {}
func (s deferredSyncStore) StoreLogsInProgress() (uint64, time.Time, bool) {
	return 0, time.Time{}, false
}
func (s deferredSyncStore) DurableIndex() uint64      { return 4 }
func (s deferredSyncStore) AwaitDurable(uint64) error { <-s.done; return nil }

// This happens when a former Raft leader has written the entry itself.
func TestAppendEntries_EntryNotSynced_IsAcknowledgedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := &rpcInbox{ctx: t.Context(), cfg: Config{Store: deferredSyncStore{done: make(chan struct{})}}}
		for _, c := range []struct {
			last  uint64
			waits bool
		}{{4, false}, {5, true}, {6, true}} {
			answer := make(chan raft.RPCResponse, 1)
			req := &raft.AppendEntriesRequest{Entries: []*raft.Log{{Index: 3}, {Index: c.last}}}
			rpc := in.delayResponseUntilDurable(raft.RPC{Command: req, RespChan: answer})
			rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			synctest.Wait()
			if waits := len(answer) == 0; waits != c.waits {
				t.Errorf("entry %d: response deferred = %v, want the opposite", c.last, waits)
			}
			if c.waits {
				close(in.cfg.Store.(deferredSyncStore).done)
				if r := <-answer; !r.Response.(*raft.AppendEntriesResponse).Success {
					t.Errorf("entry %d: %+v", c.last, r)
				}
				in.cfg.Store = deferredSyncStore{done: make(chan struct{})}
			}
		}
		in.wg.Wait()
	})
}
