package rafttransport

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// MaxQueuedRPCs is the maximum number of requests from peers that may wait for Raft's main thread.
const MaxQueuedRPCs = 256

var (
	errRPCQueueFull      = errors.New("too many pending raft requests: the node is overloaded or its disk is stalled")
	errRequestSuperseded = errors.New("superseded by a later request from the same leader")
)

// rpcInbox is the receiving half of a Transport. It passes requests from peers to Raft and applies the necessary
// workarounds. See rpcSender for the other half.
type rpcInbox struct {
	ctx                   context.Context
	cfg                   Config
	receivedRPCs          chan raft.RPC   // from submit
	raftConsumer          chan raft.RPC   // to Raft's main thread
	raftView              func() RaftView // returns nil before Transport.BindRaft
	isLeaderDown          func() bool
	raftBound             chan struct{} // signaled by Transport.BindRaft
	logWriteStarted       chan struct{} // signaled when a StoreLogs call starts
	appendReceived        chan struct{} // signaled when an AppendEntries request arrives
	snapshotBytesReceived atomic.Int64  // bytes received of the snapshot being installed
	latestLeader          atomic.Pointer[termLeader]
	wg                    sync.WaitGroup
}

// start receives requests in the background until ctx is canceled.
func (in *rpcInbox) start() {
	in.cfg.Store.OnStoreLogsStart(func() {
		select {
		case in.logWriteStarted <- struct{}{}:
		default:
		}
	})
	in.wg.Go(in.dispatchLoop)
}

// submit passes a peer's request to dispatchLoop and waits for the response. data is nil unless it is a snapshot request.
func (in *rpcInbox) submit(command any, data io.Reader) (any, error) {
	resp := in.callVia(in.receivedRPCs, raft.RPC{Command: command, Reader: data})
	return resp.Response, resp.Error
}

// dispatchLoop queues the requests from peers and passes them to Raft's main thread in order. It passes none before
// Transport.BindRaft has been called, because the workarounds need to read raft's state. It also pauses while a
// snapshot is being installed, because the handling of later requests depends on the outcome.
func (in *rpcInbox) dispatchLoop() {
	var q rpcQueue
	var installed chan struct{} // closed when the current snapshot request finishes; nil if there is none
	for {
		var out chan raft.RPC
		var head raft.RPC
		if len(q) > 0 && installed == nil && in.raftView() != nil {
			if head = q[0]; isSnapshotRequest(head) {
				q = q[1:]
				installed = make(chan struct{})
				in.wg.Go(func() {
					defer close(installed)
					in.installSnapshot(head)
				})
				continue
			}
			out = in.raftConsumer
			head.Command = in.rewriteRequest(head.Command)
		}
		select {
		case rpc := <-in.receivedRPCs:
			in.observeLeader(rpc.Command)
			if !in.ackHeartbeatDuringLogWrite(rpc) && !in.denyPreVoteDuringElection(rpc) {
				q.add(in.delayResponseUntilDurable(rpc))
			}
		case out <- head:
			q[0] = raft.RPC{}
			q = q[1:]
		case <-in.raftBound:
		case <-installed:
			installed = nil
		case <-in.logWriteStarted:
			q.removeFunc(in.ackHeartbeatDuringLogWrite)
		case <-in.ctx.Done():
			q.removeFunc(func(rpc raft.RPC) bool {
				rpc.Respond(nil, raft.ErrTransportShutdown)
				return true
			})
			return
		}
	}
}

type termLeader struct {
	id   raft.ServerID
	term uint64
}

// observeLeader records the sender of an AppendEntries request, and signals appendReceived. It ignores other requests.
func (in *rpcInbox) observeLeader(command any) {
	req, ok := command.(*raft.AppendEntriesRequest)
	if !ok {
		return
	}
	if last := in.latestLeader.Load(); last == nil || req.Term > last.term {
		in.latestLeader.Store(&termLeader{raft.ServerID(req.ID), req.Term})
		if in.cfg.OnNewLeader != nil {
			in.cfg.OnNewLeader()
		}
	}
	select {
	case in.appendReceived <- struct{}{}:
	default:
	}
}

// livenessResponse returns the response to rpcSender.probePeer. If this node declines to campaign, another
// voter with an equal log should start an early election instead.
//
// A node that is still replaying its log declines because it would be slow to serve. A candidate declines because raft
// ignores Transport.StartElection in that state, and repeats a failed pre-vote only after the election timeout. It also
// reports its term, which shows whether it is stuck in the pre-vote or has already started an election.
func (in *rpcInbox) livenessResponse() probeResponse {
	if v := in.raftView(); v != nil && v.State() == raft.Candidate {
		return probeResponse{DeclinesCampaign: true, CandidateTerm: v.CurrentTerm()}
	}
	return probeResponse{DeclinesCampaign: in.cfg.IsReplayingLog != nil && in.cfg.IsReplayingLog()}
}

