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

// sender makes the requests of this node's Raft to its peers. It is the half of a Transport that
// implements those methods of raft.Transport.
type sender struct {
	ctx    context.Context
	cfg    TransportConfig
	inner  *raft.NetworkTransport
	stream *stream

	view    atomic.Pointer[RaftView]
	success atomic.Pointer[SuccessFunc]
	sent    atomic.Uint64 // number of the last AppendEntries that was sent
	commits sync.Map      // has the ID of each peer whose answer SendCommit waits for
	stored  sync.Map      // by peer ID: its progress

	commitWatch commitWatch
}

// progress is what a peer has of this node's log.
type progress struct {
	last      uint64    // the last entry that it has acknowledged, or that its snapshot has
	at        time.Time // when it acknowledged that
	receiving bool      // it is being sent the snapshot
	behind    bool      // it has got the snapshot, and not yet all entries after it
}

// acknowledged records the last entry that a peer has.
func (s *sender) acknowledged(id raft.ServerID, last uint64) {
	before, _ := s.stored.Load(id)
	was, _ := before.(progress)
	v := s.raftView()
	s.stored.Store(id, progress{last: last, at: time.Now(), behind: was.behind && v != nil && last < v.LastIndex()})
}

// raftView returns the Raft member that the transport serves; nil before Transport.Bind.
func (s *sender) raftView() RaftView {
	if v := s.view.Load(); v != nil {
		return *v
	}
	return nil
}

// Observe registers f, which replaces an earlier one.
func (s *sender) Observe(f SuccessFunc) { s.success.Store(&f) }

// LastSent returns the number of the last AppendEntries that this node sent. A success with a
// greater number answers a request that was sent after this call.
func (s *sender) LastSent() uint64 { return s.sent.Load() }

// Header returns the header of this node's requests.
func (s *sender) Header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(s.cfg.ID), Addr: []byte(s.cfg.ID)}
}

// Lacking returns the first entry of this node's log that is needed for peers which catch up by a
// snapshot: the last one that some of them has, because raft names it before the next. Without such a
// peer, it is math.MaxUint64. Otherwise, each snapshot of a busy group could be too old when it has
// arrived. After the snapshot, a peer that has acknowledged nothing for lackingLimit does not count.
// None does while this node does not lead.
func (s *sender) Lacking() (first uint64) {
	first = math.MaxUint64
	if v := s.raftView(); v == nil || v.State() != raft.Leader {
		return first
	}
	s.stored.Range(func(_, value any) bool {
		if p := value.(progress); p.receiving || p.behind && time.Since(p.at) < lackingLimit {
			first = min(first, p.last)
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
	if err := s.commitWatch.stalled(); err != nil {
		return err
	}
	return s.call(address(id), func() error { return s.inner.RequestVote(id, address(id), req, resp) })
}

func (s *sender) RequestPreVote(id raft.ServerID, _ raft.ServerAddress, req *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse) error {
	if err := s.commitWatch.stalled(); err != nil && req.Term > 0 { // not from IsReplaying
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

// Greet opens connections to a peer and keeps them, so that an election need not wait for new ones.
// It opens two, because a new Raft leader sends heartbeats and the log at the same time. Failures are
// ignored: an unreachable peer greets this node when it is back.
func (s *sender) Greet(id raft.ServerID) {
	var both sync.WaitGroup
	for range 2 {
		both.Go(func() { s.IsReplaying(id) })
	}
	both.Wait()
}

// greetBack greets a peer that has connected, because connections serve one direction. The peer may
// have been restarted, which has broken the old ones.
func (s *sender) greetBack(id raft.ServerID) {
	if v := s.raftView(); v != nil && v.Peer(id) {
		s.Greet(id)
	}
}

func (s *sender) TimeoutNow(id raft.ServerID, _ raft.ServerAddress, req *raft.TimeoutNowRequest,
	resp *raft.TimeoutNowResponse) error {
	return s.call(address(id), func() error { return s.inner.TimeoutNow(id, address(id), req, resp) })
}

// InstallSnapshot implements raft.Transport. It retries while it cannot connect, because the
// snapshot can be read only once. Otherwise raft would wait longer after each failure, as with
// AppendEntries.
func (s *sender) InstallSnapshot(id raft.ServerID, _ raft.ServerAddress, req *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader) (err error) {
	s.stored.Store(id, progress{last: req.LastLogIndex, receiving: true})
	defer func() {
		if err != nil || !resp.Success {
			s.stored.Delete(id) // the next try sends the newest snapshot
			return
		}
		s.stored.Store(id, progress{last: req.LastLogIndex, at: time.Now(), behind: true})
	}()
	for failures := 1; ; failures++ {
		err = s.stalled()
		if err == nil {
			err = s.inner.InstallSnapshot(id, ownConnections(id, "snapshot"), req, resp, data)
			if _, unsent := errors.AsType[*dialError](err); !unsent {
				return err
			}
		}
		if !s.again(id, req.Term, failures) {
			return err
		}
	}
}
