package peer

import (
	"context"
	"errors"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// sender is the sending half of a Transport. It implements the raft.Transport methods that make requests to peers.
type sender struct {
	ctx    context.Context
	cfg    TransportConfig
	inner  *raft.NetworkTransport
	stream *streamLayer

	view            atomic.Pointer[RaftView]
	onSuccess       atomic.Pointer[SuccessFunc]
	lastSent        atomic.Uint64 // sequence number of the last AppendEntries sent
	commitsInFlight sync.Map      // set of peer IDs with a SendCommit in flight
	peerProgress    sync.Map      // peer ID to followerProgress

	commitMonitor commitMonitor
}

// followerProgress is how much of this node's log a peer has.
type followerProgress struct {
	lastIndex         uint64    // last entry that it acknowledged or that its snapshot contains
	ackedAt           time.Time // when it acknowledged lastIndex
	receivingSnapshot bool      // a snapshot is being sent to it
	catchingUp        bool      // it has the snapshot but not yet all later entries
}

// recordAck records the last entry that a peer has.
func (s *sender) recordAck(id raft.ServerID, last uint64) {
	before, _ := s.peerProgress.Load(id)
	prev, _ := before.(followerProgress)
	v := s.raftView()
	s.peerProgress.Store(id, followerProgress{lastIndex: last, ackedAt: time.Now(), catchingUp: prev.catchingUp && v != nil && last < v.LastIndex()})
}

// raftView returns the Raft member that the transport serves; nil before Transport.Bind.
func (s *sender) raftView() RaftView {
	if v := s.view.Load(); v != nil {
		return *v
	}
	return nil
}

// OnSuccess registers f, replacing any previous function.
func (s *sender) OnSuccess(f SuccessFunc) { s.onSuccess.Store(&f) }

// LastSent returns the sequence number of the last AppendEntries that this node sent. A success with a higher number
// belongs to a request that was sent after this call.
func (s *sender) LastSent() uint64 { return s.lastSent.Load() }

// Header returns the header of this node's requests.
func (s *sender) Header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(s.cfg.ID), Addr: []byte(s.cfg.ID)}
}

// MinNeededIndex returns the lowest log index that is needed by peers catching up from a snapshot, or math.MaxUint64
// if there are none or this node is not the leader. A peer needs the last entry that it already has, because raft
// refers to it when sending the next. If these entries were compacted, every snapshot of a busy cluster could be out
// of date by the time it arrived. A peer that has received its snapshot and then acknowledges nothing for
// catchUpTimeout is ignored.
func (s *sender) MinNeededIndex() (first uint64) {
	first = math.MaxUint64
	if v := s.raftView(); v == nil || v.State() != raft.Leader {
		return first
	}
	s.peerProgress.Range(func(_, value any) bool {
		if p := value.(followerProgress); p.receivingSnapshot || p.catchingUp && time.Since(p.ackedAt) < catchUpTimeout {
			first = min(first, p.lastIndex)
		}
		return true
	})
	return first
}

// AppendEntriesPipeline implements raft.Transport. Pipelining is not supported: see MaxRPCsInFlight
// in NewTransport.
func (s *sender) AppendEntriesPipeline(id raft.ServerID, _ raft.ServerAddress) (raft.AppendPipeline, error) {
	return s.inner.AppendEntriesPipeline(id, address(id))
}

func (s *sender) RequestVote(id raft.ServerID, _ raft.ServerAddress, req *raft.RequestVoteRequest,
	resp *raft.RequestVoteResponse) error {
	if err := s.commitMonitor.checkStalled(); err != nil {
		return err
	}
	return s.call(address(id), func() error { return s.inner.RequestVote(id, address(id), req, resp) })
}

func (s *sender) RequestPreVote(id raft.ServerID, _ raft.ServerAddress, req *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse) error {
	if err := s.commitMonitor.checkStalled(); err != nil && req.Term > 0 { // not from IsReplaying
		return err
	}
	return s.call(address(id), func() error { return s.inner.RequestPreVote(id, address(id), req, resp) })
}

// IsReplaying reports whether a peer is replaying its log (see [TransportConfig.Replaying]). It returns false if the
// peer cannot be reached. The request is a pre-vote of term 0, which no candidate uses. The peer's inbox responds to
// it without involving raft.
func (s *sender) IsReplaying(id raft.ServerID) bool {
	var resp raft.RequestPreVoteResponse
	return s.RequestPreVote(id, "", &raft.RequestPreVoteRequest{RPCHeader: s.Header()}, &resp) == nil && resp.Granted
}

// Prewarm opens and pools connections to a peer so that an election does not have to wait for them. It opens two
// because a new Raft leader sends heartbeats and log entries concurrently. Failures are ignored, since an unreachable
// peer connects to this node when it returns.
func (s *sender) Prewarm(id raft.ServerID) {
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() { s.IsReplaying(id) })
	}
	wg.Wait()
}

// prewarmOnConnect prewarms connections to a peer that has just connected. Each connection carries requests in one
// direction only, and the old ones are broken if the peer has restarted.
func (s *sender) prewarmOnConnect(id raft.ServerID) {
	if v := s.raftView(); v != nil && v.IsMember(id) {
		s.Prewarm(id)
	}
}

func (s *sender) TimeoutNow(id raft.ServerID, _ raft.ServerAddress, req *raft.TimeoutNowRequest,
	resp *raft.TimeoutNowResponse) error {
	return s.call(address(id), func() error { return s.inner.TimeoutNow(id, address(id), req, resp) })
}

// InstallSnapshot implements raft.Transport. It retries because raft's backoff would grow after each failure, as with
// AppendEntries. The snapshot can be read only once, so it retries only as long as nothing has been sent.
func (s *sender) InstallSnapshot(id raft.ServerID, _ raft.ServerAddress, req *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader) (err error) {
	s.peerProgress.Store(id, followerProgress{lastIndex: req.LastLogIndex, receivingSnapshot: true})
	defer func() {
		if err != nil || !resp.Success {
			s.peerProgress.Delete(id) // the next attempt sends the newest snapshot
			return
		}
		s.peerProgress.Store(id, followerProgress{lastIndex: req.LastLogIndex, ackedAt: time.Now(), catchingUp: true})
	}()
	for failures := 1; ; failures++ {
		err = s.checkStalled()
		if err == nil {
			err = s.inner.InstallSnapshot(id, dedicatedAddress(id, "snapshot"), req, resp, data)
			if _, unsent := errors.AsType[*dialError](err); !unsent {
				return err
			}
		}
		if !s.waitToRetry(id, req.Term, failures) {
			return err
		}
	}
}
