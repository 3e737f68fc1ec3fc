package rafttransport

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/test/support/simnet"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// respond handles every request that nd receives by calling f, until the transport is closed.
func respond(nd *testNode, f func(cmd any) (any, error)) {
	trans := nd.trans // captured now, because a restart replaces it
	if trans.raftView() == nil {
		trans.BindRaft(&fakeRaftView{peerRemoved: true})
	}
	go func() {
		for {
			select {
			case rpc := <-trans.Consumer():
				if _, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok {
					_, _ = io.Copy(io.Discard, rpc.Reader)
				}
				resp, err := f(rpc.Command)
				rpc.Respond(resp, err)
			case <-trans.ctx.Done():
				return
			}
		}
	}()
}

func acceptAll(cmd any) (any, error) {
	switch c := cmd.(type) {
	case *raft.AppendEntriesRequest:
		return &raft.AppendEntriesResponse{Term: c.Term, Success: true}, nil
	case *raft.RequestVoteRequest:
		return &raft.RequestVoteResponse{Term: c.Term, Granted: true}, nil
	case *raft.RequestPreVoteRequest:
		return &raft.RequestPreVoteResponse{Term: c.Term, Granted: true}, nil
	case *raft.TimeoutNowRequest:
		return &raft.TimeoutNowResponse{}, nil
	case *raft.InstallSnapshotRequest:
		return &raft.InstallSnapshotResponse{Term: c.Term, Success: true}, nil
	}
	return nil, fmt.Errorf("unexpected %T", cmd)
}

func newAppendRequest(term uint64) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{Term: term, PrevLogEntry: 9, PrevLogTerm: 1,
		Entries: []*raft.Log{{Index: 10, Term: term}}}
}

func TestTransport_DeliversEveryRequestType(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		respond(b, acceptAll)
		var vote raft.RequestVoteResponse
		if err := a.trans.RequestVote(b.id, raftAddress(b.id), &raft.RequestVoteRequest{Term: 2}, &vote); err != nil ||
			!vote.Granted {
			t.Fatalf("%+v %v", vote, err)
		}
		var pre raft.RequestPreVoteResponse
		if err := raft.WithPreVote(a.trans).RequestPreVote(b.id, raftAddress(b.id), &raft.RequestPreVoteRequest{Term: 2},
			&pre); err != nil || !pre.Granted {
			t.Fatalf("%+v %v", pre, err)
		}
		if err := a.trans.TimeoutNow(b.id, raftAddress(b.id), &raft.TimeoutNowRequest{}, &raft.TimeoutNowResponse{}); err != nil {
			t.Fatal(err)
		}
		var snap raft.InstallSnapshotResponse
		data := bytes.NewReader(make([]byte, 1<<20))
		if err := a.trans.InstallSnapshot(b.id, raftAddress(b.id), &raft.InstallSnapshotRequest{Size: 1 << 20}, &snap,
			data); err != nil || !snap.Success {
			t.Fatalf("%+v %v", snap, err)
		}
		if a.trans.LocalAddr() != raftAddress(a.id) {
			t.Fatal("the Raft address is not the ID")
		}
	})
}

// CPU-starved machines are slow to respond to every hello. If each request gave up, the next one would start over and
// fail too.
func TestRequestVote_HelloSlowerThanConnecting_Arrives(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		respond(b, acceptAll)
		n.Delay(a.host, b.host, electionTimeout/5)
		n.Delay(b.host, a.host, electionTimeout/5)
		var vote raft.RequestVoteResponse
		if err := a.trans.RequestVote(b.id, raftAddress(b.id), &raft.RequestVoteRequest{Term: 2}, &vote); err != nil ||
			!vote.Granted {
			t.Fatalf("%+v %v", vote, err)
		}
	})
}

func TestTransport_PipeliningIsDisabled(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		p, err := a.trans.AppendEntriesPipeline(b.id, raftAddress(b.id))
		if p != nil {
			p.Close()
		}
		if !errors.Is(err, raft.ErrPipelineReplicationNotSupported) {
			t.Fatalf("%v", err)
		}
	})
}

