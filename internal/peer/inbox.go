package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

var (
	errQueueFull  = errors.New("too many pending raft requests: the node is overloaded or its disk is stalled")
	errSuperseded = errors.New("superseded by a later request from the same leader")
)

// inbox is the receiving half of a Transport. It passes requests from peers to Raft and applies the necessary
// workarounds. See sender for the other half.
type inbox struct {
	ctx           context.Context
	cfg           TransportConfig
	received      <-chan raft.RPC // from the inner transport
	consumer      chan raft.RPC   // to Raft's main thread
	raftView      func() RaftView // returns nil before Transport.Bind
	leaderDown    func() bool
	bound         chan struct{} // signaled by Transport.Bind
	storeBusy     chan struct{} // signaled when a StoreLogs call starts
	snapshotBytes atomic.Int64  // bytes received of the snapshot being installed
	wg            sync.WaitGroup
}

// start receives requests in the background until ctx is canceled.
func (in *inbox) start() {
	in.cfg.Store.OnBusy(func() {
		select {
		case in.storeBusy <- struct{}{}:
		default:
		}
	})
	in.wg.Go(in.dispatchLoop)
}

// dispatchLoop passes requests to Raft's main thread in order. Requests are held until Bind has been called, because
// the workarounds need raft's state. They are also held while a snapshot is being installed, because later requests
// depend on its outcome.
func (in *inbox) dispatchLoop() {
	var q rpcQueue
	var installed chan struct{} // closed when the current snapshot request finishes; nil if there is none
	for {
		var out chan raft.RPC
		var head raft.RPC
		if len(q) > 0 && installed == nil && in.raftView() != nil {
			if head = q[0]; isSnapshot(head) {
				q = q[1:]
				installed = make(chan struct{})
				in.wg.Go(func() {
					defer close(installed)
					in.installSnapshot(head)
				})
				continue
			}
			out, head.Command = in.consumer, in.rewriteRequest(head.Command)
		}
		select {
		case rpc := <-in.received:
			in.observeClusterTime(rpc.Command)
			if req, ok := rpc.Command.(*raft.RequestPreVoteRequest); ok && req.Term == 0 { // from IsReplaying
				rpc.Respond(&raft.RequestPreVoteResponse{Granted: in.cfg.Replaying != nil && in.cfg.Replaying()}, nil)
			} else if !in.respondWhileBusy(rpc) {
				q.add(in.respondAfterSync(rpc))
			}
		case out <- head:
			q[0] = raft.RPC{}
			q = q[1:]
		case <-in.bound:
		case <-installed:
			installed = nil
		case <-in.storeBusy:
			q.removeFunc(in.respondWhileBusy)
		case <-in.ctx.Done():
			q.removeFunc(func(rpc raft.RPC) bool {
				rpc.Respond(nil, raft.ErrTransportShutdown)
				return true
			})
			return
		}
	}
}

// observeClusterTime reports the Raft leader's cluster time, which is carried by AppendEntries. A snapshot carries no
// time, but it can also reveal a new term.
func (in *inbox) observeClusterTime(command any) {
	if in.cfg.OnClusterTime == nil {
		return
	}
	switch req := command.(type) {
	case *raft.AppendEntriesRequest:
		now, _ := binary.Varint(req.Leader) //nolint:staticcheck // SA1019: appendOnce sets it
		in.cfg.OnClusterTime(req.Term, now)
	case *raft.InstallSnapshotRequest:
		in.cfg.OnClusterTime(req.Term, 0)
	}
}

// respondAfterSync returns rpc with its response delayed until the entries are durable on this node. Only a former
// Raft leader can have entries that are not: those that it wrote itself and whose sync has not finished (see
// canSyncAsync in package replica). Raft would acknowledge them immediately.
func (in *inbox) respondAfterSync(rpc raft.RPC) raft.RPC {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || len(req.Entries) == 0 {
		return rpc
	}
	last := req.Entries[len(req.Entries)-1].Index
	if last <= in.cfg.Store.Durable() {
		return rpc
	}
	raftResp, respCh := make(chan raft.RPCResponse, 1), rpc.RespChan
	rpc.RespChan = raftResp
	in.wg.Go(func() {
		select {
		case r := <-raftResp:
			if err := in.cfg.Store.AwaitDurable(last); err != nil {
				r = raft.RPCResponse{Error: err}
			}
			respCh <- r
		case <-in.ctx.Done():
			respCh <- raft.RPCResponse{Error: raft.ErrTransportShutdown}
		}
	})
	return rpc
}

