// Package budget shares a limited resource, such as memory or request slots, among callers so that none can starve
// another. See docs/adr/0025-charge-every-request-to-its-caller.md.
package budget

import (
	"container/list"
	"context"
	"sync"
	"time"
)

const (
	// SlowClientTimeout is how long a client may take to send a request or receive a response before it can be evicted
	// for a request that waits.
	SlowClientTimeout = time.Second
	// ReserveTimeout is how long [Budget.Reserve] waits. It exceeds SlowClientTimeout, so that slow clients can be
	// evicted before the wait times out.
	ReserveTimeout = 2 * SlowClientTimeout
	// GuaranteedSlots is the number of slots that every API key gets, even if other callers have taken all of them.
	GuaranteedSlots = 4
)

// WithinShare reports whether a caller may have the amount used while the amount free remains for others.
//
// A caller may use three times what remains free. One greedy caller thus gets three quarters of a budget, and the next
// gets three quarters of the rest. This is the rule of Choudhury and Hahne, "Dynamic Queue Length Thresholds for
// Shared-Memory Packet Switches" (1998).
func WithinShare(used, free int) bool { return used <= 3*free }

// Budget is a limited amount of slots or bytes. It is safe for concurrent use.
//
// A caller's reservations must be [WithinShare], except that its first one only has to fit. Among callers that wait,
// the one that uses least goes first. If clients have to be evicted, they belong to the caller that uses most.
type Budget struct {
	name       string
	limit      int
	guaranteed int        // what each API key gets regardless of the limit
	overdraft  *Overdraft // may be nil

	mu            sync.Mutex
	used          int
	overdrawn     int                 // part of used that is from TryOverdraw
	accounts      map[Caller]*account // callers that have reservations or waiters
	spare         *account            // saves an allocation per request of a caller that sends one at a time
	waiterCount   int
	lastTurn      uint64
	evictionTimer *time.Timer // fires when the next slow client may be evicted; nil if not armed
}

// account is one caller's part of a budget.
type account struct {
	caller    Caller
	used      int
	evicted   int       // part of used that will be released soon
	evictable list.List // of *Reservation, oldest first
	waiters   list.List // of *Reservation, oldest first
	turn      uint64    // orders the waiting callers that use the same amount
}

// Reservation is the part of a [Budget] that one request occupies. A nil Reservation occupies nothing. Its methods must
// not be called concurrently.
type Reservation struct {
	budget    *Budget // nil after Release
	account   *account
	size      int
	overdrawn bool
	admitted  chan struct{} // closed when the wait is over; nil if there was none
	transfer  *transfer     // nil unless AllowEviction was called
}

// transfer describes a reservation that lasts until a client has sent or received data.
type transfer struct {
	startedAt time.Time
	evict     func()
	element   *list.Element // in account.evictable
	evicted   bool
}

// New returns a budget of the given size. The name appears in metrics and error messages.
func New(name string, limit int) *Budget {
	return &Budget{name: name, limit: limit, accounts: map[Caller]*account{}}
}

// NewSlots is like [New], but gives every API key [GuaranteedSlots]. It is for slots that are cheap but held for long,
// so that waiting for one would not help.
func NewSlots(name string, limit int) *Budget {
	b := New(name, limit)
	b.guaranteed = GuaranteedSlots
	return b
}

// Name returns the name that the budget was created with.
func (b *Budget) Name() string { return b.name }

// Limit returns the size of the budget.
func (b *Budget) Limit() int { return b.limit }

// Used returns the total size of all reservations.
func (b *Budget) Used() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// UsedByCaller returns the total size of each caller's reservations.
func (b *Budget) UsedByCaller() map[Caller]int {
	b.mu.Lock()
	defer b.mu.Unlock()
	used := map[Caller]int{}
	for c, a := range b.accounts {
		used[c] = a.used
	}
	return used
}

// TryReserve returns a reservation, or nil if the caller would have to wait for it.
func (b *Budget) TryReserve(c Caller, size int) *Reservation {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := b.accountLocked(c)
	defer b.forgetIfUnusedLocked(a)
	next := b.nextInLineLocked()
	if a.waiters.Len() > 0 || a.used > 0 && next != nil && next.used <= a.used || !b.fitsLocked(a, size) {
		return nil
	}
	b.chargeLocked(a, size)
	return &Reservation{budget: b, account: a, size: size}
}

// Reserve is like [Budget.Await], but also returns nil after [ReserveTimeout].
func (b *Budget) Reserve(ctx context.Context, c Caller, size int) *Reservation {
	ctx, cancel := context.WithTimeout(ctx, ReserveTimeout)
	defer cancel()
	return b.Await(ctx, c, size)
}

