// Package locks implements the lock and election operations that a sidecar offers its clients. It submits their
// commands to Raft with retries and deduplication, waits in lock queues on their behalf, and renews their leases. It
// also tracks which local candidates lead an election, so that a leader check needs no network request.
//
// The package accesses the replicated state only through [ReplicatedState]. It is not intended for use by other
// modules, and any release may change it.
package locks

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// ReplicatedState provides access to the cluster's replicated state machine.
//
// An error from Propose, from a proposal's result, or from Read wraps [replica.ErrNotApplied] if the operation is
// known to have had no effect.
type ReplicatedState interface {
	// Admit returns a *replica.Error until the node has joined a cluster.
	Admit() error
	// Cluster returns the ID of the cluster that this node belongs to. On a proxy, the ID can change.
	Cluster() string
	// Propose sends a command to the Raft leader without retrying and passes the result to p.Done. If the leader
	// belongs to a different cluster, the command is not sent and the result code is lease.UnknownSession. If Propose
	// returns an error, nothing was sent and p.Done is not called.
	Propose(cluster string, p *replica.Proposal, r replica.QueueOptions) error
	// Read sends a linearizable query to the Raft leader without retrying. The leader verifies its leadership with a
	// quorum before it responds.
	Read(ctx context.Context, q lease.Query) (lease.QueryResult, error)
	// ReadLocal serves a query from this node's replica.
	ReadLocal(q lease.Query) (lease.QueryResult, ReadInfo, error)
	// Watch calls notify once, when the state no longer matches w. It watches the Raft leader's state, or this node's
	// if c is Local. Spurious notifications are possible, and notify must not block. Calling stop cancels the watch.
	Watch(w replica.Watch, c Consistency, notify func()) (stop func())
	// CountPlaces returns the number of claims, held or queued, that clients have made through this sidecar. known is
	// false if neither the Raft leader nor the local replica can provide it.
	CountPlaces(ctx context.Context) (count int, known bool)
	// LeaderChanged returns a channel that is closed when the Raft leader or the connection to it
	// changes.
	LeaderChanged() <-chan struct{}
	// HasReplica reports whether this node applies the log itself.
	HasReplica() bool
}

// Config is the configuration of a Service. All fields are required.
type Config struct {
	State     ReplicatedState
	Elections *ElectionCache
	NodeID    string
	Name      string               // name of this sidecar
	BootTime  func() time.Duration // clock that includes suspended time and never runs slow
	Pauses    *replica.PauseDetector
	Log       *slog.Logger
	// Go runs a function in a goroutine that the node waits for when it closes. If the node is already closing, Go
	// returns false without running the function.
	Go func(func()) bool
}

// Service serves the clients of one sidecar. All methods are safe for concurrent use.
type Service struct {
	cfg     Config
	ctx     context.Context // canceled when the node closes
	session dedupSession
	renewer *renewer
	holds   holdSet

	draining      atomic.Bool
	shutdownCtx   context.Context // canceled by CancelWaits
	beginShutdown func()
}

// New returns a Service that runs until ctx is done.
func New(ctx context.Context, cfg Config) *Service {
	s := &Service{cfg: cfg, ctx: ctx, session: dedupSession{opening: make(chan struct{}, 1)},
		holds: holdSet{byKey: map[replica.WatchKey][]*hold{}}}
	s.shutdownCtx, s.beginShutdown = context.WithCancel(context.Background())
	s.renewer = &renewer{service: s, wake: replica.NewNotifier(), tracked: map[*trackedLease]struct{}{}}
	return s
}

// Drain makes this sidecar reject new leases and new claims. Clients can still keep and renew their existing claims
// and resume their holds.
func (s *Service) Drain() { s.draining.Store(true) }

// Draining reports whether Drain has been called.
func (s *Service) Draining() bool { return s.draining.Load() }

// AwaitIdle blocks until no client holds or waits for anything through this sidecar, and then returns 0. Clients can
// renew and release in the meantime. If ctx is done first, AwaitIdle returns the number of remaining claims.
func (s *Service) AwaitIdle(ctx context.Context) (remaining int) {
	ticker := time.NewTicker(idlePollInterval)
	defer ticker.Stop()
	for {
		count, known := s.cfg.State.CountPlaces(ctx)
		if !known {
			count = max(remaining, 1) // keep the last count, or assume one claim
		}
		remaining = count
		if remaining == 0 {
			return 0
		}
		select {
		case <-ctx.Done():
			return remaining
		case <-ticker.C:
		}
	}
}

// CancelWaits cancels all requests that are queued through this sidecar. Each request is dequeued and gets its
// response once that has been applied. Call it before stopping the API server; otherwise the claims of waiting
// clients would stay queued after their connections close.
func (s *Service) CancelWaits() {
	s.Drain()
	s.beginShutdown()
	for _, h := range s.holds.list() {
		h.requestClose()
	}
}

// ShutdownCh returns a channel that is closed when this sidecar cancels all waits and holds.
func (s *Service) ShutdownCh() <-chan struct{} { return s.shutdownCtx.Done() }

// checkAdmission returns an error if the cluster cannot accept commands yet, or if the command would create a lease
// or claim while this sidecar is draining. It also tags an acquire with this sidecar's ID. It does nothing if the
// command has already been sent.
func (s *Service) checkAdmission(ctx context.Context, c *lease.Command, first *firstAttempt) error {
	if first != nil {
		return nil
	}
	if err := s.cfg.State.Admit(); err != nil {
		return err
	}
	createsState := c.Op == lease.OpCreateLease || c.Op == lease.OpAcquire
	if createsState && s.draining.Load() && !s.hasClaim(ctx, c) {
		return replica.NewDrainingError(nil)
	}
	s.tagAttempt(c)
	return nil
}

// tagAttempt adds this sidecar's ID to the attempt ID of an acquire command.
func (s *Service) tagAttempt(c *lease.Command) {
	if c.Op == lease.OpAcquire && c.Attempt != 0 {
		c.Attempt = lease.NewAttemptID(s.cfg.NodeID, c.Attempt)
	}
}

// hasClaim reports whether the lease of an acquire command already holds or waits for the resource. It returns false
// if no Raft leader responds.
func (s *Service) hasClaim(ctx context.Context, c *lease.Command) bool {
	if c.Op != lease.OpAcquire || c.Fields&lease.FieldLease == 0 {
		return false
	}
	a, _, err := s.Query(ctx, lease.Query{Kind: lease.QueryLease, Lease: c.Lease}, Linearizable)
	return err == nil && a.Lease != nil && slices.ContainsFunc(a.Lease.Claims,
		func(p lease.Claim) bool { return p.Space == c.Space && p.Name == c.Name })
}
