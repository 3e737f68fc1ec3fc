// Package locks serves the clients of a sidecar. It submits their commands with retries, waits in
// the queue for them, and renews their leases. It knows which of them lead an election without a
// network request.
//
// The package reaches the replicated state only through Group. It is not for other modules: any
// release may change it.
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

// Group gives access to the replicated state.
//
// An error of Propose, of its result or of Read wraps replica.ErrNotApplied if it is certain that nothing happened.
type Group interface {
	// Admit returns a *replica.Error while this node is in no group.
	Admit() error
	// Cluster returns the ID of the cluster to which this node belongs. The cluster of an agent can
	// change.
	Cluster() string
	// Propose sends a command to the Raft leader once, and p.Done gets the result. If that leader is of another
	// cluster, Propose does not send the command, and the result's code is lease.UnknownSession. If Propose
	// returns an error, nothing was sent, and p.Done is not called.
	Propose(cluster string, p *replica.Proposal, r replica.Rank) error
	// Read asks the Raft leader once. A majority of voters confirms the leader before it answers.
	Read(ctx context.Context, q lease.Query) (lease.Answer, error)
	// ReadLocal answers from this node's replica.
	ReadLocal(q lease.Query) (lease.Answer, ReadInfo, error)
	// Watch calls notify once when w is outdated by the state of the Raft leader or, if c is Local,
	// of this node. It may call notify too early. notify must not block. stop ends the watch.
	Watch(w replica.Watch, c Consistency, notify func()) (stop func())
	// CountPlaces returns the number of places that clients hold or wait for through this sidecar.
	// known is false if neither the Raft leader nor this node's replica can answer.
	CountPlaces(ctx context.Context) (count int, known bool)
	// LeaderChanged returns a channel that is closed when the Raft leader or the connection to it
	// changes.
	LeaderChanged() <-chan struct{}
	// HasReplica reports whether this node applies the log itself.
	HasReplica() bool
}

// Config is the configuration of a Service. All fields are required.
type Config struct {
	Group       Group
	Leaderships *Leaderships
	NodeID      string
	Name        string               // of this sidecar
	Boot        func() time.Duration // a clock that counts suspended time and never runs slow
	Pauses      *replica.Pauses
	Log         *slog.Logger
	// Go runs a function in a goroutine for which the node waits when it closes. It returns false
	// if the node is closing, and does not run the function then.
	Go func(func()) bool
}

// Service serves the clients of one sidecar. All methods are safe for concurrent use.
type Service struct {
	cfg     Config
	ctx     context.Context // ends when the node closes
	session session
	renewer *renewer
	holds   holdSet

	draining atomic.Bool
	ending   context.Context // ends with EndWaits
	endWaits func()
}

// New returns a service that runs until ctx ends.
func New(ctx context.Context, cfg Config) *Service {
	s := &Service{cfg: cfg, ctx: ctx, session: session{opening: make(chan struct{}, 1)},
		holds: holdSet{byKey: map[replica.Key][]*hold{}}}
	s.ending, s.endWaits = context.WithCancel(context.Background())
	s.renewer = &renewer{service: s, hurried: replica.NewNotifier(), all: map[*renewedLease]struct{}{}}
	return s
}

// Drain makes this sidecar refuse new leases and new places at a name. Clients that have a place
// keep it, renew it and resume their holds.
func (s *Service) Drain() { s.draining.Store(true) }

// Draining reports whether Drain has been called.
func (s *Service) Draining() bool { return s.draining.Load() }

// AwaitIdle waits until clients neither hold nor wait for anything through this sidecar, and
// returns 0. Until then they can renew and release here. If ctx ends first, AwaitIdle returns the
// number of places that are left.
func (s *Service) AwaitIdle(ctx context.Context) (left int) {
	ticker := time.NewTicker(countPlacesEvery)
	defer ticker.Stop()
	for {
		count, known := s.cfg.Group.CountPlaces(ctx)
		if !known {
			count = max(left, 1) // keep the last count; at first, assume one
		}
		left = count
		if left == 0 {
			return 0
		}
		select {
		case <-ctx.Done():
			return left
		case <-ticker.C:
		}
	}
}

// EndWaits ends the requests that wait in the queue through this sidecar. Each leaves the queue,
// and is answered after that is applied. Call it before the API stops. Otherwise the closed
// connections of waiting clients would leave their places in the queue.
func (s *Service) EndWaits() {
	s.Drain()
	s.endWaits()
	for _, h := range s.holds.list() {
		h.askToClose()
	}
}

// Ending returns a channel that is closed when this sidecar ends all waits and holds.
func (s *Service) Ending() <-chan struct{} { return s.ending.Done() }

// admit returns an error if the group cannot run a command yet, or if the command needs a new lease
// or place while this sidecar drains. It adds this sidecar's ID to the attempt of an acquire. If
// the command was sent already, admit has no effect.
func (s *Service) admit(ctx context.Context, c *lease.Command, b *begun) error {
	if b != nil {
		return nil
	}
	if err := s.cfg.Group.Admit(); err != nil {
		return err
	}
	begins := c.Op == lease.OpCreateLease || c.Op == lease.OpAcquire
	if begins && s.draining.Load() && !s.hasPlace(ctx, c) {
		return replica.NewDrainingError(nil)
	}
	s.markAttempt(c)
	return nil
}

// markAttempt adds this sidecar's ID to the attempt of an acquire.
func (s *Service) markAttempt(c *lease.Command) {
	if c.Op == lease.OpAcquire && c.Attempt != 0 {
		c.Attempt = lease.AttemptThrough(s.cfg.NodeID, c.Attempt)
	}
}

// hasPlace reports whether the lease of an acquire already holds the name or waits for it. It
// returns false if no Raft leader answers.
func (s *Service) hasPlace(ctx context.Context, c *lease.Command) bool {
	if c.Op != lease.OpAcquire || c.Given&lease.GivenLease == 0 {
		return false
	}
	a, _, err := s.Query(ctx, lease.Query{Kind: lease.QueryLease, Lease: c.Lease}, Linearizable)
	return err == nil && a.Lease != nil && slices.ContainsFunc(a.Lease.Places,
		func(p lease.Place) bool { return p.Space == c.Space && p.Name == c.Name })
}
