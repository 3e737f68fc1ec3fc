package events

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
)

// A snapshot is cheap to take, but retains whatever is overwritten later, up to the size of the whole state.
const (
	// maxSnapshots is the number of snapshots that subscribers may use at a time.
	maxSnapshots = 4
	// reservedSnapshots is the part of maxSnapshots that is only for callers that have none.
	reservedSnapshots = 2
)

// sharedSnapshot is a snapshot for subscribers that were admitted together. The first of them to run takes it, so it is
// never older than any of their requests.
type sharedSnapshot struct {
	users map[budget.Caller]int // number of subscribers; guarded by snapshotPool.mu

	once       sync.Once // sets the fields below
	state      lease.Snapshot
	cursor     cursor
	position   ID
	caughtUpAt time.Time
}

// snapshotRequest is one subscriber's use of a snapshot, or its wait for one.
type snapshotRequest struct {
	caller   budget.Caller
	admitted chan struct{} // closed when snapshot is set
	snapshot *sharedSnapshot
}

// snapshotPool limits the number of snapshots in use. Unlike a [budget.Budget], it admits many waiters to one slot, so
// the wait does not grow with their number. The zero value is ready to use.
type snapshotPool struct {
	mu            sync.Mutex
	inUse         int
	inUseByCaller map[budget.Caller]int // a shared snapshot counts once for each of its callers
	waiters       []*snapshotRequest
}

// acquire waits until the caller of ctx may use a snapshot. It returns nil if ctx is done first.
func (p *snapshotPool) acquire(ctx context.Context) *snapshotRequest {
	r := &snapshotRequest{caller: budget.CallerFrom(ctx), admitted: make(chan struct{})}
	p.mu.Lock()
	p.waiters = append(p.waiters, r)
	p.admitWaitersLocked()
	p.mu.Unlock()

	select {
	case <-r.admitted:
	case <-ctx.Done():
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.waiters, r); i >= 0 {
		p.waiters = slices.Delete(p.waiters, i, i+1)
		return nil
	}
	return r
}

// release must be called once for each request that acquire has returned.
func (p *snapshotPool) release(r *snapshotRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	users := r.snapshot.users
	if users[r.caller]--; users[r.caller] > 0 {
		return
	}
	delete(users, r.caller)
	if p.inUseByCaller[r.caller]--; p.inUseByCaller[r.caller] == 0 {
		delete(p.inUseByCaller, r.caller)
	}
	if len(users) == 0 {
		p.inUse--
	}
	p.admitWaitersLocked()
}

// admitWaitersLocked gives one new snapshot to all waiters whose callers may have it.
func (p *snapshotPool) admitWaitersLocked() {
	free := maxSnapshots - p.inUse
	var admitted, waiting []*snapshotRequest
	for _, r := range p.waiters {
		if free > reservedSnapshots || free > 0 && p.inUseByCaller[r.caller] == 0 {
			admitted = append(admitted, r)
		} else {
			waiting = append(waiting, r)
		}
	}
	if len(admitted) == 0 {
		return
	}
	if p.inUseByCaller == nil {
		p.inUseByCaller = map[budget.Caller]int{}
	}
	p.waiters = waiting
	p.inUse++
	snapshot := &sharedSnapshot{users: map[budget.Caller]int{}}
	for _, r := range admitted {
		if snapshot.users[r.caller]++; snapshot.users[r.caller] == 1 {
			p.inUseByCaller[r.caller]++
		}
		r.snapshot = snapshot
		close(r.admitted)
	}
}

func (p *snapshotPool) usage() budget.Usage {
	p.mu.Lock()
	defer p.mu.Unlock()
	return budget.Usage{Name: SnapshotsBudget, Limit: maxSnapshots, ByCaller: maps.Clone(p.inUseByCaller)}
}