// Await waits for a reservation, and returns nil if ctx is done first. While it waits, it evicts clients whose transfers
// have taken longer than [SlowClientTimeout]. The requests of one caller are admitted in order.
func (b *Budget) Await(ctx context.Context, c Caller, size int) *Reservation {
	if r := b.TryReserve(c, size); r != nil {
		return r
	}
	b.mu.Lock()
	a := b.accountLocked(c)
	r := &Reservation{budget: b, account: a, size: size, admitted: make(chan struct{})}
	element := a.waiters.PushBack(r)
	b.waiterCount++
	b.admitWaitersLocked()
	b.mu.Unlock()

	select {
	case <-r.admitted:
	case <-ctx.Done():
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case <-r.admitted:
		return r
	default:
	}
	a.waiters.Remove(element)
	b.waiterCount--
	b.forgetIfUnusedLocked(a)
	b.admitWaitersLocked()
	return nil
}

// ForceReserve accounts for something that already exists, such as an encoded response. It never waits or fails. If the
// budget is exceeded, it evicts clients however recently their transfers started.
func (b *Budget) ForceReserve(c Caller, size int) *Reservation {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := b.accountLocked(c)
	b.chargeLocked(a, size)
	if b.used > b.limit {
		b.evictLocked(a, 0, func(evicted int) bool { return b.used-evicted <= b.limit })
	}
	return &Reservation{budget: b, account: a, size: size}
}

func (b *Budget) accountLocked(c Caller) *account {
	a := b.accounts[c]
	if a == nil {
		b.lastTurn++
		if a = b.spare; a == nil {
			a = new(account)
		}
		b.spare = nil
		*a = account{caller: c, turn: b.lastTurn}
		b.accounts[c] = a
	}
	return a
}

func (b *Budget) forgetIfUnusedLocked(a *account) {
	if a.used == 0 && a.waiters.Len() == 0 {
		delete(b.accounts, a.caller)
		b.spare = a
	}
}

func (b *Budget) chargeLocked(a *account, size int) {
	b.used += size
	a.used += size
	b.lastTurn++
	a.turn = b.lastTurn
}

func (b *Budget) fitsLocked(a *account, size int) bool { return b.fits(a.caller, size, a.used, b.used) }

// fits reports whether c may reserve size, given what it uses and what all callers use together.
func (b *Budget) fits(c Caller, size, own, total int) bool {
	free := b.limit + b.overdrawn - total - size
	switch {
	case own+size <= b.guaranteed && c.KeyName() != "":
		return true
	case b.overdraft != nil && (own+size > b.maxShare(c) || total+size > b.overdraft.HardLimit):
		return false
	case own == 0 || c == Local:
		return free >= 0
	}
	return WithinShare(own+size, free)
}

// nextInLineLocked returns the waiting caller that uses least, or nil if none waits. A caller that uses nothing
// and whose request fits goes before all others.
func (b *Budget) nextInLineLocked() (next *account) {
	if b.waiterCount == 0 {
		return nil
	}
	lowest := 0
	for _, a := range b.accounts {
		if a.waiters.Len() == 0 {
			continue
		}
		rank := a.used
		if a.used == 0 && b.fitsLocked(a, a.oldestWaiter().size) {
			rank = -1
		}
		if next == nil || rank < lowest || rank == lowest && a.turn < next.turn {
			next = a
			lowest = rank
		}
	}
	return next
}

// admitWaitersLocked admits waiters until one does not fit, and then evicts slow clients for that one. It is not
// skipped, because a stream of small requests could otherwise starve a large one.
func (b *Budget) admitWaitersLocked() {
	if b.evictionTimer != nil {
		b.evictionTimer.Stop()
		b.evictionTimer = nil
	}
	for a := b.nextInLineLocked(); a != nil; a = b.nextInLineLocked() {
		r := a.oldestWaiter()
		if !b.fitsLocked(a, r.size) {
			b.evictForWaiterLocked(r)
			return
		}
		a.waiters.Remove(a.waiters.Front())
		b.waiterCount--
		b.chargeLocked(a, r.size)
		close(r.admitted)
	}
}

func (b *Budget) evictForWaiterLocked(r *Reservation) {
	a := r.account
	retryIn := b.evictLocked(a, SlowClientTimeout, func(evicted int) bool {
		return b.fits(a.caller, r.size, a.retained(), b.used-evicted)
	})
	if retryIn > 0 {
		b.evictionTimer = time.AfterFunc(retryIn, func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.admitWaitersLocked()
		})
	}
}

func (a *account) oldestWaiter() *Reservation { return a.waiters.Front().Value.(*Reservation) }

// retained returns what the caller will use once its evicted clients are gone.
func (a *account) retained() int { return a.used - a.evicted }

