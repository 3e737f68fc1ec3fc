package rafttransport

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

// followerCatchUpTimeout is how long the leader keeps log entries for a peer that has received a snapshot but then
// acknowledges no further entries. See rpcSender.MinIndexNeededByFollowers.
const followerCatchUpTimeout = 30 * time.Second

// rpcSender is the sending half of a Transport. It implements the raft.Transport methods that make requests to peers.
type rpcSender struct {
	ctx         context.Context
	cfg         Config
	sendCtx     context.Context // canceled by Transport.CancelRequests
	cancelSends context.CancelFunc

	poolMu sync.Mutex
	pools  map[poolKey]*connPool

	boundRaftView            atomic.Pointer[RaftView]
	onAppendSuccess          atomic.Pointer[AppendSuccessFunc]
	lastAppendSeq            atomic.Uint64 // sequence number of the last AppendEntries sent
	deferredCommits          sync.Map      // peer ID to the EntryID of a SendCommitIndex that awaits an acknowledgment
	commitIndexSendsInFlight sync.Map      // set of peer IDs with a SendCommitIndex in flight
	peerProgress             sync.Map      // peer ID to followerProgress

	commitMonitor commitStallMonitor
	lossMonitor   lossMonitor
	lastHeartbeat atomic.Pointer[sentHeartbeat] // see hasJustLostQuorum
}

// followerProgress is how much of this node's log a peer has.
type followerProgress struct {
	lastIndex               uint64    // last entry that it acknowledged or that its snapshot contains
	ackedAt                 time.Time // when it acknowledged lastIndex
	receivingSnapshot       bool      // a snapshot is being sent to it
	catchingUpAfterSnapshot bool      // it has the snapshot but not yet all later entries
}

// recordAck records that a peer has acknowledged the log up to index last.
func (s *rpcSender) recordAck(id raft.ServerID, last uint64) {
	before, _ := s.peerProgress.Load(id)
	prev, _ := before.(followerProgress)
	v := s.raftView()
	s.peerProgress.Store(id, followerProgress{
		lastIndex:               last,
		ackedAt:                 time.Now(),
		catchingUpAfterSnapshot: prev.catchingUpAfterSnapshot && v != nil && last < v.LastIndex(),
	})
	if deferred, ok := s.deferredCommits.LoadAndDelete(id); ok && v != nil {
		if e := deferred.(EntryID); e.Index == v.LastIndex() { // otherwise the next entry carries the commit index
			go s.SendCommitIndex(id, e.Term, e.Index) // ends with the request, which CancelRequests cancels
		}
	}
}

// raftView returns the state of the local Raft instance, or nil if Transport.BindRaft has not been called yet.
func (s *rpcSender) raftView() RaftView {
	if v := s.boundRaftView.Load(); v != nil {
		return *v
	}
	return nil
}

// OnAppendSuccess registers f to be called after each successful AppendEntries request. It replaces any previous
// function.
func (s *rpcSender) OnAppendSuccess(f AppendSuccessFunc) { s.onAppendSuccess.Store(&f) }

// LastAppendSeq returns the last sequence number that an AppendEntries request or NextAppendSeq has taken.
func (s *rpcSender) LastAppendSeq() uint64 { return s.lastAppendSeq.Load() }

// NextAppendSeq takes a sequence number that no AppendEntries request will have. Requests with a higher number are sent
// after the call.
func (s *rpcSender) NextAppendSeq() uint64 { return s.lastAppendSeq.Add(1) }

// RPCHeader returns the header of this node's requests.
func (s *rpcSender) RPCHeader() raft.RPCHeader {
	return raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax,
		ID:              []byte(s.cfg.ID),
		Addr:            []byte(s.cfg.ID),
	}
}