func TestClampCommit_LimitsToEntriesSent(t *testing.T) {
	for _, c := range []struct{ prev, entries, commit, want uint64 }{
		{5, 2, 100, 7}, {5, 2, 7, 7}, {5, 2, 3, 3}, {5, 0, 100, 5}, {0, 1, 100, 1}, {0, 0, 0, 0},
	} {
		req := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: c.prev, LeaderCommitIndex: c.commit,
			Entries: make([]*raft.Log, c.entries)}
		if got := clampCommitIndex(req, math.MaxUint64); got.LeaderCommitIndex != c.want || req.LeaderCommitIndex != c.commit {
			t.Errorf("%+v: %d, the original %d", c, got.LeaderCommitIndex, req.LeaderCommitIndex)
		}
	}
}

func TestOnSuccess_ReportsSequenceNumber(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		responses := []raft.AppendEntriesResponse{{Term: 4, Success: true}, {Term: 4}, {Term: 5, Success: true},
			{Term: 4, Success: true}}
		respond(b, func(any) (any, error) { r := responses[0]; responses = responses[1:]; return &r, nil })
		var reported []string
		a.trans.OnAppendSuccess(func(peer raft.ServerID, term, number uint64, _ time.Duration) {
			reported = append(reported, fmt.Sprintf("%s/%d/%d", peer, term, number))
		})
		var asked uint64
		for i := range 4 {
			if i == 3 {
				asked = a.trans.LastAppendSeq()
			}
			var resp raft.AppendEntriesResponse
			if err := a.trans.AppendEntries(b.id, raftAddress(b.id), newHeartbeat(a.id, 4), &resp); err != nil {
				t.Fatal(err)
			}
		}
		if asked != 3 || fmt.Sprint(reported) != "[id-n2/4/1 id-n2/4/4]" {
			t.Fatalf("asked at %d, reported %v", asked, reported)
		}
	})
}

func TestAppendEntries_PeerDown_RetriesEntriesButNotHeartbeats(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		b.close()
		v := &fakeRaftView{state: raft.Leader, term: 4}
		a.trans.BindRaft(v)
		var resp raft.AppendEntriesResponse
		if err := a.trans.AppendEntries(b.id, raftAddress(b.id), newHeartbeat(a.id, 4), &resp); err == nil ||
			a.trans.LastAppendSeq() != 1 {
			t.Fatalf("%v after %d tries", err, a.trans.LastAppendSeq())
		}
		for name, end := range map[string]func(){
			"no longer leader": func() { v.mu.Lock(); v.state = raft.Follower; v.mu.Unlock() },
			"newer term":       func() { v.mu.Lock(); v.term = 5; v.mu.Unlock() },
			"peer removed":     func() { v.mu.Lock(); v.peerRemoved = true; v.mu.Unlock() },
		} {
			v.mu.Lock()
			v.state, v.term, v.peerRemoved = raft.Leader, 4, false
			v.mu.Unlock()
			start, before := time.Now(), a.trans.LastAppendSeq()
			stop := time.AfterFunc(time.Minute, end)
			err := a.trans.AppendEntries(b.id, raftAddress(b.id), newAppendRequest(4), &resp)
			stop.Stop()
			if d := time.Since(start); err == nil || d < time.Minute || d > time.Minute+2*MaxRetryBackoff {
				t.Fatalf("%s: %v after %v", name, err, d)
			}
			if tries := a.trans.LastAppendSeq() - before; tries < 240 || tries > 250 {
				t.Fatalf("%s: %d tries in a minute", name, tries)
			}
		}
	})
}

func TestTransport_Close_StopsRetries(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		b.close()
		a.trans.BindRaft(&fakeRaftView{state: raft.Leader, term: 4})
		time.AfterFunc(time.Second, func() { a.trans.Close() })
		var resp raft.AppendEntriesResponse
		start := time.Now()
		if err := a.trans.AppendEntries(b.id, raftAddress(b.id), newAppendRequest(4), &resp); err == nil || time.Since(start) > time.Second+
			MaxRetryBackoff {
			t.Fatalf("%v after %v", err, time.Since(start))
		}
		a.close()
	})
}

