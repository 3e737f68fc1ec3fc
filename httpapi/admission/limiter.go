package admission

import (
	"net/netip"
	"sync"
)

// Caller identifies a client for per-caller limits: by its API key or, if it has none, by its address. The zero value
// represents all local clients of an API that requires no keys. Those clients cannot be distinguished, so no
// per-caller limit applies to them.
type Caller struct {
	KeyName string
	Addr    netip.Addr
}

// Limiter limits the number of concurrent requests of one kind. A single caller may use up to three quarters of
// the limit.
type Limiter struct {
	limit         int
	reservedSlots int // slots beyond limit, see AcquireReserved

	mu            sync.Mutex
	inUse         int
	inUseByCaller map[Caller]int
}

// NewLimiter returns a new Limiter. The limit parameter is the number of ordinary slots, and reserve is the number of
// extra slots that only [Limiter.AcquireReserved] can use.
func NewLimiter(limit, reserve int) *Limiter {
	return &Limiter{limit: limit, reservedSlots: reserve, inUseByCaller: map[Caller]int{}}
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
	if !l.hasFreeSlotLocked(c) {
		return Ticket{}, false
	}
	return l.issueTicketLocked(c), true
}

// AcquireReserved is like Acquire, but may also use the reserved slots, and ignores the per-caller limit. It is for a
// client that reconnects in order to keep a lock or leadership that it already holds.
func (l *Limiter) AcquireReserved(c Caller) (Ticket, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.inUse >= l.limit+l.reservedSlots {
		return Ticket{}, false
	}
	return l.issueTicketLocked(c), true
}

// ForceAcquire always returns a ticket, and reports whether Acquire would have succeeded. It is for requests that must be
// served even above the limit, such as renewals.
func (l *Limiter) ForceAcquire(c Caller) (t Ticket, withinLimit bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	withinLimit = l.hasFreeSlotLocked(c)
	return l.issueTicketLocked(c), withinLimit
}

// InUse returns the number of tickets that have not been released.
func (l *Limiter) InUse() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.inUse
}

// hasFreeSlotLocked reports whether c may have another ticket. l.mu must be held.
func (l *Limiter) hasFreeSlotLocked(c Caller) bool {
	return l.inUse < l.limit && (c == Caller{} || l.inUseByCaller[c] < l.limit-l.limit/4)
}

// issueTicketLocked counts a new ticket. l.mu must be held.
func (l *Limiter) issueTicketLocked(c Caller) Ticket {
	l.inUse++
	l.inUseByCaller[c]++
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
	if l.inUseByCaller[t.caller]--; l.inUseByCaller[t.caller] == 0 {
		delete(l.inUseByCaller, t.caller)
	}
}
