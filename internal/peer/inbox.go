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
	errQueueFull  = errors.New("too many requests wait for raft: the node is overloaded or its disk hangs")
	errSuperseded = errors.New("superseded by a later request of the same leader")
)

// inbox passes the requests of peers to Raft, with the guards that they need. sender is the other
// half of a Transport.
type inbox struct {
	ctx        context.Context
	cfg        TransportConfig
	received   <-chan raft.RPC // from the inner transport
	consumer   chan raft.RPC   // to Raft's main thread
	raftView   func() RaftView // returns nil before Transport.Bind
	leaderGone func() bool
	bound      chan struct{} // Transport.Bind was called
	storeBusy  chan struct{} // a StoreLogs has begun
	arrived    atomic.Int64  // bytes of the snapshot that is being installed
	work       sync.WaitGroup
}

// start begins to receive requests, until ctx ends.
func (in *inbox) start() {
	in.cfg.Store.OnBusy(func() {
		select {
		case in.storeBusy <- struct{}{}:
		default:
		}
	})
	in.work.Go(in.pump)
}

// pump passes requests to Raft's main thread, in order. Requests wait until Bind has been called,
// because the guards need to ask raft. They also wait while a snapshot is being installed, because
// later requests depend on its outcome.
func (in *inbox) pump() {
	var q queue
	var installed chan struct{} // closed when the current snapshot request is finished; nil: there is none
	for {
		var out chan raft.RPC
		var head raft.RPC
		if len(q) > 0 && installed == nil && in.raftView() != nil {
			if head = q[0]; isSnapshot(head) {
				q = q[1:]
				installed = make(chan struct{})
				in.work.Go(func() {
					defer close(installed)
					in.install(head)
				})
				continue
			}
			out, head.Command = in.consumer, in.adapt(head.Command)
		}
		select {
		case rpc := <-in.received:
			in.hear(rpc.Command)
			if req, ok := rpc.Command.(*raft.RequestPreVoteRequest); ok && req.Term == 0 { // from IsReplaying
				rpc.Respond(&raft.RequestPreVoteResponse{Granted: in.cfg.Replaying != nil && in.cfg.Replaying()}, nil)
			} else if !in.answerBusy(rpc) {
				q.add(in.afterSync(rpc))
			}
		case out <- head:
			q[0] = raft.RPC{}
			q = q[1:]
		case <-in.bound:
		case <-installed:
			installed = nil
		case <-in.storeBusy:
			q.sweep(in.answerBusy)
		case <-in.ctx.Done():
			q.sweep(func(rpc raft.RPC) bool {
				rpc.Respond(nil, raft.ErrTransportShutdown)
				return true
			})
			return
		}
	}
}

// hear reports the cluster time of a Raft leader, which an AppendEntries carries. A snapshot carries
// none, but it also shows that there is a new term.
func (in *inbox) hear(command any) {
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

// afterSync returns the request with an answer that waits until this node has the entries on disk.
// Only a former Raft leader can have some that are not: those that it has written itself, and whose
// sync had not ended (see syncsLater in package replica). raft would acknowledge them at once.
func (in *inbox) afterSync(rpc raft.RPC) raft.RPC {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || len(req.Entries) == 0 {
		return rpc
	}
	last := req.Entries[len(req.Entries)-1].Index
	if last <= in.cfg.Store.Durable() {
		return rpc
	}
	back, answer := make(chan raft.RPCResponse, 1), rpc.RespChan
	rpc.RespChan = back
	in.work.Go(func() {
		select {
		case r := <-back:
			if err := in.cfg.Store.AwaitDurable(last); err != nil {
				r = raft.RPCResponse{Error: err}
			}
			answer <- r
		case <-in.ctx.Done():
			answer <- raft.RPCResponse{Error: raft.ErrTransportShutdown}
		}
	})
	return rpc
}

// adapt returns the command as Raft's main thread should see it. Raft may process the command much
// later, after it has written other entries. The result must be correct then, too.
func (in *inbox) adapt(command any) any {
	view := in.raftView()
	switch req := command.(type) {
	case *raft.AppendEntriesRequest:
		return skipCommitted(req, committed(view))
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest:
		return fromVoter(command, view, in.leaderGone())
	}
	return command
}

// queue holds the requests that wait for Raft's main thread, oldest first.
type queue []raft.RPC

// add appends a request. A leader sends its peer one heartbeat and one other AppendEntries at a
// time. So the sender has given up an older request of the same kind that still waits, and add
// answers that with an error. This frees its connection, and requests do not accumulate while the
// disk hangs. Only SendCommit can replace a request that is still wanted, which the leader repeats.
func (q *queue) add(rpc raft.RPC) {
	if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		q.sweep(func(old raft.RPC) bool {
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

// sweep removes the requests for which done reports true.
func (q *queue) sweep(done func(raft.RPC) bool) {
	kept := make(queue, 0, len(*q))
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

// fromVoter returns a vote request that raft decides by term and log alone (guard 18).
//
// hashicorp/raft refuses a candidate that is no voter in its own latest configuration. But a voter
// that was disconnected may lack the latest configuration. It would refuse a spare that has become
// a voter since, although the spare's log is longer. Two of three voters could then never elect a
// leader. In the Raft paper (section 6) a server votes whatever its own configuration is. A removed
// voter does no harm: it lacks entries that a majority has, and pre-vote keeps it from raising the
// term.
//
// raft also refuses every candidate while it knows a leader. If leaderGone is set, that leader does
// not count.
func fromVoter(command any, view RaftView, leaderGone bool) any {
	switch req := command.(type) {
	case *raft.RequestVoteRequest:
		anybody := *req
		anybody.ID = nil // raft does not look the candidate up then
		anybody.LeadershipTransfer = req.LeadershipTransfer || leaderGone
		return &anybody
	case *raft.RequestPreVoteRequest:
		voters := view.Voters()
		if len(voters) == 0 {
			return command
		}
		anybody := *req
		anybody.ID = []byte(voters[0]) // raft always looks this ID up; the address identifies the candidate
		if leaderGone {
			anybody.Addr = []byte(view.Leader()) // raft never refuses the leader, and does not store a pre-vote
		}
		return &anybody
	}
	return command
}

// answerBusy answers a heartbeat in place of Raft's main thread while that is inside StoreLogs. It
// reports whether it answered. Without it, a leader would lose contact with a follower on a slow
// disk.
//
// The answer confirms a leader as well as an answer of the main thread. Only the main thread
// changes term and state, and this node grants no vote while the main thread is busy. If the same
// StoreLogs ran before and after answerBusy read term and state, they did not change in between.
// The answer acknowledges no entry.
//
// After StoreStallLimit the disk counts as hung, and answerBusy stops answering. Otherwise two hung
// followers could keep a leader that can never commit.
func (in *inbox) answerBusy(rpc raft.RPC) bool {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	view := in.raftView()
	if !ok || view == nil || in.cfg.Store == nil || !isHeartbeat(req) {
		return false
	}
	epoch, since, busy := in.cfg.Store.Busy()
	if !busy || time.Since(since) > StoreStallLimit {
		return false
	}
	if view.State() != raft.Follower || view.CurrentTerm() != req.Term {
		return false
	}
	if now, _, still := in.cfg.Store.Busy(); !still || now != epoch {
		return false
	}
	rpc.Respond(&raft.AppendEntriesResponse{
		RPCHeader: raft.RPCHeader{ProtocolVersion: req.ProtocolVersion, ID: []byte(in.cfg.ID), Addr: []byte(in.cfg.ID)},
		Term:      req.Term,
		Success:   true,
	}, nil)
	return true
}
