package rafttransport

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/raftnode/peer"
)

const (
	// DefaultIOTimeout limits one Raft request and its response. For a large request, the timeout is extended by
	// the time needed to transfer it at MinBandwidth.
	DefaultIOTimeout = 2 * time.Second

	// MinBandwidth is the lowest supported bandwidth between members, in bytes per second (1 Mbit/s). The timeouts
	// for sending log entries and snapshots are derived from it.
	MinBandwidth = 1_000_000 / 8
)

// RaftView is the state of the Raft member that the transport serves. All methods are called often.
// They must be safe for concurrent use and must not block.
type RaftView interface {
	State() raft.RaftState
	CurrentTerm() uint64
	LastIndex() uint64
	CommitIndex() uint64
	AppliedIndex() uint64
	// LastEntry returns the last entry of the log, or of the newest snapshot if that is later.
	LastEntry() EntryID
	// Leader returns the Raft leader that this node follows; empty if there is none.
	Leader() raft.ServerID
	// Voters returns the voters of the latest configuration.
	Voters() []raft.ServerID
	// IsMember reports whether the server is in the latest configuration.
	IsMember(id raft.ServerID) bool
}

// RaftViewAdapter adapts a *raft.Raft to the RaftView interface.
type RaftViewAdapter struct{ *raft.Raft }

var _ RaftView = RaftViewAdapter{}

// Leader implements RaftView.
func (v RaftViewAdapter) Leader() raft.ServerID {
	_, id := v.LeaderWithID()
	return id
}

// LastEntry implements RaftView. Raft does not update its last log index and term when it installs a snapshot.
func (v RaftViewAdapter) LastEntry() EntryID {
	stats := v.Stats()
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(stats[name], 10, 64) // always a number
		return n
	}
	if number("last_snapshot_index") > number("last_log_index") {
		return EntryID{number("last_snapshot_index"), number("last_snapshot_term")}
	}
	return EntryID{number("last_log_index"), number("last_log_term")}
}

// Voters implements RaftView.
func (v RaftViewAdapter) Voters() (ids []raft.ServerID) {
	for _, s := range v.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// IsMember implements RaftView.
func (v RaftViewAdapter) IsMember(id raft.ServerID) bool {
	return slices.ContainsFunc(v.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id })
}

// LogWriteStatus gives the transport information about writes to this node's Raft log.
type LogWriteStatus interface {
	// StoreLogsInProgress reports whether a StoreLogs call is running and when it started. writeID uniquely identifies
	// that call.
	StoreLogsInProgress() (writeID uint64, since time.Time, busy bool)
	// OnStoreLogsStart registers f to be called at the start of each StoreLogs call. When f runs,
	// StoreLogsInProgress already reports that call. f must not block.
	OnStoreLogsStart(f func())
	// WriteInProgress reports whether entries are being written or synced, and since when.
	WriteInProgress() (since time.Time, writing bool)
	// DurableIndex returns an index up to which all entries are durable, or math.MaxUint64 if the whole log is.
	DurableIndex() uint64
	// AwaitDurable blocks until the entry at index is durable and then returns nil.
	AwaitDurable(index uint64) error
}

// AppendSuccessFunc is called after a peer has accepted an AppendEntries request. It receives the request's term, its
// sequence number, and the time at which it was sent, according to Config.TimeSinceBoot. The function is
// called from Raft's goroutines and must not block.
type AppendSuccessFunc func(follower raft.ServerID, term, number uint64, sent time.Duration)