// delayResponseUntilDurable wraps an AppendEntries RPC so that its response is delayed until its entries are durable on
// this node.
//
// This matters only on a former Raft leader. A leader may sync its own entries in the background (see canDeferSync
// in package replica). If the new leader sends the same entries, raft finds them in the log and would acknowledge
// them immediately, even if the sync has not finished.
func (in *rpcInbox) delayResponseUntilDurable(rpc raft.RPC) raft.RPC {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || len(req.Entries) == 0 {
		return rpc
	}
	last := req.Entries[len(req.Entries)-1].Index
	if last <= in.cfg.Store.DurableIndex() {
		return rpc
	}
	raftResp := make(chan raft.RPCResponse, 1)
	respCh := rpc.RespChan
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

// rewriteRequest applies the workarounds for AppendEntries and vote requests, and returns the request to pass to Raft's
// main thread. That thread may append other log entries before it handles the request, so the rewritten request must
// remain correct if the log changes.
func (in *rpcInbox) rewriteRequest(command any) any {
	switch req := command.(type) {
	case *raft.AppendEntriesRequest:
		return dropCommittedEntries(in.checkLogConflict(req), knownCommitIndex(in.raftView()))
	case *raft.RequestVoteRequest:
		return rewriteVoteRequest(req, in.isLeaderDown())
	}
	return command
}

// rpcQueue holds the requests that are waiting for Raft's main thread, oldest first.
type rpcQueue []raft.RPC

// add appends a request to the queue, or fails it with errRPCQueueFull if the queue is full.
//
// An AppendEntries request supersedes a queued one from the same leader and term if both are heartbeats or neither
// is. A leader has at most one of each in flight per peer, so it must have given up on the older request. add fails
// that request with errRequestSuperseded, which frees its connection and keeps requests from accumulating while the
// disk hangs.
//
// The exception is rpcSender.SendCommitIndex, which runs concurrently with replication. It can supersede a request that
// the leader is still waiting for, in which case the leader retries that request.
func (q *rpcQueue) add(rpc raft.RPC) {
	if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		q.removeFunc(func(old raft.RPC) bool {
			o, ok := old.Command.(*raft.AppendEntriesRequest)
			same := ok && o.Term == req.Term && string(o.ID) == string(req.ID) && isHeartbeat(o) == isHeartbeat(req)
			if same {
				old.Respond(nil, errRequestSuperseded)
			}
			return same
		})
	}
	// Always accept a snapshot request: its data follows on the connection and must be read.
	if !isSnapshotRequest(rpc) && len(*q) >= MaxQueuedRPCs {
		rpc.Respond(nil, errRPCQueueFull)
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

func isSnapshotRequest(rpc raft.RPC) bool {
	_, ok := rpc.Command.(*raft.InstallSnapshotRequest)
	return ok
}

// rewriteVoteRequest returns a copy of a vote request, changed so that raft grants or denies the vote
// by comparing only terms and logs. It bypasses two additional checks in hashicorp/raft.
//
// First, raft rejects a candidate that is not a voter in the receiver's latest configuration. That configuration
// can be out of date. Suppose that a non-voter is promoted while the receiver is disconnected, and the leader then
// fails. The receiver would reject the promoted node, and could not win itself because its log is shorter. Two of
// three voters would be running, yet they could never elect a leader. The rewritten request therefore hides the
// candidate's ID. This follows section 6 of the Raft paper, in which a server votes regardless of its own
// configuration. A voter that was removed cannot take advantage of this: it lacks entries that a quorum has, so it
// loses the pre-vote and does not raise the term.
//
// Second, raft rejects every candidate while it believes that it has a leader. If leaderDown is true, that leader is
// known to be down, and the request is changed so that raft skips this check too.
func rewriteVoteRequest(req *raft.RequestVoteRequest, leaderDown bool) *raft.RequestVoteRequest {
	rewritten := *req
	rewritten.ID = nil // without an ID, raft does not look up the candidate
	rewritten.LeadershipTransfer = req.LeadershipTransfer || leaderDown
	return &rewritten
}

// reviewPreVote grants a pre-vote that raft has denied only because of the two checks that rewriteVoteRequest describes. A
// pre-vote changes no state, so safety does not depend on it. Raft is asked first, which shows that it is able to vote.
func (in *rpcInbox) reviewPreVote(req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) {
	v := in.raftView()
	if resp.Granted || v == nil || req.Term < v.CurrentTerm() || in.isElectionInProgress(v) {
		return
	}
	if leader := v.Leader(); leader != "" && leader != raft.ServerID(req.ID) && !in.isLeaderDown() {
		return
	}
	last := v.LastEntry()
	resp.Term = req.Term
	resp.Granted = req.LastLogTerm > last.Term || req.LastLogTerm == last.Term && req.LastLogIndex >= last.Index
}

// ackHeartbeatDuringLogWrite responds to a heartbeat on behalf of Raft's main thread while that thread is in StoreLogs,
// and reports whether it did. Without it, a leader would lose contact with a follower that has a slow disk.
//
// Responding here is safe because the main thread would give the same response. Only that thread changes the term
// and state or grants votes, and it does none of these during StoreLogs. ackHeartbeatDuringLogWrite verifies that the
// same StoreLogs call is running before and after it reads the term and state, so they cannot have changed in between.
// The response does not acknowledge any entry.
//
// After StoreStallTimeout the disk is considered hung and ackHeartbeatDuringLogWrite stops responding. Otherwise two
// hung followers could keep a leader in office that can never commit.
func (in *rpcInbox) ackHeartbeatDuringLogWrite(rpc raft.RPC) bool {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	view := in.raftView()
	if !ok || view == nil || in.cfg.Store == nil || !isHeartbeat(req) {
		return false
	}
	writeID, since, busy := in.cfg.Store.StoreLogsInProgress()
	if !busy || time.Since(since) > StoreStallTimeout {
		return false
	}
	if view.State() != raft.Follower || view.CurrentTerm() != req.Term {
		return false
	}
	if currentID, _, stillBusy := in.cfg.Store.StoreLogsInProgress(); !stillBusy || currentID != writeID {
		return false
	}
	rpc.Respond(&raft.AppendEntriesResponse{
		RPCHeader: raft.RPCHeader{
			ProtocolVersion: req.ProtocolVersion,
			ID:              []byte(in.cfg.ID),
			Addr:            []byte(in.cfg.ID),
		},
		Term:    req.Term,
		Success: true,
	}, nil)
	return true
}
