package peer

import (
	"encoding/binary"
	"time"

	"github.com/hashicorp/raft"
)

// AppendEntries implements raft.Transport, with these guards:
//
// Request size. Raft limits a request by its number of entries, which can add up to 16 MiB. A slow
// link cannot carry that within a timeout. So the entries are sent in parts of up to
// MaxAppendBytes, one after the other.
//
// Commit index. A follower of hashicorp/raft commits up to min(the leader's commit index, its own
// last index), not up to the last entry that the request carries. So a follower with a stale tail
// that the leader had not overwritten yet applied wrong entries. To prevent this, a request never
// names a commit index beyond the entries that it carries or builds on. Nor does it name one beyond
// what this node has on disk: see syncsLater in package replica.
//
// Replaced log. Raft reads the entries of a request while its main thread may replace the log with
// that of a new leader. So a request could follow an old entry with a new one, and the peer would
// keep both. If this node still leads in the request's term, the log was not replaced before. If
// not, the request is not sent.
//
// Request numbers. Each request gets a number just before it is sent, and SuccessFunc gets that
// number. A read is confirmed only by the answer to a request that was sent after the read began.
//
// Retries. After failures raft waits up to 10 s before it tries again. So a request that carries
// the log is retried here, without a log line. The retries end when the request succeeds, this node
// no longer leads in the request's term, or the peer has been removed. Heartbeats are not retried
// here: raft retries them within half an election timeout, and retries would delay its measure of
// contact.
//
// Stalled leader. While this node's own log write hangs, or its entries reach no majority (see
// commitWatch), nothing is sent. Even an empty request counts as contact, and would keep a leader
// that can commit nothing.
func (s *sender) AppendEntries(id raft.ServerID, _ raft.ServerAddress, args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) error {
	for rest := args; ; {
		if !isHeartbeat(args) && !s.leadsIn(args.Term) {
			return raft.ErrNotLeader
		}
		part := firstPart(rest)
		if err := s.appendPart(id, part, resp); err != nil || !resp.Success || len(part.Entries) == len(rest.Entries) {
			return err
		}
		rest = after(part, rest)
	}
}

// appendPart sends one request. It retries after failures if the request carries the log.
func (s *sender) appendPart(id raft.ServerID, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	req := clampCommit(args, s.cfg.Store.Durable())
	if len(args.Entries) > 0 {
		s.commitWatch.sending(id, args.Entries)
	}
	for failures := 1; ; failures++ {
		err := s.stalled()
		if err == nil {
			err = s.appendOnce(id, address(id), req, resp)
		}
		if err == nil && isHeartbeat(args) && s.commitWatch.answered(id, s.raftView()) {
			s.cfg.Log.Error(ErrCommitStalled.Error())
		}
		if err == nil || isHeartbeat(args) || !s.again(id, args.Term, failures) {
			return err
		}
	}
}

// firstPart returns the request with as many of its entries as fit into
// MaxAppendBytes, and at least one.
func firstPart(req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	size := 0
	for i, e := range req.Entries {
		if size += len(e.Data); size > MaxAppendBytes && i > 0 {
			part := *req
			part.Entries = req.Entries[:i]
			return &part
		}
	}
	return req
}

// after returns the request with the entries that follow those of part.
func after(part, req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	n := len(part.Entries)
	rest := *req
	rest.PrevLogEntry, rest.PrevLogTerm, rest.Entries = req.Entries[n-1].Index, req.Entries[n-1].Term, req.Entries[n:]
	return &rest
}

// appendOnce numbers, sends and reports one request.
func (s *sender) appendOnce(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) error {
	if s.cfg.ClusterTime != nil {
		//nolint:staticcheck // SA1019: raft itself does not use this field any more, because the header names the leader
		req.Leader = binary.AppendVarint(nil, s.cfg.ClusterTime(req.Term))
	}
	number, at := s.sent.Add(1), s.cfg.Boot()
	// Raft reuses resp, so decode into a fresh response: no field of an earlier answer may remain.
	var got raft.AppendEntriesResponse
	if err := s.call(to, func() error { return s.inner.AppendEntries(id, to, req, &got) }); err != nil {
		return err
	}
	*resp = got
	if got.Success && len(req.Entries) > 0 {
		s.acknowledged(id, req.Entries[len(req.Entries)-1].Index)
	}
	if f := s.success.Load(); f != nil && got.Success && got.Term == req.Term {
		(*f)(id, got.Term, number, at)
	}
	return nil
}

// SendCommit tells a peer, and waits for its answer, that the entry at index is committed. The
// entry must be from this term, in which this node leads. SendCommit does nothing if the peer has
// not acknowledged the entry, or while an earlier call for the same peer waits.
func (s *sender) SendCommit(id raft.ServerID, term, index uint64) {
	if last, ok := s.stored.Load(id); !ok || last.(progress).last < index {
		return // raft would log a refusal
	}
	if _, waits := s.commits.LoadOrStore(id, nil); waits {
		return
	}
	defer s.commits.Delete(id)
	if s.stalled() != nil || !s.leads(id, term) {
		return
	}
	_ = s.appendOnce(id, ownConnections(id, "commit"), &raft.AppendEntriesRequest{RPCHeader: s.Header(), Term: term,
		PrevLogEntry: index, PrevLogTerm: term, LeaderCommitIndex: index}, new(raft.AppendEntriesResponse))
}

// clampCommit returns the request with its commit index limited to its last entry, and to what is
// durable. It copies the request, because raft still uses the original.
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

// again waits after a failure: longer after each one, because a peer may be gone for days. It
// reports whether the leader of this term should retry. Raft closes its transport only after its
// goroutines have ended. So the retries also end when raft's state is Shutdown.
func (s *sender) again(id raft.ServerID, term uint64, failures int) bool {
	if !s.leads(id, term) {
		return false
	}
	timer := time.NewTimer(min(RetryPause<<min(failures-1, 4), MaxRetryPause))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-s.ctx.Done():
		return false
	}
	return s.leads(id, term)
}

// leads reports whether this node leads in the term, and the peer is in the configuration.
func (s *sender) leads(id raft.ServerID, term uint64) bool {
	return s.leadsIn(term) && s.raftView().Peer(id)
}

// leadsIn reports whether this node leads in the term.
func (s *sender) leadsIn(term uint64) bool {
	v := s.raftView()
	return v != nil && s.ctx.Err() == nil && v.State() == raft.Leader && v.CurrentTerm() == term
}

// stalled returns an error while this node must not lead: a write of its log, or its sync, hangs, or
// its entries reach no majority.
func (s *sender) stalled() error {
	if since, is := s.cfg.Store.Writing(); is && time.Since(since) > StoreStallLimit {
		return ErrStoreStalled
	}
	return s.commitWatch.stalled()
}
