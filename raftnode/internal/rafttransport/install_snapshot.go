package rafttransport

import (
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// This file works around a bug at the boundary between a snapshot and the log that follows it.
//
// A hashicorp/raft follower (1.7.3 and 1.8.0) compares only one entry with its own log: the one before the first
// entry of a request. After it has installed a snapshot S, its log starts after S. If the response to the first
// entries after S is lost, the leader resends them. The follower does not find S in its log, rejects the request, and
// receives S again. Installing S a second time removes the entries after S from the disk, but raft still counts them
// in memory, so it acknowledges and votes with entries that it does not have.
//
// Two rules from the Raft paper prevent this. They are applied here before raft sees a request:
//   - An entry that is committed on this node is in the log of every later leader (Leader Completeness, section
//     5.4.3), so it does not need to be compared. etcd's raft does the same.
//   - A snapshot whose last entry is in the log changes nothing (Figure 13, step 6).

// knownCommitIndex returns the highest index that this node knows to be committed. It also considers the applied
// index, because installing a snapshot raises that index before raft learns the new commit index.
func knownCommitIndex(v RaftView) uint64 { return max(v.CommitIndex(), v.AppliedIndex()) }

// dropCommittedEntries returns req without the entries up to index, which is this node's commit index. If the entry
// that precedes the request is committed, the returned request also makes raft skip the consistency check for that
// entry. The original request is not modified.
func dropCommittedEntries(req *raft.AppendEntriesRequest, index uint64) *raft.AppendEntriesRequest {
	if req.PrevLogEntry > index || req.PrevLogEntry == 0 && len(req.Entries) == 0 {
		return req
	}
	trimmed := *req
	trimmed.PrevLogEntry, trimmed.PrevLogTerm = 0, 0 // makes raft skip the comparison
	for len(trimmed.Entries) > 0 && trimmed.Entries[0].Index <= index {
		trimmed.Entries = trimmed.Entries[1:]
	}
	return &trimmed
}

// installSnapshot passes an InstallSnapshot request to raft and responds to it. There are two special cases.
//
// If the log already contains the snapshot's last entry, the snapshot is not installed. Its data must still be read
// before the response is sent. That happens in the background, so that it does not delay heartbeats.
//
// If the log has a conflicting entry at the snapshot's last index, the installation removes log entries from the
// disk. Raft still remembers the last of them in memory and would compare it with the logs of candidates.
// installSnapshot then calls Config.OnRaftRestartNeeded to have raft restarted.
func (in *rpcInbox) installSnapshot(rpc raft.RPC) {
	req := rpc.Command.(*raft.InstallSnapshotRequest)
	view := in.raftView()
	logReachesSnapshot := view.LastIndex() >= req.LastLogIndex
	if logReachesSnapshot {
		if resp, has := in.logContainsSnapshot(req); has {
			in.wg.Go(func() {
				// The sender writes the whole snapshot before it reads the response.
				_, err := io.Copy(io.Discard, rpc.Reader)
				rpc.Respond(resp, err)
			})
			return
		}
	}
	defer in.snapshotBytesReceived.Store(0)
	response := in.callRaft(raft.RPC{
		Command: req,
		Reader:  io.TeeReader(rpc.Reader, byteCounter{&in.snapshotBytesReceived}),
	})
	got, ok := response.Response.(*raft.InstallSnapshotResponse)
	if ok && got.Success && (logReachesSnapshot || view.LastIndex() > req.LastLogIndex) && in.cfg.OnRaftRestartNeeded != nil {
		in.cfg.OnRaftRestartNeeded("its last index refers to entries that the installed snapshot removed")
	}
	rpc.Respond(response.Response, response.Error)
}

// SnapshotBytesReceived returns the number of bytes received of the snapshot being installed, or 0 if there is none.
// Raft does not respond to heartbeats during an installation.
func (t *Transport) SnapshotBytesReceived() int64 { return t.inbox.snapshotBytesReceived.Load() }

// byteCounter counts the bytes that are written to it.
type byteCounter struct{ *atomic.Int64 }

func (c byteCounter) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}

// logContainsSnapshot reports whether this node's log contains the last entry of the snapshot in req. If so, it
// also returns the response to send to the leader.
//
// It finds out by passing raft an empty AppendEntries request that names this entry as the previous one. As a side
// effect, raft checks the leader's term and counts the request as contact with the leader.
func (in *rpcInbox) logContainsSnapshot(req *raft.InstallSnapshotRequest) (*raft.InstallSnapshotResponse, bool) {
	probe := &raft.AppendEntriesRequest{
		RPCHeader:    req.RPCHeader,
		Term:         req.Term,
		PrevLogEntry: req.LastLogIndex,
		PrevLogTerm:  req.LastLogTerm,
	}
	resp, ok := in.callRaft(raft.RPC{Command: in.rewriteRequest(probe)}).Response.(*raft.AppendEntriesResponse)
	if !ok || !resp.Success {
		return nil, false
	}
	return &raft.InstallSnapshotResponse{RPCHeader: resp.RPCHeader, Term: resp.Term, Success: true}, true
}

// callRaft passes a request to Raft's main thread and waits for the response.
func (in *rpcInbox) callRaft(rpc raft.RPC) raft.RPCResponse { return in.callVia(in.raftConsumer, rpc) }

// callVia sends a request to consumer, and waits until it has a response or the transport is closed.
func (in *rpcInbox) callVia(consumer chan<- raft.RPC, rpc raft.RPC) raft.RPCResponse {
	respCh := make(chan raft.RPCResponse, 1)
	rpc.RespChan = respCh
	select {
	case consumer <- rpc:
	case <-in.ctx.Done():
		return raft.RPCResponse{Error: raft.ErrTransportShutdown}
	}
	select {
	case response := <-respCh:
		return response
	case <-in.ctx.Done():
		return raft.RPCResponse{Error: raft.ErrTransportShutdown}
	}
}
