package admission

import (
	"container/list"
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	// SlowClientTimeout is how long a client may delay its transfer while others wait for its memory.
	SlowClientTimeout = time.Second
	// ReserveTimeout is the longest wait for memory. It leaves time to evict slow clients.
	ReserveTimeout = 2 * SlowClientTimeout
)

// Budget limits the memory used by large requests or responses. When it is exhausted, it evicts the clients that have
// delayed their transfers the longest.
type Budget struct {
	limit int // bytes
	log   *slog.Logger

	mu           sync.Mutex
	used         int
	reservations list.List   // of *Reservation, oldest first
	waiters      list.List   // of *waiter, oldest first
	recheck      *time.Timer // runs dispatch when a slow client becomes evictable; nil if not armed
}

// waiter is a goroutine that waits for memory.
type waiter struct {
	size       int           // bytes that it needs
	tryReserve func() bool   // reserves the memory if it is available; called with Budget.mu held
	admitted   chan struct{} // closed after tryReserve succeeds
}

// Reservation is the memory of one request or response.
type Reservation struct {
	budget  *Budget
	element *list.Element // nil after Release
	size    int
	since   time.Time
	evict   func() // disconnects the client; nil if the transfer is not waiting on a client
	evicted bool   // the memory will be released soon
}

// NewBudget returns a budget of limit bytes.
func NewBudget(limit int, log *slog.Logger) *Budget {
	return &Budget{limit: limit, log: log}
}

// Charge accounts for a response that is already in memory, so it never waits. Above the limit, it evicts the
// oldest clients. evict must make the write to the client fail, and must not block. The caller must call Release
// after the write.
func (b *Budget) Charge(size int, evict func()) *Reservation {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.evictFor(size, 0)
	return b.add(size, evict)
}

// Reserve reserves memory before a request is read or a response is built. It evicts clients that have delayed
// their transfers for [SlowClientTimeout], and returns nil after [ReserveTimeout] or when ctx is done. evict may be
// nil. The caller must call Release.
func (b *Budget) Reserve(ctx context.Context, size int, evict func()) (r *Reservation) {
	b.await(ctx, size, func() bool {
		if b.used+size <= b.limit {
			r = b.add(size, evict)
		}
		return r != nil
	})
	return r
}

// drain blocks while usage, including evicted transfers, is at least twice the limit. It returns false after
// ReserveTimeout or when ctx is done.
func (b *Budget) drain(ctx context.Context) bool {
	return b.await(ctx, 0, func() bool { return b.used < 2*b.limit })
}

// await calls try with b.mu held, first immediately and then whenever memory is released, and reports whether it
// succeeded in time. Meanwhile, slow clients are evicted to free size bytes.
func (b *Budget) await(ctx context.Context, size int, try func() bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if try() {
		return true
	}
	w := &waiter{size: size, tryReserve: try, admitted: make(chan struct{})}
	element := b.waiters.PushBack(w)
	if b.waiters.Len() == 1 {
		b.dispatch()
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
		b.dispatch()
	}
	return false
}

// dispatch admits every waiter that fits, oldest first, so a large one does not hold up smaller ones. It evicts
// slow clients for the oldest waiter that remains. b.mu must be held.
func (b *Budget) dispatch() {
	for e := b.waiters.Front(); e != nil; {
		w, next := e.Value.(*waiter), e.Next()
		if w.tryReserve() {
			b.waiters.Remove(e)
			close(w.admitted)
		}
		e = next
	}
	if b.recheck != nil {
		b.recheck.Stop()
		b.recheck = nil
	}
	if oldest := b.waiters.Front(); oldest != nil {
		b.recheck = time.AfterFunc(b.evictFor(oldest.Value.(*waiter).size, SlowClientTimeout), func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.dispatch()
		})
	}
}

// evictFor evicts clients that have delayed their transfers for at least minAge, oldest first, until another size
// bytes will fit. It returns the time until the next client becomes evictable, which is at most minAge. b.mu must be
// held.
func (b *Budget) evictFor(size int, minAge time.Duration) (retry time.Duration) {
	shortfall, retry := b.used+size-b.limit, minAge
	for e := b.reservations.Front(); e != nil && shortfall > 0; e = e.Next() {
		r := e.Value.(*Reservation)
		if r.evict != nil && !r.evicted {
			if age := time.Since(r.since); age < minAge {
				retry = min(retry, minAge-age)
				continue
			}
			r.evicted = true
			r.evict()
			b.log.Warn("disconnecting slow client to free memory", "limit_bytes", b.limit)
		}
		if r.evicted {
			shortfall -= r.size
		}
	}
	return retry
}

// add adds a reservation. b.mu must be held.
func (b *Budget) add(size int, evict func()) *Reservation {
	r := &Reservation{budget: b, size: size, since: time.Now(), evict: evict}
	b.used += size
	r.element = b.reservations.PushBack(r)
	return r
}

// Pin protects the reservation from eviction. Call it once the transfer no longer depends on the client.
func (r *Reservation) Pin() {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	r.evict = nil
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
		b.used -= r.size
		b.dispatch()
	}
}