// evictLocked evicts clients until enough returns true for the total size of the evicted reservations. Each is the
// oldest client of the caller that uses most. Callers that use less than the requester are left alone.
//
// If the next client's transfer is younger than minAge, evictLocked returns the time until it may be evicted.
func (b *Budget) evictLocked(requester *account, minAge time.Duration, enough func(evicted int) bool) time.Duration {
	for {
		var heaviest *account
		evicted := 0
		for _, a := range b.accounts {
			evicted += a.evicted
			if a.evictable.Len() > 0 && (heaviest == nil || a.retained() > heaviest.retained()) {
				heaviest = a
			}
		}
		if heaviest == nil || heaviest.retained() < requester.retained() || enough(evicted) {
			return 0
		}
		r := heaviest.evictable.Front().Value.(*Reservation)
		if age := time.Since(r.transfer.startedAt); age < minAge {
			return minAge - age
		}
		heaviest.evictable.Remove(r.transfer.element)
		heaviest.evicted += r.size
		r.transfer.evicted = true
		r.transfer.evict()
	}
}

// Budget returns the budget that r is part of, or nil if r is nil or was released.
func (r *Reservation) Budget() *Budget {
	if r == nil {
		return nil
	}
	return r.budget
}

// AllowEviction declares that r now lasts until a client has sent or received data. It may be called once. The budget
// may then call evict, which must make the transfer fail, and must neither block nor use the budget.
func (r *Reservation) AllowEviction(evict func()) {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	r.transfer = &transfer{startedAt: time.Now(), evict: evict, element: r.account.evictable.PushBack(r)}
	b.admitWaitersLocked()
}

// DisableEviction undoes [Reservation.AllowEviction]. Call it once r no longer depends on the client.
func (r *Reservation) DisableEviction() {
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	r.account.evictable.Remove(r.transfer.element)
}

// Release returns the reservation to its budget. It does nothing after the first call, or if r is nil.
func (r *Reservation) Release() {
	b := r.Budget()
	if b == nil {
		return
	}
	r.budget = nil
	b.mu.Lock()
	defer b.mu.Unlock()
	a := r.account
	if r.transfer != nil {
		a.evictable.Remove(r.transfer.element)
		if r.transfer.evicted {
			a.evicted -= r.size
		}
	}
	if r.overdrawn {
		b.overdrawn -= r.size
	}
	a.used -= r.size
	b.used -= r.size
	b.forgetIfUnusedLocked(a)
	b.admitWaitersLocked()
}

// Usage describes how much of a limited resource each caller uses.
type Usage struct {
	Name     string
	Limit    int
	ByCaller map[Caller]int
}

// Usage returns the current usage of the budget.
func (b *Budget) Usage() Usage {
	return Usage{Name: b.name, Limit: b.limit, ByCaller: b.UsedByCaller()}
}

// An [Essential] request may find that its caller's share is gone. Slots cannot be set aside for it, because its client
// may come from another node, or from before a restart. It may overdraw the budget instead.
//
// An overdraft does not reduce what is free for other callers. A faulty client can also repeat essential requests, so
// each caller is still limited to about what it could reserve if it were alone.

// Overdraft limits what [Budget.TryOverdraw] may reserve.
type Overdraft struct {
	// Margin is by how much a caller may exceed its share of an otherwise unused budget. Its own new requests may have
	// taken that share, or its old connection may still be open.
	Margin int
	// HardLimit limits all reservations together.
	HardLimit int
}

// DefaultOverdraft returns the overdraft for a budget of requests that complete quickly. Half of the limit remains
// available even if two callers use all that they may.
func DefaultOverdraft(limit int) Overdraft {
	return Overdraft{Margin: limit / 4, HardLimit: limit * 5 / 2}
}

// NewSlotsWithOverdraft is like [NewSlots], for slots that a client needs in order to keep its locks.
func NewSlotsWithOverdraft(name string, limit int, o Overdraft) *Budget {
	b := NewSlots(name, limit)
	b.overdraft = &o
	return b
}

// TryAdmit is like [Budget.TryReserve], but falls back to [Budget.TryOverdraw] for an [Essential] request.
func (b *Budget) TryAdmit(c Caller, class Class, size int) *Reservation {
	if r := b.TryReserve(c, size); r != nil || class != Essential {
		return r
	}
	return b.TryOverdraw(c, size)
}

// TryOverdraw returns slots beyond the caller's share, or nil. The budget must be from [NewSlotsWithOverdraft].
func (b *Budget) TryOverdraw(c Caller, size int) *Reservation {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := b.accountLocked(c)
	defer b.forgetIfUnusedLocked(a)
	if a.used+size > b.maxShare(c)+b.overdraft.Margin || b.used+size > b.overdraft.HardLimit {
		return nil
	}
	b.chargeLocked(a, size)
	b.overdrawn += size
	return &Reservation{budget: b, account: a, size: size, overdrawn: true}
}

// IsOverdraft reports whether r, which must not be nil, is from [Budget.TryOverdraw].
func (r *Reservation) IsOverdraft() bool { return r.overdrawn }

// maxShare returns what c may reserve if there is no other caller.
func (b *Budget) maxShare(c Caller) int {
	if c == Local {
		return b.limit
	}
	return b.limit * 3 / 4
}