func TestTransport_LogWriteHangs_SendsNothing(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		a.trans.BindRaft(&fakeRaftView{state: raft.Leader, term: 4, peerRemoved: true})
		received := 0
		respond(b, func(cmd any) (any, error) { received++; return acceptAll(cmd) })
		a.store.beginWrite()
		var resp raft.AppendEntriesResponse
		if err := a.trans.AppendEntries(b.id, raftAddress(b.id), newHeartbeat(a.id, 4), &resp); err != nil {
			t.Fatal(err)
		}
		time.Sleep(StoreStallTimeout + time.Millisecond)
		if err := a.trans.AppendEntries(b.id, raftAddress(b.id), newHeartbeat(a.id, 4), &resp); !errors.Is(err, ErrStoreStalled) {
			t.Fatalf("%v", err)
		}
		if err := a.trans.AppendEntries(b.id, raftAddress(b.id), newAppendRequest(4), &resp); !errors.Is(err, ErrStoreStalled) {
			t.Fatalf("%v", err)
		}
		err := a.trans.InstallSnapshot(b.id, raftAddress(b.id), &raft.InstallSnapshotRequest{}, &raft.InstallSnapshotResponse{},
			&bytes.Reader{})
		if !errors.Is(err, ErrStoreStalled) || received != 1 {
			t.Fatalf("%v, %d requests arrived", err, received)
		}
	})
}

// After a peer restarts, every pooled connection is dead. Losing one vote request that way costs an election round.
func TestTransport_PeerRestarted_FirstRequestSucceeds(t *testing.T) {
	for name, restart := range map[string]func(*testing.T, *simnet.Net, *testNode){
		"process": func(t *testing.T, n *simnet.Net, b *testNode) { b.close(); b.open(t, n) },
		"machine": func(t *testing.T, n *simnet.Net, b *testNode) {
			n.Crash(b.host)
			b.close()
			n.Restart(b.host)
			b.open(t, n)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T, n *simnet.Net) {
				a, b := newNodePair(t, n)
				// Fill the pool with concurrent requests, each on its own connection.
				respond(b, func(cmd any) (any, error) { time.Sleep(10 * time.Millisecond); return acceptAll(cmd) })
				n.Delay(a.host, b.host, 5*time.Millisecond)
				done := make(chan error)
				for range maxIdleConnsPerPool {
					go func() {
						done <- a.trans.RequestVote(b.id, raftAddress(b.id), &raft.RequestVoteRequest{Term: 1}, &raft.RequestVoteResponse{})
					}()
				}
				for range maxIdleConnsPerPool {
					if err := <-done; err != nil {
						t.Fatal(err)
					}
				}
				if n.OpenConnCount() != maxIdleConnsPerPool {
					t.Fatalf("%d connections", n.OpenConnCount())
				}
				restart(t, n, b)
				defer b.close()
				respond(b, acceptAll)
				start := time.Now()
				var vote raft.RequestVoteResponse
				if err := a.trans.RequestVote(b.id, raftAddress(b.id), &raft.RequestVoteRequest{Term: 2}, &vote); err != nil ||
					!vote.Granted {
					t.Fatalf("%+v %v", vote, err)
				}
				if d := time.Since(start); d > 100*time.Millisecond {
					t.Fatalf("took %v", d)
				}
			})
		})
	}
}

func TestRequestVote_AddressReused_DoesNotReachOtherNode(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		respond(b, acceptAll)
		requestVote := func() error {
			return a.trans.RequestVote(b.id, raftAddress(b.id), &raft.RequestVoteRequest{Term: 1}, &raft.RequestVoteResponse{})
		}
		if err := requestVote(); err != nil {
			t.Fatal(err)
		}
		b.close()
		c := newTestNode("n2")
		c.id = "wiped"
		c.port = openMux(t, n, "n2", func(_ *peer.Config, id *peer.Identity) { id.NodeID = "wiped" })
		var err error
		if c.trans, err = New(Config{Mux: c.port, ID: c.id, Store: c.store}); err != nil {
			t.Fatal(err)
		}
		defer c.close()
		respond(c, func(cmd any) (any, error) { t.Errorf("got %T", cmd); return acceptAll(cmd) })
		if err := requestVote(); err == nil {
			t.Fatal("the new node's vote was counted as that of the old node")
		} else if refused, ok := errors.AsType[*peer.HelloError](err); !ok || refused.Code != peer.CodeWrongTargetNode {
			t.Fatalf("%v", err)
		}
		// The old node is found at another address and reached without any change in Raft.
		d := newTestNode("n3")
		d.id = b.id
		d.port = openMux(t, n, "n3", func(_ *peer.Config, id *peer.Identity) { id.NodeID = string(b.id) })
		if d.trans, err = New(Config{Mux: d.port, ID: d.id, Store: d.store}); err != nil {
			t.Fatal(err)
		}
		defer d.close()
		respond(d, acceptAll)
		if _, _, err := d.port.DialAddr(t.Context(), peer.KindProbe, "n1:5626"); err != nil {
			t.Fatal(err)
		}
		if err := requestVote(); err != nil {
			t.Fatalf("after the move: %v", err)
		}
	})
}

