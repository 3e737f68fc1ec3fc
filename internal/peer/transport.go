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
	// Peer reports whether the latest configuration has this server.
	Peer(id raft.ServerID) bool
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

// Peer implements RaftView.
func (v MemberView) Peer(id raft.ServerID) bool {
	return slices.ContainsFunc(v.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id })
}

// Store is Raft's log on this node.
type Store interface {
	// Busy reports whether a StoreLogs is running, when it began, and its epoch: a number that no
	// other StoreLogs of this store has.
	Busy() (epoch uint64, since time.Time, busy bool)
	// OnBusy registers f, which is called at the start of each StoreLogs, after Busy reports it. f
	// must not block.
	OnBusy(f func())
	// Writing reports whether entries are being written or synced, and since when.
	Writing() (since time.Time, is bool)
	// Durable returns an index up to which all entries are durable. If the whole log is, it is
	// math.MaxUint64.
	Durable() uint64
	// AwaitDurable returns nil when the entry at index is durable.
	AwaitDurable(index uint64) error
}

// SuccessFunc is called for each successful AppendEntries: the peer acknowledged the request with
// this number in this term. sent is a time of TransportConfig.Boot. It is called from Raft's
// goroutines and must not block.
type SuccessFunc func(peer raft.ServerID, term, number uint64, sent time.Duration)

// TransportConfig is the configuration of a Transport.
type TransportConfig struct {
	Port  *Port
	ID    raft.ServerID // this node's ID, which is also its Raft address
	Store Store
	Log   hclog.Logger // nil: discarded

	// BeforeSend is called before data is sent on a Raft connection, requests and answers. If it
	// returns an error, the connection is closed. It may block until the disk has what the data depends
	// on; nil: it depends on nothing.
	BeforeSend func() error

	// OnStaleRaft is called when raft counts entries that it does not have. Only a restart of raft
	// on the same directory repairs that. why is the reason. It must not block; may be nil.
	OnStaleRaft func(why string)

	// OnLeaderGone is called when LeaderGone has become true. It must not block; may be nil.
	OnLeaderGone func()

	// Replaying reports whether this node is still applying the log with which it started. Peers read it
	// with IsReplaying. It must not block; may be nil.
	Replaying func() bool

	// ClusterTime returns the time that an AppendEntries of this node carries in a term. The receiver
	// calls OnClusterTime with it and the term, before it passes the request to raft. Both must not
	// block; may be nil.
	ClusterTime   func(term uint64) int64
	OnClusterTime func(term uint64, now int64)

	Boot func() time.Duration // a clock that counts suspended time, for SuccessFunc; nil: it gets 0

	ConnectTimeout time.Duration // 0: DefaultConnectTimeout
	IOTimeout      time.Duration // 0: DefaultIOTimeout
}

// Transport is the Raft transport over a Port. Server addresses are server IDs. Its sender makes
// the requests to peers, and its inbox passes the requests of peers to Raft.
//
// A Transport can be used at once. Before Bind it neither retries requests nor passes those of
// peers to Raft. raft.Raft calls Close when it shuts down. All methods are safe for concurrent use.
type Transport struct {
	sender
	inbox inbox

	cancel context.CancelFunc // of sender.ctx
	once   sync.Once
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil) // without it raft disables pre-vote
	_ raft.WithClose   = (*Transport)(nil)
)

// NewTransport returns a transport that handles the raft connections of the port.
func NewTransport(cfg TransportConfig) (*Transport, error) {
	if cfg.Port == nil || cfg.ID == "" || cfg.Store == nil {
		return nil, errors.New("peer: TransportConfig needs a Port, an ID and a Store")
	}
	cfg.Log = cmp.Or(cfg.Log, hclog.NewNullLogger())
	cfg.ConnectTimeout = cmp.Or(cfg.ConnectTimeout, DefaultConnectTimeout)
	cfg.IOTimeout = cfg.Port.Within(cmp.Or(cfg.IOTimeout, DefaultIOTimeout))
	if cfg.Boot == nil {
		cfg.Boot = func() time.Duration { return 0 }
	}
	if cfg.BeforeSend == nil {
		cfg.BeforeSend = func() error { return nil }
	}
	ctx, cancel := context.WithCancel(context.Background())
	t := &Transport{cancel: cancel, sender: sender{ctx: ctx, cfg: cfg}}
	t.commitWatch.travel = cfg.Port.Within(0)
	t.stream = newStream(ctx, cfg, t.greetBack, t.checkLeader)
	t.inner = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  t.stream,
		Logger:  cfg.Log,
		MaxPool: maxPool,
		Timeout: cfg.IOTimeout,
		// 1 turns pipelining off. A pipelined follower can silently stop receiving (hashicorp/raft
		// #612), and pipelined requests would bypass the guards in append.go. Batches compensate
		// for it.
		MaxRPCsInFlight: 1,
	})
	t.inbox = inbox{ctx: ctx, cfg: cfg, received: t.inner.Consumer(), consumer: make(chan raft.RPC), raftView: t.raftView,
		leaderGone: t.LeaderGone, bound: make(chan struct{}, 1), storeBusy: make(chan struct{}, 1)}
	t.inbox.start()
	cfg.Port.Handle(KindRaft, t.stream.serve)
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

// Forget drops the state of a peer that has left the configuration, above all its idle connections.
// Idle connections of other peers are dialed again.
func (t *Transport) Forget(id raft.ServerID) {
	t.stored.Delete(id)
	t.commitWatch.forget(id)
	t.stream.forget(id)
	t.inner.CloseStreams()
}

// Close implements raft.WithClose. It ends all requests, closes all Raft connections and waits for
// the transport's goroutines. The port stays open. Close the port after the transport, because its
// Raft connections end with the transport.
func (t *Transport) Close() error {
	t.once.Do(func() {
		t.cfg.Port.Handle(KindRaft, nil)
		t.cancel()
		t.inner.Close() // closes the stream
	})
	t.inbox.work.Wait()
	t.stream.wait()
	return nil
}

// Campaign makes this node's Raft start an election at once and without pre-votes, as in a transfer
// of leadership. Voters grant their votes even if they know a leader. So the caller must be sure
// that there is no leader.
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

// SetHeartbeatHandler implements raft.Transport and does nothing. Raft's handler would run on the
// connection's goroutine and race the main thread over term and state (hashicorp/raft #695).
// Heartbeats go through Consumer like all other requests. inbox.answerBusy answers those that
// arrive while the main thread is busy.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}

// address returns the Raft address of a server, which is always its ID.
func address(id raft.ServerID) raft.ServerAddress { return raft.ServerAddress(id) }
