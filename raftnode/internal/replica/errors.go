package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// Error codes for replication failures, in addition to the codes of package lease. All except CodeOutcomeUnknown
// guarantee that the request had no effect.
const (
	CodeNoLeader       lease.Code = "no_leader"       // no leader accepted the request in time
	CodeNoQuorum       lease.Code = "no_quorum"       // the leader could not verify its leadership
	CodeNodeNotReady   lease.Code = "not_ready"       // this node has not joined or caught up
	CodeOverloaded     lease.Code = "overloaded"      // a bounded queue is full
	CodeDraining       lease.Code = "draining"        // this node is shutting down
	CodeOutcomeUnknown lease.Code = "outcome_unknown" // the request may have been applied; retry with the same lease
)

// Error is a replication failure. Unless its Code is CodeOutcomeUnknown, the request had no effect.
type Error struct {
	Code      lease.Code
	Detail    string // human-readable description and advice
	Err       error  // the cause, if any; never shown to clients
	Budget    string // for CodeOverloaded, the name in metrics of this node's limit; empty for those of the Raft leader
	Permanent bool   // no retry on this node can succeed, although the code usually means that one may
}

func (e *Error) Error() string {
	if e.Err != nil {
		return string(e.Code) + ": " + e.Detail + ": " + e.Err.Error()
	}
	return string(e.Code) + ": " + e.Detail
}

func (e *Error) Unwrap() error { return e.Err }

// ErrNotApplied means that a command has not been applied and never will be. Every error that gives this guarantee
// wraps it.
var ErrNotApplied = errors.New("request was not applied")

// Reasons why a command or a query had no effect.
var (
	ErrQueueFull = fmt.Errorf("command queue is full: %w", ErrNotApplied)
	ErrNotLeader = fmt.Errorf("node is not the Raft leader: %w", ErrNotApplied)
	ErrNoQuorum  = fmt.Errorf("no quorum of voters responded: %w", ErrNotApplied)
	ErrClosing   = fmt.Errorf("node is shutting down: %w", ErrNotApplied)
)

// NewDrainingError returns the error for a request that is rejected because the node is shutting down.
func NewDrainingError(cause error) *Error {
	return &Error{
		Code:   CodeDraining,
		Detail: "this sidecar is shutting down; use another sidecar, or retry after it restarts",
		Err:    cause,
	}
}

// RetryBackoff is the delay before a failed request is retried, unless the Raft leader changes sooner.
const RetryBackoff = 20 * time.Millisecond

// AwaitRetry waits before a failed request is retried. It returns nil after RetryBackoff, or as soon as
// leaderChanged is closed. It returns ctx.Err() if ctx is done first, and ErrClosing if the closing context is done
// first.
func AwaitRetry(ctx, closing context.Context, leaderChanged <-chan struct{}) error {
	timer := time.NewTimer(RetryBackoff)
	defer timer.Stop()
	select {
	case <-leaderChanged:
	case <-timer.C:
	case <-ctx.Done():
		return ctx.Err()
	case <-closing.Done():
		return ErrClosing
	}
	return nil
}