// While a snapshot is in transit, the follower's main thread does not respond to heartbeats. Their failures must not
// abort the snapshot.
func TestInstallSnapshot_HeartbeatsFail_TransferContinues(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		done := make(chan error, 1)
		const size = 64 << 20 // 256 s are allowed for it
		go func() {
			done <- a.trans.InstallSnapshot(b.id, raftAddress(b.id), &raft.InstallSnapshotRequest{Size: size, LastLogIndex: 1},
				&raft.InstallSnapshotResponse{},
				io.LimitReader(zeroReader{}, size))
		}()
		rpc := <-b.trans.Consumer()
		for range 20 {
			var resp raft.AppendEntriesResponse
			if err := a.trans.AppendEntries(b.id, raftAddress(b.id), newHeartbeat(a.id, 1), &resp); err == nil {
				t.Fatal("AppendEntries succeeded, want an error")
			}
			if _, err := io.CopyN(io.Discard, rpc.Reader, size/40); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := io.Copy(io.Discard, rpc.Reader); err != nil {
			t.Fatal(err)
		}
		rpc.Respond(&raft.InstallSnapshotResponse{Success: true}, nil)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	})
}

// Without retries in the transport, raft would back off for up to 10 s.
func TestInstallSnapshot_PeerDown_RetriesOnNewConnection(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		respond(b, acceptAll)
		a.trans.BindRaft(&fakeRaftView{state: raft.Leader, term: 4})
		var resp raft.AppendEntriesResponse
		if err := a.trans.AppendEntries(b.id, raftAddress(b.id), newHeartbeat(a.id, 4), &resp); err != nil {
			t.Fatal(err) // leaves a connection in the pool
		}
		n.Crash(b.host)
		b.close()
		back := time.Now().Add(time.Minute)
		time.AfterFunc(time.Minute, func() { n.Restart(b.host); b.open(t, n); respond(b, acceptAll) })
		err := a.trans.InstallSnapshot(b.id, raftAddress(b.id), &raft.InstallSnapshotRequest{Term: 4, Size: 10},
			&raft.InstallSnapshotResponse{},
			bytes.NewReader(make([]byte, 10)))
		if d := time.Since(back); err != nil || d < 0 || d > electionTimeout {
			t.Fatalf("%v after its return: %v", d, err)
		}
		b.close()
	})
}

type zeroReader struct{}

func (zeroReader) Read(b []byte) (int, error) { return len(b), nil }

func TestRemovePeer_ClosesConnections(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		respond(b, acceptAll)
		requestVote := func() error {
			return a.trans.RequestVote(b.id, raftAddress(b.id), &raft.RequestVoteRequest{Term: 1}, &raft.RequestVoteResponse{})
		}
		if err := requestVote(); err != nil || n.OpenConnCount() != 1 {
			t.Fatalf("%v, %d connections", err, n.OpenConnCount())
		}
		a.trans.RemovePeer(b.id)
		synctest.Wait()
		if n.OpenConnCount() != 0 {
			t.Fatalf("%d connections", n.OpenConnCount())
		}
		if err := requestVote(); err != nil {
			t.Fatal(err)
		}
	})
}