// MinIndexNeededByFollowers returns the lowest log index that must not be compacted because a peer is catching up from
// a snapshot. It returns math.MaxUint64 if there is no such peer or this node is not the leader.
//
// After a peer has installed a snapshot, it needs the entries that follow. If a busy leader compacted them during
// the transfer, the peer would need another snapshot, and might never catch up. The last entry that the peer
// already has is kept too, because raft refers to it when sending the next one.
//
// A peer that has received its snapshot and then acknowledges nothing for followerCatchUpTimeout is ignored.
func (s *rpcSender) MinIndexNeededByFollowers() (first uint64) {
	first = math.MaxUint64
	if v := s.raftView(); v == nil || v.State() != raft.Leader {
		return first
	}
	s.peerProgress.Range(func(_, value any) bool {
		if p := value.(followerProgress); p.receivingSnapshot ||
			p.catchingUpAfterSnapshot && time.Since(p.ackedAt) < followerCatchUpTimeout {
			first = min(first, p.lastIndex)
		}
		return true
	})
	return first
}

// AppendEntriesPipeline implements raft.Transport. A pipelined follower can silently stop receiving (hashicorp/raft #612),
// so pipelining is not supported. Batching makes up for it.
func (s *rpcSender) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// PeerDeclinesCampaign reports whether a peer would rather leave an early election to another voter; see
// [rpcInbox.livenessResponse]. It returns false if the peer cannot be reached.
//
// It also returns false for a candidate in a later term. That peer's vote request is in flight, and another election
// would split the vote.
func (s *rpcSender) PeerDeclinesCampaign(id raft.ServerID) bool {
	resp, err := s.probePeer(id)
	v := s.raftView()
	return err == nil && resp.DeclinesCampaign && (v == nil || resp.CandidateTerm <= v.CurrentTerm())
}

// probePeer sends a peer a request that has no effect, and returns the response.
func (s *rpcSender) probePeer(id raft.ServerID) (probeResponse, error) {
	return s.sendProbe(id, probeRequest{Kind: probeLiveness})
}

func (s *rpcSender) sendProbe(id raft.ServerID, probe probeRequest) (resp probeResponse, err error) {
	err = s.call(id, mainLane, &request{Probe: &probe}, nil, &resp)
	return resp, err
}

// PrewarmConns opens and pools connections to a peer so that an election does not have to wait for them. It opens two
// because a new Raft leader sends heartbeats and log entries concurrently. Failures are ignored, since an unreachable
// peer connects to this node when it returns.
func (s *rpcSender) PrewarmConns(id raft.ServerID) {
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() { s.PeerDeclinesCampaign(id) })
	}
	wg.Wait()
}

// prewarmOnConnect opens outbound connections to a member that has just connected to this node. The inbound
// connection cannot be used for this node's own requests. The member may also have restarted, in which case the
// pooled connections to it are broken.
func (s *rpcSender) prewarmOnConnect(id raft.ServerID) {
	if v := s.raftView(); v != nil && v.IsMember(id) {
		s.PrewarmConns(id)
	}
}

func (s *rpcSender) TimeoutNow(id raft.ServerID, _ raft.ServerAddress, req *raft.TimeoutNowRequest,
	resp *raft.TimeoutNowResponse) error {
	return s.call(id, mainLane, &request{TimeoutNow: req}, nil, resp)
}

// InstallSnapshot implements raft.Transport. Like AppendEntries, it retries failed requests itself, because raft's own
// backoff grows too long. The snapshot can be read only once, so a request is retried only if it failed before any of
// the snapshot was sent.
func (s *rpcSender) InstallSnapshot(id raft.ServerID, _ raft.ServerAddress, req *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader) (err error) {
	s.peerProgress.Store(id, followerProgress{lastIndex: req.LastLogIndex, receivingSnapshot: true})
	defer func() {
		if err != nil || !resp.Success {
			s.peerProgress.Delete(id) // the next attempt sends the newest snapshot
			return
		}
		s.peerProgress.Store(id, followerProgress{
			lastIndex:               req.LastLogIndex,
			ackedAt:                 time.Now(),
			catchingUpAfterSnapshot: true,
		})
	}()
	for failures := 1; ; failures++ {
		err = s.leaderStallError()
		if err == nil {
			err = s.call(id, snapshotLane, &request{Snapshot: req}, data, resp)
			if _, unsent := errors.AsType[*dialError](err); !unsent {
				return err
			}
		}
		if !s.waitToRetry(id, req.Term, failures) {
			return err
		}
	}
}
