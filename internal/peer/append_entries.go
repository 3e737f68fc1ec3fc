package peer

import (
	"encoding/binary"
	"time"

	"github.com/hashicorp/raft"
)

// AppendEntries implements raft.Transport and adds the following safeguards.
//
// Request size. Raft limits a request only by its number of entries, which can add up to 16 MiB, more than a slow
// link can carry before the timeout. The entries are therefore sent in consecutive chunks of up to MaxAppendBytes.
//
// Commit index. A hashicorp/raft follower commits up to min(leader's commit index, its own last index) rather than up
// to the last entry in the request, so a follower with a stale tail that the leader has not yet overwritten would
// apply the wrong entries. To prevent this, the commit index in a request never exceeds the entries that the request
// carries or builds on. It also never exceeds what is durable on this node; see canSyncAsync in package replica.
//
// Replaced log. Raft reads the entries of a request while its main thread may be replacing the log with that of a new
// leader. A request could then mix old and new entries, and the peer would keep both. The log cannot have been
// replaced if this node is still the leader in the request's term, so the request is sent only in that case.
//
// Sequence numbers. Each request is numbered just before it is sent, and the number is passed to SuccessFunc. Only
// the response to a request that was sent after a read started can confirm that read.
//
// Retries. After failures, raft backs off for up to 10 s. Replication requests are therefore retried here, without
// logging, until the request succeeds, this node is no longer the leader in the request's term, or the peer is
// removed. Heartbeats are not retried here: raft retries them within half an election timeout, and retries would
// delay its tracking of the last contact.
//
// Stalled leader. Nothing is sent while this node's own log write hangs or its entries do not reach a quorum (see
// commitMonitor). Even an empty request counts as contact, and would keep a leader in office that cannot commit
// anything.
func (s *sender) AppendEntries(id raft.ServerID, _ raft.ServerAddress, args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) error {
	for rest := args; ; {
		if !isHeartbeat(args) && !s.isLeaderInTerm(args.Term) {
			return raft.ErrNotLeader
		}
		chunk := firstChunk(rest)
		if err := s.appendChunk(id, chunk, resp); err != nil || !resp.Success || len(chunk.Entries) == len(rest.Entries) {
			return err
		}
		rest = remainingAfter(chunk, rest)
	}
}

// appendChunk sends one request. Unless it is a heartbeat, the request is retried on failure.
func (s *sender) appendChunk(id raft.ServerID, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	req := clampCommit(args, s.cfg.Store.Durable())
	if len(args.Entries) > 0 {
		s.commitMonitor.recordSend(id, args.Entries)
	}
	for failures := 1; ; failures++ {
		err := s.checkStalled()
		if err == nil {
			err = s.appendOnce(id, address(id), req, resp)
		}
		if err == nil && isHeartbeat(args) && s.commitMonitor.recordHeartbeat(id, s.raftView()) {
			s.cfg.Log.Error(ErrCommitStalled.Error())
		}
		if err == nil || isHeartbeat(args) || !s.waitToRetry(id, args.Term, failures) {
			return err
		}
	}
}

// firstChunk returns req with as many of its entries as fit in MaxAppendBytes, but at least one.
func firstChunk(req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	size := 0
	for i, e := range req.Entries {
		if size += len(e.Data); size > MaxAppendBytes && i > 0 {
			chunk := *req
			chunk.Entries = req.Entries[:i]
			return &chunk
		}
	}
	return req
}

// remainingAfter returns req with only the entries that follow those in chunk.
func remainingAfter(chunk, req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	n := len(chunk.Entries)
	rest := *req
	rest.PrevLogEntry, rest.PrevLogTerm, rest.Entries = req.Entries[n-1].Index, req.Entries[n-1].Term, req.Entries[n:]
	return &rest
}

// appendOnce numbers and sends one request, and reports a success to the SuccessFunc.
func (s *sender) appendOnce(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) error {
	if s.cfg.ClusterTime != nil {
		//nolint:staticcheck // SA1019: raft itself does not use this field any more, because the header names the leader
		req.Leader = binary.AppendVarint(nil, s.cfg.ClusterTime(req.Term))
	}
	number, at := s.lastSent.Add(1), s.cfg.BootTime()
	// Raft reuses resp, so decode into a new value to avoid keeping fields of an earlier response.
	var got raft.AppendEntriesResponse
	if err := s.call(to, func() error { return s.inner.AppendEntries(id, to, req, &got) }); err != nil {
		return err
	}
	*resp = got
	if got.Success && len(req.Entries) > 0 {
		s.recordAck(id, req.Entries[len(req.Entries)-1].Index)
	}
	if f := s.onSuccess.Load(); f != nil && got.Success && got.Term == req.Term {
		(*f)(id, got.Term, number, at)
	}
	return nil
}

// SendCommit notifies a peer that the entry at index is committed and waits for the response. The entry must be from
// the given term, in which this node is the leader. SendCommit does nothing if the peer has not acknowledged the
// entry or if an earlier call for the same peer is still in flight.
func (s *sender) SendCommit(id raft.ServerID, term, index uint64) {
	if last, ok := s.peerProgress.Load(id); !ok || last.(followerProgress).lastIndex < index {
		return // raft would log a rejection
	}
	if _, inFlight := s.commitsInFlight.LoadOrStore(id, nil); inFlight {
		return
	}
	defer s.commitsInFlight.Delete(id)
	if s.checkStalled() != nil || !s.isLeaderOf(id, term) {
		return
	}
	_ = s.appendOnce(id, dedicatedAddress(id, "commit"), &raft.AppendEntriesRequest{RPCHeader: s.Header(), Term: term,
		PrevLogEntry: index, PrevLogTerm: term, LeaderCommitIndex: index}, new(raft.AppendEntriesResponse))
}

// clampCommit returns the request with its commit index limited to its last entry and to the durable index. It
// returns a copy because raft still uses the original.
func clampCommit(args *raft.AppendEntriesRequest, durable uint64) *raft.AppendEntriesRequest {
	req := *args
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)), durable)
	return &req
}

// isHeartbeat reports whether a request is one of raft's heartbeats, which have neither entries nor
// a commit index. Raft's own transport uses the same test.
func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.Term != 0 && r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}

// waitToRetry backs off after a failure and reports whether the leader of this term should retry. The backoff grows
// with each failure because a peer may be down for days. Raft closes its transport only after its goroutines have
// exited, so retries must also stop when raft's state is Shutdown.
func (s *sender) waitToRetry(id raft.ServerID, term uint64, failures int) bool {
	if !s.isLeaderOf(id, term) {
		return false
	}
	timer := time.NewTimer(min(RetryBackoff<<min(failures-1, 4), MaxRetryBackoff))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-s.ctx.Done():
		return false
	}
	return s.isLeaderOf(id, term)
}

// isLeaderOf reports whether this node is the leader in term and the peer is in the configuration.
func (s *sender) isLeaderOf(id raft.ServerID, term uint64) bool {
	return s.isLeaderInTerm(term) && s.raftView().IsMember(id)
}

// isLeaderInTerm reports whether this node is the leader in term.
func (s *sender) isLeaderInTerm(term uint64) bool {
	v := s.raftView()
	return v != nil && s.ctx.Err() == nil && v.State() == raft.Leader && v.CurrentTerm() == term
}

// checkStalled returns an error while this node must not act as leader, either because a log write or sync hangs or
// because its entries do not reach a quorum.
func (s *sender) checkStalled() error {
	if since, writing := s.cfg.Store.Writing(); writing && time.Since(since) > StoreStallTimeout {
		return ErrStoreStalled
	}
	return s.commitMonitor.checkStalled()
}
