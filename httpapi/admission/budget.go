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

// Budget limits the memory of large requests or responses. When it is exhausted, it evicts the clients that have
// delayed their transfers for longest.
type Budget struct {
	limit int // bytes
	log   *slog.Logger

	// Only the goroutine that holds turn waits for changed, so a release wakes one waiter and not thousands.
	turn, changed chan struct{}

	mu           sync.Mutex
	used         int
	reservations list.List // of *Reservation, oldest first
}

// Reservation is the memory of one request or response.
type Reservation struct {
	budget  *Budget
	element *list.Element // nil after Release
	size    int
	since   time.Time
	evict   func() // disconnects the client; nil while no client delays the transfer
	evicted bool   // the memory will be released soon
}

// NewBudget returns a budget of limit bytes.
func NewBudget(limit int, log *slog.Logger) *Budget {
	return &Budget{limit: limit, log: log, turn: make(chan struct{}, 1), changed: make(chan struct{}, 1)}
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
	b.await(ctx, func() (ok bool, retry time.Duration) {
		if b.used+size > b.limit {
			return false, b.evictFor(size, SlowClientTimeout)
		}
		r = b.add(size, evict)
		return true, 0
	})
	return r
}

// drain waits while evicted transfers use as much memory again as the limit allows. It returns false after
// ReserveTimeout or when ctx is done.
func (b *Budget) drain(ctx context.Context) bool {
	return b.await(ctx, func() (bool, time.Duration) { return b.used < 2*b.limit, ReserveTimeout })
}

// await calls try with b.mu held until it succeeds: after each change of the budget, and after the delay that try
// has returned. Waiters take turns in order of arrival.
func (b *Budget) await(ctx context.Context, try func() (ok bool, retry time.Duration)) bool {
	locked := func() (bool, time.Duration) {
		b.mu.Lock()
		defer b.mu.Unlock()
		return try()
	}
	if ok, _ := locked(); ok {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, ReserveTimeout)
	defer cancel()
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return false
	}
	for {
		ok, retry := locked()
		if ok {
			return true
		}
		select {
		case <-b.changed:
		case <-time.After(retry):
		case <-ctx.Done():
			return false
		}
	}
}

// evictFor evicts clients that have delayed their transfers for at least minAge, oldest first, until size more bytes
// will fit. It returns how long it takes until the next one is old enough, or ReserveTimeout if there is none to
// wait for. b.mu must be held.
func (b *Budget) evictFor(size int, minAge time.Duration) (retry time.Duration) {
	missing, retry := b.used+size-b.limit, ReserveTimeout
	for e := b.reservations.Front(); e != nil && missing > 0; e = e.Next() {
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
			missing -= r.size
		}
	}
	return retry
}

// add adds a reservation. b.mu must be held.
func (b *Budget) add(size int, evict func()) *Reservation {
	r := &Reservation{budget: b, size: size, since: time.Now(), evict: evict}
	b.used += size
	r.element = b.reservations.PushBack(r)
	signal(b.changed) // a waiter may have to evict this client later
	return r
}

// Pin records that the client no longer delays the transfer, so that it is not evicted.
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
		signal(b.changed)
	}
}
