package peer

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// RaftView is the state of the Raft member that the transport serves. All methods are called often.
// They must be safe for concurrent use and must not block.
type RaftView interface {
	State() raft.RaftState
	CurrentTerm() uint64
	LastIndex() uint64
	CommitIndex() uint64
	AppliedIndex() uint64
	// Leader returns the Raft leader that this node follows; empty if there is none.
	Leader() raft.ServerID
	// Voters returns the voters of the latest configuration.
	Voters() []raft.ServerID
	// IsMember reports whether the server is in the latest configuration.
	IsMember(id raft.ServerID) bool
}

// MemberView is the RaftView of a Raft member.
type MemberView struct{ *raft.Raft }

var _ RaftView = MemberView{}

// Leader implements RaftView.
func (v MemberView) Leader() raft.ServerID {
	_, id := v.LeaderWithID()
	return id
}

// Voters implements RaftView.
func (v MemberView) Voters() (ids []raft.ServerID) {
	for _, s := range v.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// IsMember implements RaftView.
func (v MemberView) IsMember(id raft.ServerID) bool {
	return slices.ContainsFunc(v.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id })
}

// Store is Raft's log on this node.
type Store interface {
	// Busy reports whether a StoreLogs call is running, when it started, and a number that uniquely identifies the
	// call within this store.
	Busy() (epoch uint64, since time.Time, busy bool)
	// OnBusy registers f, which is called at the start of each StoreLogs, after Busy reports it. f
	// must not block.
	OnBusy(f func())
	// Writing reports whether entries are being written or synced, and since when.
	Writing() (since time.Time, is bool)
	// Durable returns an index up to which all entries are durable, or math.MaxUint64 if the whole log is.
	Durable() uint64
	// AwaitDurable blocks until the entry at index is durable and then returns nil.
	AwaitDurable(index uint64) error
}

// SuccessFunc is called for each successful AppendEntries with the peer, the term and the request's sequence number.
// sent is the send time according to TransportConfig.BootTime. The function is called from Raft's goroutines and must
// not block.
type SuccessFunc func(peer raft.ServerID, term, number uint64, sent time.Duration)

// TransportConfig is the configuration of a Transport.
type TransportConfig struct {
	Mux   *Mux
	ID    raft.ServerID // this node's ID, which is also its Raft address
	Store Store
	Log   hclog.Logger // if nil, logs are discarded

	// BeforeSend, if not nil, is called before any request or response data is sent on a Raft connection. It may
	// block until the state that the data depends on is durable. If it returns an error, the connection is closed.
	BeforeSend func() error

	// OnStaleRaft, if not nil, is called with a reason when raft counts entries that it does not have. The only
	// repair is to restart raft on the same directory. It must not block.
	OnStaleRaft func(why string)

	// OnLeaderDown, if not nil, is called when LeaderDown becomes true. It must not block.
	OnLeaderDown func()

	// Replaying reports whether this node is still applying the log with which it started. Peers read it
	// with IsReplaying. It must not block; may be nil.
	Replaying func() bool

	// ClusterTime returns the time that this node's AppendEntries requests carry in a term. The receiver calls
	// OnClusterTime with the term and that time before it passes the request to raft. Both may be nil, and neither
	// may block.
	ClusterTime   func(term uint64) int64
	OnClusterTime func(term uint64, now int64)

	BootTime func() time.Duration // clock for SuccessFunc that includes suspended time; if nil, always 0

	ConnectTimeout time.Duration // defaults to DefaultConnectTimeout
	IOTimeout      time.Duration // defaults to DefaultIOTimeout
}

// Transport is the Raft transport on top of a Mux. Server addresses are server IDs. Its sender makes requests to
// peers, and its inbox passes requests from peers to Raft.
//
// A Transport is usable immediately, but until Bind is called it neither retries requests nor passes incoming ones to
// Raft. raft.Raft calls Close when it shuts down. All methods are safe for concurrent use.
type Transport struct {
	sender
	inbox inbox

	cancel context.CancelFunc // cancels sender.ctx
	once   sync.Once
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil) // without it raft disables pre-vote
	_ raft.WithClose   = (*Transport)(nil)
)

