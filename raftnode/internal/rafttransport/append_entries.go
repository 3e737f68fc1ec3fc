package rafttransport

import (
	"time"

	"github.com/hashicorp/raft"
)

const (
	// MaxAppendBytes is the maximum total size of the entries in one AppendEntries request. An entry that exceeds
	// the limit by itself is sent alone.
	MaxAppendBytes = 256 << 10

	// StoreStallTimeout is how long a write to the Raft log may take before the disk is considered hung. A follower
	// with a hung disk stops responding to heartbeats. A leader with a hung disk stops sending AppendEntries, so
	// that another node can win an election.
	StoreStallTimeout = 5 * time.Second

	// RetryBackoff is the initial delay between attempts to send log entries or a snapshot. It doubles after each
	// failure, up to MaxRetryBackoff.
	RetryBackoff = 25 * time.Millisecond

	// MaxRetryBackoff is the longest delay between attempts to send log entries or a snapshot. It is short so that
	// a member receives the log soon after it restarts. A member that stays down costs the leader four dials a
	// second.
	MaxRetryBackoff = 250 * time.Millisecond
)

// AppendEntries implements raft.Transport and adds the following safeguards.
//
// Request size. Raft limits a request only by its number of entries, which can add up to 16 MiB, more than a slow
// link can carry before the timeout. The entries are therefore sent in consecutive chunks of up to MaxAppendBytes.
//
// Commit index. A hashicorp/raft follower commits up to min(leader's commit index, its own last index) rather than
// up to the last entry in the request. If its log ends with stale entries that the leader has not yet overwritten,
// it would apply them. To prevent this, the commit index in a request never exceeds the request's last entry, or
// its PrevLogEntry if it has no entries. The commit index also never exceeds what is durable on this node; see
// canDeferSync in package replica.
//
// Replaced log. Raft reads the entries of a request while its main thread may be replacing the log with that of a new
// leader. A request could then mix old and new entries, and the peer would keep both. The log cannot have been
// replaced if this node is still the leader in the request's term, so the request is sent only in that case.
//
// Sequence numbers. Each request is numbered just before it is sent, and the number is passed to AppendSuccessFunc. A
// linearizable read must confirm leadership with requests that were sent after the read started, and it recognizes
// those requests by their numbers.
//
// Retries. After failures, raft backs off for up to 10 s. Replication requests are therefore retried here, without
// logging, until the request succeeds, this node is no longer the leader in the request's term, or the peer is
// removed. Heartbeats are not retried here: raft retries them within half an election timeout, and retries would
// delay its tracking of the last contact.
//
// Stalled leader. Nothing is sent while this node's own log write hangs or its entries do not reach a quorum (see
// commitStallMonitor). Even an empty request counts as contact, and would keep a leader in office that cannot commit
// anything.
func (s *rpcSender) AppendEntries(id raft.ServerID, _ raft.ServerAddress, args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) error {
	if isHeartbeat(args) {
		s.lastHeartbeat.Store(&sentHeartbeat{args.Term, time.Now()})
	}
	for rest := args; ; {
		if !isHeartbeat(args) && !s.isLeaderInTerm(args.Term) {
			return raft.ErrNotLeader
		}
		chunk := firstEntryChunk(rest)
		if err := s.sendChunkWithRetry(id, chunk, resp); err != nil || !resp.Success || len(chunk.Entries) == len(rest.Entries) {
			return err
		}
		rest = entriesAfterChunk(chunk, rest)
	}
}

// sendChunkWithRetry sends one request. Unless it is a heartbeat, the request is retried on failure.
func (s *rpcSender) sendChunkWithRetry(
	id raft.ServerID, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	req := clampCommitIndex(args, s.cfg.Store.DurableIndex())
	if len(args.Entries) > 0 {
		s.commitMonitor.recordEntriesSent(id, args.Entries)
	}
	for failures := 1; ; failures++ {
		err := s.leaderStallError()
		if err == nil {
			err = s.sendAppendEntries(id, mainLane, req, resp)
		}
		if err == nil && isHeartbeat(args) && s.commitMonitor.recordHeartbeatResponse(id, s.raftView()) {
			s.cfg.Log.Error(ErrCommitStalled.Error())
		}
		if err == nil || isHeartbeat(args) || !s.waitToRetry(id, args.Term, failures) {
			return err
		}
	}
}

