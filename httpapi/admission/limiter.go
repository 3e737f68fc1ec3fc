package admission

import (
	"net/netip"
	"sync"

	"github.com/sidelock/sidelock/httpapi/keys"
)

// Caller identifies a client by its API key or, without one, by its address. The zero value stands for all local
// clients of an API without keys. They cannot be distinguished, so no per-caller limit applies to them.
type Caller struct {
	Key  *keys.Key
	Addr netip.Addr
}

// Limiter limits the number of concurrent requests of one kind. A single caller may use up to three quarters of
// the limit.
type Limiter struct {
	limit   int
	reserve int // slots beyond limit, see AcquireReserved

	mu       sync.Mutex
	inUse    int
	byCaller map[Caller]int
}

// NewLimiter returns a limiter with limit ordinary slots, and reserve more for [Limiter.AcquireReserved].
func NewLimiter(limit, reserve int) *Limiter {
	return &Limiter{limit: limit, reserve: reserve, byCaller: map[Caller]int{}}
}

// Ticket is one slot of a Limiter. The zero value holds none. A Ticket must not be copied while it holds a slot, nor
// used concurrently.
type Ticket struct {
	limiter *Limiter
	caller  Caller
}

// Acquire returns a ticket, or false if the limit or the caller's share of it is reached.
func (l *Limiter) Acquire(c Caller) (Ticket, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.hasSlot(c) {
		return Ticket{}, false
	}
	return l.issue(c), true
}

// AcquireReserved is like Acquire, but for a request that resumes something the caller already had. It may use the
// reserved slots, regardless of the caller's share.
func (l *Limiter) AcquireReserved(c Caller) (Ticket, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.inUse >= l.limit+l.reserve {
		return Ticket{}, false
	}
	return l.issue(c), true
}

// Force always returns a ticket, and reports whether Acquire would have succeeded. It is for requests that must be
// served even above the limit, such as renewals.
func (l *Limiter) Force(c Caller) (t Ticket, withinLimit bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	withinLimit = l.hasSlot(c)
	return l.issue(c), withinLimit
}

// InUse returns the number of tickets that have not been released.
func (l *Limiter) InUse() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.inUse
}

// hasSlot reports whether c may have another ticket. l.mu must be held.
func (l *Limiter) hasSlot(c Caller) bool {
	return l.inUse < l.limit && (c == Caller{} || l.byCaller[c] < l.limit-l.limit/4)
}

// issue counts a new ticket. l.mu must be held.
func (l *Limiter) issue(c Caller) Ticket {
	l.inUse++
	l.byCaller[c]++
	return Ticket{l, c}
}

// Limiter returns the limiter in which t holds a slot, or nil if it holds none.
func (t *Ticket) Limiter() *Limiter { return t.limiter }

// Release frees the slot. It does nothing if t holds none.
func (t *Ticket) Release() {
	l := t.limiter
	if l == nil {
		return
	}
	t.limiter = nil
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inUse--
	if l.byCaller[t.caller]--; l.byCaller[t.caller] == 0 {
		delete(l.byCaller, t.caller)
	}
}