// Config is the configuration of a Transport.
type Config struct {
	Mux   *peer.Mux
	ID    raft.ServerID // this node's ID, which is also its Raft address
	Store LogWriteStatus
	Log   hclog.Logger // if nil, logs are discarded

	// BeforeSend, if not nil, is called before each request or response is sent on a Raft connection. It may
	// block until the state that the message depends on is durable. If it returns an error, the connection is closed.
	BeforeSend func() error

	// LastTermWrite, if not nil, returns when the last write of a new term or vote started and finished. end is zero while the
	// write is in progress. It must not block.
	LastTermWrite func() (start, end time.Time)

	// RewriteVote stores the current term and vote again, to measure the disk. If it is nil, the disk counts as slow.
	RewriteVote func() error

	// OnRaftRestartNeeded, if not nil, is called when raft's in-memory last index refers to entries that are no longer
	// on disk, which can happen after a snapshot is installed. The only repair is to restart raft on the same
	// directory. The callback must not block.
	OnRaftRestartNeeded func(reason string)

	// LastApplied, if not nil, returns an entry that this node has recently applied, or the zero value. OnLogConflict is
	// called if the Raft leader's log is missing that entry, and must stop the node. Neither function may block.
	LastApplied   func() EntryID
	OnLogConflict func()

	// OnLeaderDown, if not nil, is called when LeaderDown becomes true. It must not block.
	OnLeaderDown func()
	// OnNewLeader, if not nil, is called when the first AppendEntries request of a term arrives. It must not block.
	OnNewLeader func()
	// OnVoteResponse, if not nil, is called with the time that a voter took to grant or deny this node's vote request, even
	// if raft has stopped waiting for it. That includes the time in BeforeSend. It must not block.
	OnVoteResponse func(took time.Duration)
	// OnPacketLoss, if not nil, is called repeatedly while this node, as the current or a former Raft leader, loses packets
	// on its links to the given voters and reaches no quorum without them. It is called concurrently and must not block.
	OnPacketLoss func(voters []raft.ServerID)

	// LeaderSilenceTimeout is how long the Raft leader may send nothing before this node probes it. If the leader is
	// still silent after another LeaderProbeTimeout, LeaderDown becomes true. Zero disables the check.
	LeaderSilenceTimeout time.Duration
	LeaderProbeTimeout   time.Duration

	// IsReplayingLog, if not nil, reports whether this node is still applying the log entries that it had when it
	// started. It affects the result of Transport.PeerDeclinesCampaign on its peers. It must not block.
	IsReplayingLog func() bool

	// ClusterTime, if not nil, returns the cluster time that this node, as the leader of term, attaches to its
	// AppendEntries requests. It must not block.
	ClusterTime func(term uint64) int64
	// OnClusterTime, if not nil, is called with the term and cluster time of each request from a Raft leader,
	// before raft sees the request. The time is 0 for a snapshot. It is called concurrently and must not block.
	OnClusterTime func(term uint64, now int64)

	// TimeSinceBoot reads a monotonic clock that keeps running while the machine is suspended. It provides the send
	// times that are passed to AppendSuccessFunc, and reveals pauses of this process. If it is nil, it reads 0.
	TimeSinceBoot func() time.Duration

	ConnectTimeout time.Duration // defaults to peer.DefaultConnectTimeout
	IOTimeout      time.Duration // defaults to DefaultIOTimeout
}

// Transport is the Raft transport on top of a Mux. Server addresses are server IDs. Its rpcSender makes requests to
// peers, and its rpcInbox passes requests from peers to Raft.
//
// A Transport is usable immediately, but until BindRaft is called it neither retries requests nor passes incoming ones
// to Raft. raft.Raft calls Close when it shuts down. All methods are safe for concurrent use.
type Transport struct {
	rpcSender
	inbox rpcInbox

	mu           sync.Mutex
	inbound      map[raft.ServerID]*inboundActivity // has an entry for each peer with an accepted connection
	lastDownPeer raft.ServerID                      // the last peer found to be down, if any

	silentLeader atomic.Pointer[leaderSilence] // the last silence that outlasted a probe, if any
	probingDisk  atomic.Bool                   // a call of Config.RewriteVote is in progress

	cancel    context.CancelFunc // cancels rpcSender.ctx
	closeOnce sync.Once
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil) // without it raft disables pre-vote
	_ raft.WithClose   = (*Transport)(nil)
)

