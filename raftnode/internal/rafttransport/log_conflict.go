package rafttransport

import (
	"slices"

	"github.com/hashicorp/raft"
)

// A follower does not compare its committed entries with the leader's; see dropCommittedEntries. They can differ if a
// quorum was restored from old disks. The follower would then apply the leader's later entries to another state, and
// silently diverge. The check in this file needs no disk access, because terms never decrease along a log.

// EntryID identifies a Raft log entry.
type EntryID struct{ Index, Term uint64 }

// conflictsWith reports whether the two entries cannot be in the same log. The zero value conflicts with nothing.
func (e EntryID) conflictsWith(other EntryID) bool {
	return e.Index <= other.Index && e.Term > other.Term || e.Index >= other.Index && e.Term < other.Term
}

// leaderLacksEntry reports whether req proves that the current leader's log is missing a committed entry. A deposed leader
// may be missing it, so currentTerm must be read after the entry was committed.
func leaderLacksEntry(req *raft.AppendEntriesRequest, committed EntryID, currentTerm uint64) bool {
	if req.Term < currentTerm {
		return false
	}
	return committed.conflictsWith(EntryID{req.PrevLogEntry, req.PrevLogTerm}) ||
		slices.ContainsFunc(req.Entries, func(e *raft.Log) bool { return committed.conflictsWith(EntryID{e.Index, e.Term}) })
}

// checkLogConflict returns req, unless it conflicts with an applied entry. In that case it reports the conflict, and
// returns a request that raft rejects.
func (in *rpcInbox) checkLogConflict(req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	if in.cfg.LastApplied == nil {
		return req
	}
	applied := in.cfg.LastApplied()
	if !leaderLacksEntry(req, applied, in.raftView().CurrentTerm()) {
		return req
	}
	in.cfg.OnLogConflict()
	return &raft.AppendEntriesRequest{RPCHeader: req.RPCHeader} // term 0 is stale; unlike a mismatch, that makes the leader back off
}