// rewriteRequest returns the command as Raft's main thread should see it. Raft may process the command much later,
// after writing other entries, and the result must still be correct then.
func (in *inbox) rewriteRequest(command any) any {
	view := in.raftView()
	switch req := command.(type) {
	case *raft.AppendEntriesRequest:
		return skipCommitted(req, knownCommitIndex(view))
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest:
		return rewriteVoteRequest(command, view, in.leaderDown())
	}
	return command
}

// rpcQueue holds the requests that are waiting for Raft's main thread, oldest first.
type rpcQueue []raft.RPC

// add appends a request. A leader has at most one heartbeat and one other AppendEntries in flight per peer, so if an
// older request of the same kind is still queued, its sender has given up on it and add fails it with an error. This
// frees its connection and keeps requests from accumulating while the disk hangs. Only SendCommit can displace a
// request that is still wanted, and the leader retries that request.
func (q *rpcQueue) add(rpc raft.RPC) {
	if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		q.removeFunc(func(old raft.RPC) bool {
			o, ok := old.Command.(*raft.AppendEntriesRequest)
			same := ok && o.Term == req.Term && string(o.ID) == string(req.ID) && isHeartbeat(o) == isHeartbeat(req)
			if same {
				old.Respond(nil, errSuperseded)
			}
			return same
		})
	}
	// Always accept a snapshot request: its data follows on the connection and must be read.
	if !isSnapshot(rpc) && len(*q) >= MaxQueuedRPCs {
		rpc.Respond(nil, errQueueFull)
		return
	}
	*q = append(*q, rpc)
}

// removeFunc removes the requests for which done returns true.
func (q *rpcQueue) removeFunc(done func(raft.RPC) bool) {
	kept := make(rpcQueue, 0, len(*q))
	for _, rpc := range *q {
		if !done(rpc) {
			kept = append(kept, rpc)
		}
	}
	*q = kept
}

func isSnapshot(rpc raft.RPC) bool {
	_, ok := rpc.Command.(*raft.InstallSnapshotRequest)
	return ok
}

// rewriteVoteRequest returns a vote request that raft decides on term and log alone.
//
// hashicorp/raft rejects a candidate that is not a voter in the receiver's latest configuration. But a voter that was
// disconnected may not have the latest configuration, and would reject a non-voter that has since been promoted even
// though the candidate's log is longer. Two of three voters could then never elect a leader. In the Raft paper
// (section 6), a server votes regardless of its own configuration. A removed voter does no harm: it is missing
// entries that a quorum has, and pre-vote keeps it from raising the term.
//
// Raft also rejects every candidate while it has a leader. If leaderDown is set, that leader is disregarded.
func rewriteVoteRequest(command any, view RaftView, leaderDown bool) any {
	switch req := command.(type) {
	case *raft.RequestVoteRequest:
		rewritten := *req
		rewritten.ID = nil // without an ID, raft does not look up the candidate
		rewritten.LeadershipTransfer = req.LeadershipTransfer || leaderDown
		return &rewritten
	case *raft.RequestPreVoteRequest:
		voters := view.Voters()
		if len(voters) == 0 {
			return command
		}
		rewritten := *req
		rewritten.ID = []byte(voters[0]) // raft always looks up this ID; the address identifies the candidate
		if leaderDown {
			rewritten.Addr = []byte(view.Leader()) // raft never rejects the leader and does not store a pre-vote
		}
		return &rewritten
	}
	return command
}

// respondWhileBusy responds to a heartbeat on behalf of Raft's main thread while that thread is in StoreLogs, and
// reports whether it did. Without it, a leader would lose contact with a follower that has a slow disk.
//
// The response confirms leadership just as well as one from the main thread. Only the main thread changes term and
// state, and this node grants no vote while the main thread is busy. If the same StoreLogs call is running before and
// after respondWhileBusy reads term and state, they cannot have changed in between. The response does not acknowledge
// any entry.
//
// After StoreStallTimeout the disk is considered hung and respondWhileBusy stops responding. Otherwise two hung
// followers could keep a leader in office that can never commit.
func (in *inbox) respondWhileBusy(rpc raft.RPC) bool {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	view := in.raftView()
	if !ok || view == nil || in.cfg.Store == nil || !isHeartbeat(req) {
		return false
	}
	writeID, since, busy := in.cfg.Store.Busy()
	if !busy || time.Since(since) > StoreStallTimeout {
		return false
	}
	if view.State() != raft.Follower || view.CurrentTerm() != req.Term {
		return false
	}
	if currentID, _, stillBusy := in.cfg.Store.Busy(); !stillBusy || currentID != writeID {
		return false
	}
	rpc.Respond(&raft.AppendEntriesResponse{
		RPCHeader: raft.RPCHeader{ProtocolVersion: req.ProtocolVersion, ID: []byte(in.cfg.ID), Addr: []byte(in.cfg.ID)},
		Term:      req.Term,
		Success:   true,
	}, nil)
	return true
}
