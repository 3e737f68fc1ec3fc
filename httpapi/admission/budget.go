package admission

import (
	"container/list"
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	// SlowClientTimeout is how long a client may take to send a request or receive a response before it can be
	// disconnected to free memory for others.
	SlowClientTimeout = time.Second
	// ReserveTimeout is the maximum time to wait for memory. It exceeds SlowClientTimeout, so that slow clients can be
	// evicted before the wait times out.
	ReserveTimeout = 2 * SlowClientTimeout
)

// MemoryBudget limits the total memory used by large requests or responses. When it is exhausted, it frees memory by
// evicting clients, that is, by disconnecting them. It starts with the client whose transfer has been in progress the
// longest.
type MemoryBudget struct {
	limitBytes int // bytes
	log        *slog.Logger

	mu            sync.Mutex
	usedBytes     int
	reservations  list.List   // of *Reservation, oldest first
	waiters       list.List   // of *waiter, oldest first
	evictionTimer *time.Timer // fires when the next slow client may be evicted; nil if not armed
}

// memoryWaiter is a goroutine that waits for memory.
type memoryWaiter struct {
	size       int           // bytes that it needs
	tryReserve func() bool   // reserves the memory if it is available; called with the budget's mutex held
	admitted   chan struct{} // closed after tryReserve succeeds
}

// Reservation is the share of a [MemoryBudget] that one request or response occupies.
type Reservation struct {
	budget           *MemoryBudget
	element          *list.Element // nil after Release
	size             int
	createdAt        time.Time
	disconnectClient func() // disconnects the client; nil if the reservation cannot be evicted
	evicted          bool   // the memory will be released soon
}

// NewMemoryBudget returns a budget of limit bytes.
func NewMemoryBudget(limit int, log *slog.Logger) *MemoryBudget {
	return &MemoryBudget{limitBytes: limit, log: log}
}

// ForceReserve reserves memory for a response that has already been built. It never waits or fails. If the budget is
// exceeded, it evicts the clients with the oldest reservations.
//
// The evict function is called if the budget later evicts this reservation. It must make the write to the client fail,
// and must not block. The caller must call Release after the write.
func (b *MemoryBudget) ForceReserve(size int, evict func()) *Reservation {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.evictSlowClientsLocked(size, 0)
	return b.addReservationLocked(size, evict)
}

// Reserve reserves memory before a request is read or a response is built. If the budget is exhausted, it waits, and
// evicts clients whose transfers have taken longer than [SlowClientTimeout]. It returns nil after [ReserveTimeout] or
// when ctx is done.
//
// The evict function is called if the budget later evicts this reservation. If it is nil, the reservation is never
// evicted. The caller must call Release.
func (b *MemoryBudget) Reserve(ctx context.Context, size int, evict func()) (r *Reservation) {
	b.waitForMemory(ctx, size, func() bool {
		if b.usedBytes+size <= b.limitBytes {
			r = b.addReservationLocked(size, evict)
		}
		return r != nil
	})
	return r
}

// waitUntilBelowTwiceLimit blocks until less than twice the limit is in use. Usage can exceed the limit because the
// memory of an evicted client stays in use until its write has failed. It returns false after ReserveTimeout or when
// ctx is done.
func (b *MemoryBudget) waitUntilBelowTwiceLimit(ctx context.Context) bool {
	return b.waitForMemory(ctx, 0, func() bool { return b.usedBytes < 2*b.limitBytes })
}

// waitForMemory blocks until the try function returns true. It calls try with b.mu held, first immediately and then
// whenever memory is released. While it waits, slow clients are evicted to free the number of bytes given by size. It
// returns false after ReserveTimeout or when ctx is done.
func (b *MemoryBudget) waitForMemory(ctx context.Context, size int, try func() bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if try() {
		return true
	}
	w := &memoryWaiter{size: size, tryReserve: try, admitted: make(chan struct{})}
	element := b.waiters.PushBack(w)
	if b.waiters.Len() == 1 {
		b.admitWaitersLocked()
	}

	b.mu.Unlock()
	select {
	case <-w.admitted:
	case <-time.After(ReserveTimeout):
	case <-ctx.Done():
	}
	b.mu.Lock()

	select {
	case <-w.admitted:
		return true
	default:
	}
	oldest := element == b.waiters.Front()
	b.waiters.Remove(element)
	if oldest {
		b.admitWaitersLocked()
	}
	return false
}

// admitWaitersLocked gives memory to every waiter whose request fits, oldest first. A waiter that does not fit is
// skipped, so that it does not block smaller ones. If any waiters remain, slow clients are evicted to free memory for
// the oldest. b.mu must be held.
func (b *MemoryBudget) admitWaitersLocked() {
	for e := b.waiters.Front(); e != nil; {
		w, next := e.Value.(*memoryWaiter), e.Next()
		if w.tryReserve() {
			b.waiters.Remove(e)
			close(w.admitted)
		}
		e = next
	}
	if b.evictionTimer != nil {
		b.evictionTimer.Stop()
		b.evictionTimer = nil
	}
	if oldest := b.waiters.Front(); oldest != nil {
		b.evictionTimer = time.AfterFunc(b.evictSlowClientsLocked(oldest.Value.(*memoryWaiter).size, SlowClientTimeout), func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.admitWaitersLocked()
		})
	}
}

// evictSlowClientsLocked disconnects clients, oldest reservation first, until a new reservation of the given size will
// fit in the budget. It skips reservations that are younger than minAge. It returns how long to wait before trying
// again, which is at most minAge. b.mu must be held.
func (b *MemoryBudget) evictSlowClientsLocked(size int, minAge time.Duration) (retry time.Duration) {
	shortfall, retry := b.usedBytes+size-b.limitBytes, minAge
	for e := b.reservations.Front(); e != nil && shortfall > 0; e = e.Next() {
		r := e.Value.(*Reservation)
		if r.disconnectClient != nil && !r.evicted {
			if age := time.Since(r.createdAt); age < minAge {
				retry = min(retry, minAge-age)
				continue
			}
			r.evicted = true
			r.disconnectClient()
			b.log.Warn("disconnecting slow client to free memory", "limit_bytes", b.limitBytes)
		}
		if r.evicted {
			shortfall -= r.size
		}
	}
	return retry
}

// addReservationLocked adds a reservation. b.mu must be held.
func (b *MemoryBudget) addReservationLocked(size int, evict func()) *Reservation {
	r := &Reservation{budget: b, size: size, createdAt: time.Now(), disconnectClient: evict}
	b.usedBytes += size
	r.element = b.reservations.PushBack(r)
	return r
}

// DisableEviction protects the reservation from eviction. Call it once the transfer no longer depends on the client.
func (r *Reservation) DisableEviction() {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	r.disconnectClient = nil
}

// Release returns the memory to the budget. It does nothing after the first call, or if r is nil.
func (r *Reservation) Release() {
	if r == nil {
		return
	}
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.element != nil {
		b.reservations.Remove(r.element)
		r.element = nil
		b.usedBytes -= r.size
		b.admitWaitersLocked()
	}
}
