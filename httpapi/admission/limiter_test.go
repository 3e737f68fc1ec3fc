package admission

import (
	"net/netip"
	"testing"
)

func TestLimiter_OneCaller_LeavesAQuarterForOthers(t *testing.T) {
	l := NewLimiter(8, 1)
	greedy, other := Caller{Addr: netip.MustParseAddr("192.0.2.1")}, Caller{Addr: netip.MustParseAddr("192.0.2.2")}
	var tickets []Ticket
	fill := func(acquire func(Caller) (Ticket, bool), c Caller) (n int) {
		for ticket, ok := acquire(c); ok; ticket, ok = acquire(c) {
			tickets, n = append(tickets, ticket), n+1
		}
		return n
	}
	if got := [3]int{fill(l.Acquire, greedy), fill(l.Acquire, other), fill(l.AcquireReserved, greedy)}; got != [3]int{6, 2, 1} {
		t.Errorf("got %v tickets", got)
	}
	forced, withinLimit := l.ForceAcquire(other)
	if withinLimit || l.InUse() != 10 {
		t.Errorf("forced: within the limit %v, %d in use", withinLimit, l.InUse())
	}
	for _, ticket := range append(tickets, forced) {
		ticket.Release()
		ticket.Release()
	}
	if l.InUse() != 0 || len(l.inUseByCaller) != 0 {
		t.Errorf("%d in use by %d callers after all were released", l.InUse(), len(l.inUseByCaller))
	}
}
