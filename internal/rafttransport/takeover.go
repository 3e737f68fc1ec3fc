package rafttransport

import (
	"time"

	"github.com/hashicorp/raft"
)

// A leader with a slow disk cannot tell whether the other voters would do better: their disks may have become slow at the
// same moment, or they may be unable to reach each other. TimeoutNow deposes it either way, so it first lets its successor
// rehearse the election, as a pre-vote does. See docs/adr/0029.

// probeKind is the question that a probe asks. Probes are pre-vote requests with term 0, so it travels in LastLogTerm, and
// the limit for a disk write travels in LastLogIndex.
type probeKind uint64

const (
	probeLiveness probeKind = iota // see rpcSender.probePeer
	probeDisk                      // granted if a vote can be stored within the limit; Term is the peer's last log index
	probeTakeover                  // see Transport.PeerCanTakeOver
)

// PeerCanTakeOver reports whether a voter reaches a quorum without this node, has a log as long as theirs, and whether each
// of them can store a vote within limit right now. It blocks until the peer responds, and returns false after any error.
func (t *Transport) PeerCanTakeOver(id raft.ServerID, limit time.Duration) bool {
	return t.sendProbe(id, probeTakeover, limit).Granted
}

func (t *Transport) sendProbe(id raft.ServerID, kind probeKind, limit time.Duration) (resp raft.RequestPreVoteResponse) {
	req := raft.RequestPreVoteRequest{RPCHeader: t.RPCHeader(), LastLogTerm: uint64(kind), LastLogIndex: uint64(limit)}
	if t.RequestPreVote(id, "", &req, &resp) != nil {
		return raft.RequestPreVoteResponse{}
	}
	return resp
}

// serveProbe responds to a probe without involving raft. It does not block.
func (t *Transport) serveProbe(rpc raft.RPC, req *raft.RequestPreVoteRequest) {
	if t.hasJustLostQuorum() {
		rpc.Respond(&raft.RequestPreVoteResponse{}, errSittingOut)
		return
	}
	kind, limit, v := probeKind(req.LastLogTerm), time.Duration(req.LastLogIndex), t.raftView()
	if kind == probeLiveness {
		rpc.Respond(t.inbox.probeResponse(), nil)
		return
	}
	t.inbox.wg.Go(func() {
		var resp raft.RequestPreVoteResponse
		if v != nil && t.canStoreVoteWithin(limit) {
			resp.Granted = kind == probeDisk || t.reachesFastQuorum(v, raft.ServerID(req.ID), limit)
			resp.Term = v.LastIndex()
		}
		rpc.Respond(&resp, nil)
	})
}

// canStoreVoteWithin times a write. It adds no load to a disk that is already known to be too slow.
func (t *Transport) canStoreVoteWithin(limit time.Duration) bool {
	since, writing := t.cfg.Store.WriteInProgress()
	if t.cfg.RewriteVote == nil || writing && time.Since(since) > limit || t.probingDisk.Swap(true) {
		return false
	}
	defer t.probingDisk.Store(false)
	start := time.Now()
	return t.cfg.RewriteVote() == nil && time.Since(start) <= limit
}

// reachesFastQuorum reports whether this node and the voters that pass probeDisk are a quorum without the leader.
func (t *Transport) reachesFastQuorum(v RaftView, leader raft.ServerID, limit time.Duration) bool {
	voters := v.Voters()
	votes := make(chan bool, len(voters))
	for _, id := range voters {
		if id == t.cfg.ID || id == leader {
			votes <- id == t.cfg.ID
			continue
		}
		t.inbox.wg.Go(func() {
			resp := t.sendProbe(id, probeDisk, limit)
			votes <- resp.Granted && resp.Term <= v.LastIndex()
		})
	}
	granted := 0
	for range voters {
		if <-votes {
			granted++
		}
		if 2*granted > len(voters) {
			return true
		}
	}
	return false
}