// In an idle cluster, the peer closes the connection used by SendCommitIndex. That must not affect heartbeats, because on
// a slow network a new connection takes longer than the leader lease.
func TestSendCommit_ConnectionClosed_KeepsHeartbeatConnection(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		respond(b, acceptAll)
		a.trans.BindRaft(&fakeRaftView{state: raft.Leader, term: 4})
		heartbeat := func() {
			t.Helper()
			if err := a.trans.AppendEntries(b.id, raftAddress(b.id), newHeartbeat(a.id, 4),
				&raft.AppendEntriesResponse{}); err != nil {
				t.Fatal(err)
			}
		}
		if err := a.trans.AppendEntries(b.id, raftAddress(b.id), newAppendRequest(4), &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
		a.trans.SendCommitIndex(b.id, 4, 10)
		for begin := time.Now(); time.Since(begin) < inboundIdleTimeout+time.Second; time.Sleep(time.Second) {
			heartbeat()
		}
		sent, dials := a.trans.LastAppendSeq(), n.DialCount()
		a.trans.SendCommitIndex(b.id, 4, 10)
		heartbeat()
		if dials = n.DialCount() - dials; dials != 1 || a.trans.LastAppendSeq() != sent+2 {
			t.Fatalf("%d new connections for the commit index and a heartbeat", dials)
		}
	})
}

func TestSendCommit_FollowerAcknowledgesLater_IsSentThen(t *testing.T) {
	for lastIndex, want := range map[uint64]uint64{10: 2, 11: 1} { // a later entry carries the commit index instead
		runSimulated(t, func(t *testing.T, n *simnet.Net) {
			a, b := newNodePair(t, n)
			respond(b, acceptAll)
			a.trans.BindRaft(&fakeRaftView{state: raft.Leader, term: 4, last: lastIndex})
			a.trans.SendCommitIndex(b.id, 4, 10)
			if err := a.trans.AppendEntries(b.id, raftAddress(b.id), newAppendRequest(4), &raft.AppendEntriesResponse{}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
			if got := a.trans.LastAppendSeq(); got != want {
				t.Errorf("with the last index %d, got %d requests, want %d", lastIndex, got, want)
			}
		})
	}
}

func TestInstallSnapshot_SenderDisappears_DoesNotBlockRaft(t *testing.T) {
	runSimulated(t, func(t *testing.T, n *simnet.Net) {
		a, b := newNodePair(t, n)
		req := &raft.InstallSnapshotRequest{LastLogIndex: 1, Size: 1 << 20}
		go func() {
			_ = a.trans.InstallSnapshot(b.id, raftAddress(b.id), req, &raft.InstallSnapshotResponse{},
				io.LimitReader(zeroReader{}, 1<<19))
		}()
		rpc := <-b.trans.Consumer()
		n.Cut(a.host, b.host)
		start := time.Now()
		got, _ := io.Copy(io.Discard, rpc.Reader)
		if d := time.Since(start); got >= 1<<20 || d > ioStallTimeout+time.Second {
			t.Fatalf("%d bytes, held for %v", got, d)
		}
		rpc.Respond(nil, io.ErrUnexpectedEOF)
	})
}

func TestTransport_OverTCP_SurvivesPeerRestart(t *testing.T) {
	open := func(id string) *testNode {
		nd := newTestNode(id)
		nd.id = raft.ServerID(id)
		var err error
		nd.port, err = peer.Listen(peer.Config{ListenAddr: "127.0.0.1:0", RTTAllowance: testenv.Timeout,
			Identity: func() peer.Identity { return peer.Identity{ClusterID: "c", NodeID: id} }})
		if err != nil {
			t.Fatal(err)
		}
		if nd.trans, err = New(Config{Mux: nd.port, ID: nd.id, Store: nd.store,
			ConnectTimeout: testenv.Timeout}); err != nil {
			t.Fatal(err)
		}
		return nd
	}
	a := open("a")
	defer a.close()
	for range 3 {
		b := open("b")
		respond(b, acceptAll)
		a.port.Registry().SetEndpoint("b", peer.Endpoint{Address: b.port.Addr().String()})
		for range 2 {
			var vote raft.RequestVoteResponse
			if err := a.trans.RequestVote("b", "b", &raft.RequestVoteRequest{Term: 1}, &vote); err != nil || !vote.Granted {
				t.Fatalf("%+v %v", vote, err)
			}
		}
		b.close()
		if err := a.trans.RequestVote("b", "b", &raft.RequestVoteRequest{Term: 1}, &raft.RequestVoteResponse{}); err == nil {
			t.Fatal("RequestVote succeeded after shutdown")
		}
	}
}
