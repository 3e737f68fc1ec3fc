package rafttransport

import (
	"time"

	"github.com/hashicorp/raft"
)

// maxVoteDuration is how long a candidate keeps asking a voter that does not respond. It allows for a vote that the voter
// is already storing and then for the requested one, each of which takes three syncs.
const maxVoteDuration = 9 * time.Second

// RequestVote implements raft.Transport. It reports the time until each response to Config.OnVoteResponse.
func (s *rpcSender) RequestVote(id raft.ServerID, _ raft.ServerAddress, req *raft.RequestVoteRequest,
	resp *raft.RequestVoteResponse) error {
	start := time.Now()
	err := s.sendAsCandidate(id, req.Term, &request{Vote: req}, resp)
	if err == nil && s.cfg.OnVoteResponse != nil {
		s.cfg.OnVoteResponse(time.Since(start))
	}
	return err
}

// RequestPreVote implements raft.Transport.
func (s *rpcSender) RequestPreVote(id raft.ServerID, _ raft.ServerAddress, req *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse) error {
	return s.sendAsCandidate(id, req.Term-1, &request{PreVote: req}, resp) // a pre-vote is for the next term
}

// sendAsCandidate sends a vote or pre-vote request, unless this node is sitting out the election.
//
// A voter responds to neither while it stores a vote, which can take longer than IOTimeout, and raft asks only once. A
// request that times out is therefore repeated for as long as this node is a candidate in term, up to maxVoteDuration. A
// voter grants a repeated request again. This is part of the "Election timeout" workaround.
func (s *rpcSender) sendAsCandidate(id raft.ServerID, term uint64, req *request, resp any) error {
	if err := s.commitMonitor.stepDownError(); err != nil {
		return err
	}
	if s.hasJustLostQuorum() {
		return errSittingOut
	}
	for first := time.Now(); ; {
		start := time.Now()
		err := s.call(id, mainLane, req, nil, resp)
		timedOut := err != nil && time.Since(start) >= s.cfg.IOTimeout
		if !timedOut || time.Since(first) >= maxVoteDuration || !s.isCandidateInTerm(term) {
			return err
		}
	}
}

func (s *rpcSender) isCandidateInTerm(term uint64) bool {
	v := s.raftView()
	return v != nil && v.State() == raft.Candidate && v.CurrentTerm() == term
}

// sentHeartbeat is the term of a heartbeat and the time at which this node tried to send it.
type sentHeartbeat struct {
	term   uint64
	sentAt time.Time
}

// hasJustLostQuorum reports whether this node has stepped down as leader within the last IOTimeout, and knows of no later
// term. It then sits out the election: it requests no votes and fails probes, but it still votes.
//
// Otherwise it would often win again despite its bad links, because it tends to have the longest log, and its followers
// reject other candidates for as long as it responds to their probes. The period is short because this node may be the only
// one that can win. This is the "Reelected leader" workaround.
func (s *rpcSender) hasJustLostQuorum() bool {
	last, v := s.lastHeartbeat.Load(), s.raftView()
	return last != nil && v != nil && v.State() != raft.Leader && v.CurrentTerm() == last.term &&
		time.Since(last.sentAt) < s.cfg.IOTimeout
}

// denyPreVoteDuringElection denies a pre-vote while this node stores a term or vote, and reports whether it did. A candidate
// denies it for as long again, which is the time that the voters need for theirs.
//
// A candidate sends nothing until its own vote is stored. On slow disks, the timers of the other voters expire in the
// meantime. raft would grant their pre-votes afterward, and they would split the vote or depose the winner. On healthy disks,
// the period lasts milliseconds. This is part of the "Election timeout" workaround.
func (in *rpcInbox) denyPreVoteDuringElection(rpc raft.RPC) bool {
	_, ok := rpc.Command.(*raft.RequestPreVoteRequest)
	view := in.raftView()
	if !ok || view == nil || !in.isElectionInProgress(view) {
		return false
	}
	rpc.Respond(&raft.RequestPreVoteResponse{Term: view.CurrentTerm()}, nil)
	return true
}

// isElectionInProgress reports whether this node is in the period that denyPreVoteDuringElection describes.
func (in *rpcInbox) isElectionInProgress(view RaftView) bool {
	if in.cfg.LastTermWrite == nil {
		return false
	}
	start, end := in.cfg.LastTermWrite()
	storing := end.Before(start)
	awaitingVotes := view.State() == raft.Candidate && time.Since(end) < end.Sub(start)
	return storing || awaitingVotes
}
