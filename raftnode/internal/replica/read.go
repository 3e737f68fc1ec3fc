package replica

import (
	"cmp"
	"context"
	"math"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
)

// Query executes a linearizable query, after a quorum of voters has confirmed this node's leadership. The error is
// ErrNoQuorum, ErrNotLeader or ctx.Err().
//
// The remaining time of each lease in the result is measured from when Query was called, not from when it returns.
// A caller that counts from the time of its request therefore never overestimates a lease.
func (l *LeaderTerm) Query(ctx context.Context, q lease.Query) (lease.QueryResult, error) {
	read, err := l.VerifyRead(ctx, q.Type, ReadSender{})
	if err != nil {
		return lease.QueryResult{}, err
	}
	return read.Query(budget.CallerFrom(ctx), q)
}

// ReadSender is the node that forwarded a read. The zero value confirms nothing.
type ReadSender struct {
	ID   raft.ServerID
	Term uint64 // its current Raft term at some moment after the read started
}

// VerifiedRead is a read for which a quorum has confirmed this node's leadership.
type VerifiedRead struct {
	term      *LeaderTerm
	arrivedAt lease.ClusterTime
}

// VerifyRead is the first half of [LeaderTerm.Query], for a forwarded request, which may have to evaluate its query
// twice. It sends no message if the sender and this node are a quorum (docs/adr/0006).
func (l *LeaderTerm) VerifyRead(ctx context.Context, t lease.QueryType, from ReadSender) (read VerifiedRead, err error) {
	read = VerifiedRead{term: l, arrivedAt: l.leaderClock.peek()}
	readIndex := l.Instance.CommitIndex()
	switch {
	case t == lease.QueryBarrier:
		err = l.replicationVerifier.verify(ctx)
	case !l.readVerifier.isConfirmedBy(from):
		err = l.readVerifier.verify(ctx)
	}
	if err != nil {
		return VerifiedRead{}, err
	}
	return read, l.awaitApplied(ctx, readIndex)
}

// hasApplied reports whether every command up to index has been applied. raft's own entries do not affect reads.
func (l *LeaderTerm) hasApplied(index uint64) bool {
	last := l.fsm.LastCommandIndex()
	return last >= index || l.Instance.nonCommands.advanceAppliedIndex(last, math.MaxUint64) >= index
}

func (l *LeaderTerm) awaitApplied(ctx context.Context, index uint64) error {
	for {
		applied := l.fsm.commandApplied.Changed()
		if l.hasApplied(index) {
			return nil
		}
		select {
		case <-applied:
		case <-l.stopped:
			return ErrNotLeader
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Query evaluates a query that arrived before the call to VerifyRead. The only error is ErrNotLeader.
func (r VerifiedRead) Query(caller budget.Caller, q lease.Query) (lease.QueryResult, error) {
	a, ok := r.term.fsm.QueryUnlessDone(r.term.raftShutdownCh, caller, q, r.arrivedAt)
	if !ok {
		return a, ErrNotLeader
	}
	return a, nil
}

// maxTryQueryBytes limits TryQuery to results that take a few microseconds.
const maxTryQueryBytes = 2 << 10

// TryQuery executes a linearizable query for one small resource if that requires no waiting. Otherwise it returns false,
// and the caller should use VerifyRead.
func (l *LeaderTerm) TryQuery(q lease.Query, from ReadSender) (result lease.QueryResult, ok bool) {
	arrivedAt := l.leaderClock.peek()
	if q.Type != lease.QueryResource || !l.hasApplied(l.Instance.CommitIndex()) || !l.fsm.mu.TryRLock() {
		return result, false
	}
	defer l.fsm.mu.RUnlock()
	if !l.readVerifier.isConfirmedBy(from) { // under the lock, this also shows that Replica.Stop has not cleared the state
		return result, false
	}
	q.MaxBytes = min(cmp.Or(q.MaxBytes, maxTryQueryBytes), maxTryQueryBytes)
	result = l.fsm.state.QueryAt(q, arrivedAt)
	return result, !result.TooLarge
}
