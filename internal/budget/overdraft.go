package budget

// A client that reconnects may find that other callers have taken its slots. Slots cannot be set aside for it, because
// it may come from another node, or from before a restart. It may overdraw the budget instead.
//
// An overdraft does not reduce what is free for other callers. Any caller can claim to be reconnecting, so each is still
// limited to about what it could reserve if it were alone.

// Overdraft limits what [Budget.TryOverdraw] may reserve.
type Overdraft struct {
	// Margin is by how much a caller may exceed its share of an otherwise unused budget. Its own new requests may have
	// taken that share, or its old connection may still be open.
	Margin int
	// HardLimit limits all reservations together.
	HardLimit int
}

// NewSlotsWithOverdraft is like [NewSlots], for slots that a client needs in order to keep its locks.
func NewSlotsWithOverdraft(name string, limit int, o Overdraft) *Budget {
	b := NewSlots(name, limit)
	b.overdraft = &o
	return b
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

// maxShare returns what c may reserve if there is no other caller.
func (b *Budget) maxShare(c Caller) int {
	if c == Local {
		return b.limit
	}
	return b.limit * 3 / 4
}