// NewTransport returns a transport that handles the Raft connections of cfg.Mux.
func NewTransport(cfg TransportConfig) (*Transport, error) {
	if cfg.Mux == nil || cfg.ID == "" || cfg.Store == nil {
		return nil, errors.New("peer: TransportConfig needs a Port, an ID and a Store")
	}
	cfg.Log = cmp.Or(cfg.Log, hclog.NewNullLogger())
	cfg.ConnectTimeout = cmp.Or(cfg.ConnectTimeout, DefaultConnectTimeout)
	cfg.IOTimeout = cfg.Mux.WithRTT(cmp.Or(cfg.IOTimeout, DefaultIOTimeout))
	if cfg.BootTime == nil {
		cfg.BootTime = func() time.Duration { return 0 }
	}
	if cfg.BeforeSend == nil {
		cfg.BeforeSend = func() error { return nil }
	}
	ctx, cancel := context.WithCancel(context.Background())
	t := &Transport{cancel: cancel, sender: sender{ctx: ctx, cfg: cfg}}
	t.commitMonitor.rttAllowance = cfg.Mux.WithRTT(0)
	t.stream = newStreamLayer(ctx, cfg, t.prewarmOnConnect, t.checkLeader)
	t.inner = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  t.stream,
		Logger:  cfg.Log,
		MaxPool: maxPool,
		Timeout: cfg.IOTimeout,
		// A value of 1 disables pipelining. A pipelined follower can silently stop receiving (hashicorp/raft #612),
		// and pipelined requests would bypass the safeguards in append_entries.go. Batching makes up for it.
		MaxRPCsInFlight: 1,
	})
	t.inbox = inbox{ctx: ctx, cfg: cfg, received: t.inner.Consumer(), consumer: make(chan raft.RPC), raftView: t.raftView,
		leaderDown: t.LeaderDown, bound: make(chan struct{}, 1), storeBusy: make(chan struct{}, 1)}
	t.inbox.start()
	cfg.Mux.Handle(KindRaft, t.stream.serve)
	return t, nil
}

// Bind sets the Raft member that the transport serves. Requests from peers wait until then.
func (t *Transport) Bind(v RaftView) {
	t.view.Store(&v)
	select {
	case t.inbox.bound <- struct{}{}:
	default:
	}
}

// RemovePeer drops the state of a peer that has left the configuration, in particular its idle connections. As a side
// effect, the idle connections to other peers have to be redialed.
func (t *Transport) RemovePeer(id raft.ServerID) {
	t.peerProgress.Delete(id)
	t.commitMonitor.removePeer(id)
	t.stream.removePeer(id)
	t.inner.CloseStreams()
}

// Close implements raft.WithClose. It cancels all requests, closes all Raft connections and waits for the transport's
// goroutines. The Mux stays open. Close it after the transport, because its Raft handlers return only once the
// transport is closed.
func (t *Transport) Close() error {
	t.once.Do(func() {
		t.cfg.Mux.Handle(KindRaft, nil)
		t.cancel()
		t.inner.Close() // closes the stream layer
	})
	t.inbox.wg.Wait()
	t.stream.wait()
	return nil
}

// Campaign makes this node start an election immediately and without pre-votes, as in a leadership transfer. Voters
// grant their votes even if they have a leader, so the caller must be sure that there is none.
func (t *Transport) Campaign() {
	rpc := raft.RPC{RespChan: make(chan raft.RPCResponse, 1), Command: &raft.TimeoutNowRequest{RPCHeader: t.Header()}}
	select {
	case t.inbox.consumer <- rpc:
	case <-t.ctx.Done():
	}
}

func (t *Transport) Consumer() <-chan raft.RPC { return t.inbox.consumer }

// LocalAddr implements raft.Transport. It returns the server ID.
func (t *Transport) LocalAddr() raft.ServerAddress { return address(t.cfg.ID) }

func (t *Transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

func (t *Transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler implements raft.Transport and does nothing. Raft's handler would run on the connection's
// goroutine and race with the main thread over term and state (hashicorp/raft #695). Heartbeats go through Consumer
// like all other requests, and inbox.respondWhileBusy handles those that arrive while the main thread is busy.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}

// address returns the Raft address of a server, which is always its ID.
func address(id raft.ServerID) raft.ServerAddress { return raft.ServerAddress(id) }