// New returns a transport that handles the Raft connections of cfg.Mux.
func New(cfg Config) (*Transport, error) {
	if cfg.Mux == nil || cfg.ID == "" || cfg.Store == nil {
		return nil, errors.New("rafttransport: Config needs a Mux, an ID and a Store")
	}
	cfg.Log = cmp.Or(cfg.Log, hclog.NewNullLogger())
	cfg.ConnectTimeout = cmp.Or(cfg.ConnectTimeout, peer.DefaultConnectTimeout)
	cfg.IOTimeout = cfg.Mux.WithRTTAllowance(cmp.Or(cfg.IOTimeout, DefaultIOTimeout))
	if cfg.TimeSinceBoot == nil {
		cfg.TimeSinceBoot = func() time.Duration { return 0 }
	}
	if cfg.BeforeSend == nil {
		cfg.BeforeSend = func() error { return nil }
	}
	if cfg.OnClusterTime == nil {
		cfg.OnClusterTime = func(uint64, int64) {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	t := &Transport{cancel: cancel, rpcSender: rpcSender{ctx: ctx, cfg: cfg}}
	t.commitMonitor.rttAllowance = cfg.Mux.WithRTTAllowance(0)
	t.sendCtx, t.cancelSends = context.WithCancel(ctx)
	t.pools = make(map[poolKey]*connPool)
	t.inbound = make(map[raft.ServerID]*inboundActivity)
	t.inbox = rpcInbox{
		ctx:             ctx,
		cfg:             cfg,
		receivedRPCs:    make(chan raft.RPC),
		raftConsumer:    make(chan raft.RPC),
		raftView:        t.raftView,
		isLeaderDown:    t.LeaderDown,
		raftBound:       make(chan struct{}, 1),
		logWriteStarted: make(chan struct{}, 1),
		appendReceived:  make(chan struct{}, 1),
	}
	t.inbox.start()
	if cfg.LeaderSilenceTimeout > 0 {
		t.inbox.wg.Go(t.monitorLeaderSilence)
	}
	cfg.Mux.Handle(peer.KindRaft, t.serveConn)
	return t, nil
}

// BindRaft gives the transport access to the state of the Raft instance that uses it. Call it after raft.NewRaft. Until
// then, requests from peers are queued.
func (t *Transport) BindRaft(v RaftView) {
	t.boundRaftView.Store(&v)
	select {
	case t.inbox.raftBound <- struct{}{}:
	default:
	}
}

// LaterLeader returns the sender and the term of the latest AppendEntries request if raft has not reached that term yet,
// for example because it is waiting for the disk. Otherwise it returns zero values.
func (t *Transport) LaterLeader() (id raft.ServerID, term uint64) {
	if l, v := t.inbox.latestLeader.Load(), t.raftView(); l != nil && v != nil && l.term > v.CurrentTerm() {
		return l.id, l.term
	}
	return "", 0
}

// RemovePeer discards the state and the connections of a peer that has left the Raft configuration.
func (t *Transport) RemovePeer(id raft.ServerID) {
	t.peerProgress.Delete(id)
	t.deferredCommits.Delete(id)
	t.commitMonitor.removePeer(id)
	t.lossMonitor.removePeer(id)
	t.closePools(func(other raft.ServerID) bool { return other == id })
}

// CancelRequests makes this node's requests in flight, and all later ones, fail. Requests from connected peers are still
// served. Call it after raft.Raft.Shutdown, whose future would otherwise wait for a request to an unresponsive peer to
// time out.
func (t *Transport) CancelRequests() {
	t.cfg.Mux.Handle(peer.KindRaft, nil) // detectLeaderExit gives up if this node accepts its dial

	t.mu.Lock() // addConn must not add to the wait group once Close is waiting for it
	t.cancelSends()
	t.mu.Unlock()
	t.closePools(func(raft.ServerID) bool { return true })
}

// Close implements raft.WithClose. It cancels all requests, closes all Raft connections and waits for the transport's
// goroutines. It does not close the Mux. Close the Mux only after the transport, because Mux.Close waits for Raft
// handlers that return only once the transport is closed.
func (t *Transport) Close() error {
	t.closeOnce.Do(func() {
		t.CancelRequests()
		t.cancel()
	})
	t.inbox.wg.Wait()
	return nil
}

// StartElection makes this node start a Raft election immediately, without a pre-vote. It does so by passing raft a
// TimeoutNow request, as in a leadership transfer. The other voters then grant their votes even if they still have
// a leader, so the caller must be sure that the leader is gone.
func (t *Transport) StartElection() {
	rpc := raft.RPC{
		RespChan: make(chan raft.RPCResponse, 1),
		Command:  &raft.TimeoutNowRequest{RPCHeader: t.RPCHeader()},
	}
	select {
	case t.inbox.raftConsumer <- rpc:
	case <-t.ctx.Done():
	}
}

func (t *Transport) Consumer() <-chan raft.RPC { return t.inbox.raftConsumer }

// LocalAddr implements raft.Transport. It returns the server ID.
func (t *Transport) LocalAddr() raft.ServerAddress { return raftAddress(t.cfg.ID) }

func (t *Transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

func (t *Transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler implements raft.Transport and does nothing. Raft's handler would run on the connection's
// goroutine and race with the main thread over term and state (hashicorp/raft #695). Heartbeats go through Consumer
// like all other requests, and rpcInbox.ackHeartbeatDuringLogWrite handles those that arrive while the main thread is
// busy.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}

// raftAddress returns the Raft address of a server, which is always its ID.
func raftAddress(id raft.ServerID) raft.ServerAddress { return raft.ServerAddress(id) }
