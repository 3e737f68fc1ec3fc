package rafttransport

import (
	"time"

	"github.com/hashicorp/raft"
)

// A leader with a slow disk cannot tell whether the other voters would do better: their disks may have become slow at the
// same moment, or they may be unable to reach each other. TimeoutNow deposes it either way, so it first lets its successor
// rehearse the election, as a pre-vote does. See docs/adr/0029.

// PeerCanTakeOver reports whether a voter reaches a quorum without this node, has a log as long as theirs, and whether each
// of them can store a vote within limit right now. It blocks until the peer responds, and returns false after any error.
func (t *Transport) PeerCanTakeOver(id raft.ServerID, limit time.Duration) bool {
	resp, err := t.sendProbe(id, probeRequest{Kind: probeTakeover, WriteTimeout: limit})
	return err == nil && resp.Passed
}

// serveProbe responds to a probe without involving raft. Except for probeLiveness, it may wait for the disk and for peers.
func (t *Transport) serveProbe(from raft.ServerID, req *probeRequest) (probeResponse, error) {
	if t.hasJustLostQuorum() {
		return probeResponse{}, errSittingOut
	}
	switch req.Kind {
	case probeLiveness:
		return t.inbox.livenessResponse(), nil
	case probeDisk, probeTakeover:
		v := t.raftView()
		if v == nil || !t.canStoreVoteWithin(req.WriteTimeout) {
			return probeResponse{}, nil
		}
		passed := req.Kind == probeDisk || t.reachesFastQuorum(v, from, req.WriteTimeout)
		return probeResponse{Passed: passed, LastIndex: v.LastIndex()}, nil
	}
	return probeResponse{}, errUnknownRequest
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
			resp, err := t.sendProbe(id, probeRequest{Kind: probeDisk, WriteTimeout: limit})
			votes <- err == nil && resp.Passed && resp.LastIndex <= v.LastIndex()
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
