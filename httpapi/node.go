package httpapi

import (
	"context"
	"net"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/events"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// Node is the part of a *raftnode.Node that the API uses. Its methods are documented there and in package
// locks, and are safe for concurrent use. Errors are *raftnode.Error. A rejection by the state machine is
// not an error: it is an Outcome or an Answer with a Code.
type Node interface {
	LockService
	EventSource
	Cluster
}

var _ Node = (*raftnode.Node)(nil)

// LockService executes the commands and queries of clients.
type LockService interface {
	Do(ctx context.Context, c lease.Command) (locks.Outcome, error)
	RenewUntilChange(ctx context.Context, c lease.Command, wait time.Duration) (locks.Outcome, error)
	AcquireUntil(ctx context.Context, c lease.Command, wait time.Duration, over <-chan struct{}) (locks.Outcome, error)
	Hold(ctx context.Context, c lease.Command, wait time.Duration) (locks.Hold, locks.Outcome, error)
	Query(ctx context.Context, q lease.Query, c locks.Consistency) (lease.Answer, locks.ReadInfo, error)
	QueryChange(ctx context.Context, q lease.Query, c locks.Consistency, after uint64,
		wait time.Duration) (lease.Answer, locks.ReadInfo, error)

	// These return at once, for pipelines. Their callbacks must not block.
	Start(ctx context.Context, c lease.Command, done func(locks.Outcome, error))
	StartHold(ctx context.Context, c lease.Command, wait time.Duration, changed func(),
		done func(locks.Hold, locks.Outcome, error))
	Resume(ctx context.Context, list []lease.Command, changed func(i int),
		done func(i int, h locks.Hold, out locks.Outcome, err error))
	Withdraw(c lease.Command)

	// These use only local state.
	Leads(election string) (token lease.Token, validFor time.Duration, yes bool)
	Keeps() []locks.Keeping
	Losses() []locks.Loss
	Draining() bool
	Ending() <-chan struct{}
}

// EventSource provides event streams, from the local replica or from another member.
type EventSource interface {
	Subscribe(ctx context.Context, after *events.ID, f events.Filter) (events.Subscription, error)
	EventMembers() []string
	DialEvents(ctx context.Context, member string) (net.Conn, error)
}

// Cluster reports on the cluster and changes its membership.
type Cluster interface {
	Confirm(ctx context.Context) error // has a timeout of its own
	RemoveMember(ctx context.Context, id string) error

	// These use only local state.
	Status() raftnode.Status
	Index() uint64
	MinTTL() time.Duration
	Level() lease.Level
}
