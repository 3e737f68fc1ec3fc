package admission

import (
	"context"
	"sync"

	"github.com/sidelock/sidelock/internal/budget"
)

const (
	// maxDialsPerMember is the number of handshakes for event streams that a proxy has in progress with one member. A
	// member rejects every peer connection while too many are pending, and does not know their callers yet.
	maxDialsPerMember = 4
	// UpstreamDialsBudget is the name of that limit in metrics.
	UpstreamDialsBudget = "upstream_dials"
)

// UpstreamDials shares a proxy's dials among callers. Each member has its own budget, so that an unreachable one does not
// delay dials to the others. The zero value is ready to use.
type UpstreamDials struct {
	mu       sync.Mutex
	byMember map[string]*memberDials
}

type memberDials struct {
	slots *budget.Budget
	users int // requests that have a slot or wait for one
}

// Reserve is like [budget.Budget.Reserve] for one of the member's slots. It returns nil if the caller gets none.
func (d *UpstreamDials) Reserve(ctx context.Context, c budget.Caller, member string) (release func()) {
	slot := d.addUsers(member, 1).Reserve(ctx, c, 1)
	if slot == nil {
		d.addUsers(member, -1)
		return nil
	}
	return func() {
		slot.Release()
		d.addUsers(member, -1)
	}
}

// addUsers returns the budget of a member, which exists only while it has users.
func (d *UpstreamDials) addUsers(member string, delta int) *budget.Budget {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byMember == nil {
		d.byMember = map[string]*memberDials{}
	}
	m := d.byMember[member]
	if m == nil {
		m = &memberDials{slots: budget.New(UpstreamDialsBudget, maxDialsPerMember)}
		d.byMember[member] = m
	}
	if m.users += delta; m.users == 0 {
		delete(d.byMember, member)
	}
	return m.slots
}

// Usage returns each caller's highest usage at any member.
func (d *UpstreamDials) Usage() budget.Usage {
	d.mu.Lock()
	defer d.mu.Unlock()
	highest := map[budget.Caller]int{}
	for _, m := range d.byMember {
		for c, used := range m.slots.UsedByCaller() {
			highest[c] = max(highest[c], used)
		}
	}
	return budget.Usage{Name: UpstreamDialsBudget, Limit: maxDialsPerMember, ByCaller: highest}
}