// firstEntryChunk returns req with as many of its entries as fit in MaxAppendBytes, but at least one.
func firstEntryChunk(req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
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

// entriesAfterChunk returns req with only the entries that follow those in chunk.
func entriesAfterChunk(chunk, req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	n := len(chunk.Entries)
	rest := *req
	rest.PrevLogEntry = req.Entries[n-1].Index
	rest.PrevLogTerm = req.Entries[n-1].Term
	rest.Entries = req.Entries[n:]
	return &rest
}

// sendAppendEntries assigns the next sequence number to an AppendEntries request and sends it. If the peer accepts the
// request, sendAppendEntries calls the registered AppendSuccessFunc.
func (s *rpcSender) sendAppendEntries(id raft.ServerID, l lane, req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) error {
	message := request{Append: req}
	if s.cfg.ClusterTime != nil {
		message.ClusterTime = s.cfg.ClusterTime(req.Term)
	}
	number := s.lastAppendSeq.Add(1)
	at := s.cfg.TimeSinceBoot()
	// Raft reuses resp, so decode into a new value to avoid keeping fields of an earlier response.
	var got raft.AppendEntriesResponse
	if err := s.call(id, l, &message, nil, &got); err != nil {
		return err
	}
	*resp = got
	if got.Success && len(req.Entries) > 0 {
		s.recordAck(id, req.Entries[len(req.Entries)-1].Index)
	}
	if f := s.onAppendSuccess.Load(); f != nil && got.Success && got.Term == req.Term {
		(*f)(id, got.Term, number, at)
	}
	return nil
}

// SendCommitIndex tells a follower that the entry at index is committed, by sending it an empty AppendEntries request
// and waiting for the response. This node must be the leader in term, and the entry must be from that term.
//
// If the follower has not yet acknowledged the entry, SendCommitIndex returns, and the request is sent once it has. It does
// nothing if an earlier SendCommitIndex to the same follower is still in flight.
func (s *rpcSender) SendCommitIndex(id raft.ServerID, term, index uint64) {
	entry := EntryID{Index: index, Term: term}
	s.deferredCommits.Store(id, entry) // before the check, so that no acknowledgment is missed
	if last, ok := s.peerProgress.Load(id); !ok || last.(followerProgress).lastIndex < index {
		return // the follower may not have the entry, and would log its rejection of the request
	}
	s.deferredCommits.CompareAndDelete(id, entry)
	if _, inFlight := s.commitIndexSendsInFlight.LoadOrStore(id, nil); inFlight {
		return
	}
	defer s.commitIndexSendsInFlight.Delete(id)
	if s.leaderStallError() != nil || !s.isLeaderAndPeerIsMember(id, term) {
		return
	}
	_ = s.sendAppendEntries(id, commitLane, &raft.AppendEntriesRequest{
		RPCHeader:         s.RPCHeader(),
		Term:              term,
		PrevLogEntry:      index,
		PrevLogTerm:       term,
		LeaderCommitIndex: index,
	}, new(raft.AppendEntriesResponse))
}

// clampCommitIndex returns a copy of the request with its commit index capped at the request's last entry. The index is
// also capped at the durable argument, which is the last index synced to this node's disk. The copy is needed because
// raft still uses the original.
func clampCommitIndex(args *raft.AppendEntriesRequest, durable uint64) *raft.AppendEntriesRequest {
	req := *args
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)), durable)
	return &req
}

// isHeartbeat reports whether a request is one of raft's heartbeats, which have neither entries nor
// a commit index. Raft's own transport uses the same test.
func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.Term != 0 && r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}

// waitToRetry sleeps after a failed request and then reports whether the request should be retried. The delay grows
// with the number of failures, because a peer may be down for days.
//
// It returns false if the peer has been removed, or if this node is no longer the leader in the given term. In
// particular, it returns false once raft is shutting down. Raft waits for its goroutines before it closes the
// transport, so a goroutine that kept retrying would block the shutdown.
func (s *rpcSender) waitToRetry(id raft.ServerID, term uint64, failures int) bool {
	if !s.isLeaderAndPeerIsMember(id, term) {
		return false
	}
	timer := time.NewTimer(min(RetryBackoff<<min(failures-1, 4), MaxRetryBackoff))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-s.ctx.Done():
		return false
	}
	return s.isLeaderAndPeerIsMember(id, term)
}

// isLeaderAndPeerIsMember reports whether this node is the leader in the given term and the peer is still a cluster
// member.
func (s *rpcSender) isLeaderAndPeerIsMember(id raft.ServerID, term uint64) bool {
	return s.isLeaderInTerm(term) && s.raftView().IsMember(id)
}

// isLeaderInTerm reports whether this node is the leader in term.
func (s *rpcSender) isLeaderInTerm(term uint64) bool {
	v := s.raftView()
	return v != nil && s.ctx.Err() == nil && v.State() == raft.Leader && v.CurrentTerm() == term
}

// leaderStallError returns an error while this node must not act as leader, either because a log write or sync hangs or
// because its entries do not reach a quorum.
func (s *rpcSender) leaderStallError() error {
	if since, writing := s.cfg.Store.WriteInProgress(); writing && time.Since(since) > StoreStallTimeout {
		return ErrStoreStalled
	}
	return s.commitMonitor.stepDownError()
}
