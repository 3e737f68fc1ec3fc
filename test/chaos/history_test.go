package chaos_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sidelock/sidelock/test/support/history"
)

// grant is one time that a client held a lock, as the client knows it. All times are of one
// machine's monotonic clock.
type grant struct {
	name, lease string
	client      int
	token       uint64
	index       uint64    // at which the answer was true; 0: not known
	streamed    bool      // held by a stream
	plain       bool      // granted at once
	asked       time.Time // the acquire was sent
	from        time.Time // the client knew that it held
	until       time.Time // the client's last safe deadline, or when it sent the release
	kept        time.Time // until then it must not end by itself: when the last acknowledged renewal was sent, + TTL
	ends        time.Time // the last renewal's answer + TTL: by then, or soon after, it ends by itself
	released    bool
}

// look is one linearizable read, or a sidecar's claim that a candidate of its own leads.
type look struct {
	name      string
	claim     bool
	sent, got time.Time
	token     uint64 // of the holder; 0: free
}

// clientHistory is what the clients of a random run saw. It is safe for concurrent use.
type clientHistory struct {
	mu                  sync.Mutex
	grants              []*grant
	looks               []look
	ok, failed, unknown int
	lastWrite           time.Time
	worstGap            time.Duration // between two acknowledged writes
	register            map[string]*grant
	overlaps            int // late writes of overstayers that the register refused
	resumed, warned     int // streams: gone on with at another sidecar; holders that were in jeopardy
	violations          []string
}

func newHistory() *clientHistory { return &clientHistory{register: map[string]*grant{}} }

func (h *clientHistory) violate(format string, args ...any) {
	h.violations = append(h.violations, fmt.Sprintf(format, args...))
}

// wrote notes that a write was acknowledged at the given time.
func (h *clientHistory) wrote(at time.Time) {
	if h.lastWrite.IsZero() {
		h.lastWrite = at
	}
	if at.After(h.lastWrite) {
		h.worstGap = max(h.worstGap, at.Sub(h.lastWrite))
		h.lastWrite = at
	}
}

// write is a write to what the lock protects: a register that refuses tokens smaller than the
// greatest it has seen.
func (h *clientHistory) write(g *grant) {
	h.mu.Lock()
	defer h.mu.Unlock()
	last := h.register[g.name]
	switch {
	case last == nil || g.token > last.token || g == last:
		h.register[g.name] = g
	case g.token == last.token:
		h.violate("accepted stale write: %s and %s both write %s with token %d", last.lease, g.lease, g.name, g.token)
	case time.Now().Before(g.until):
		h.violate("%s: token %d is refused before its safe deadline, %d has written", g.name, g.token, last.token)
	default:
		h.overlaps++
	}
}

// check finds what must not be in a history.
func (h *clientHistory) check() {
	var intervals []history.Interval
	for _, g := range h.grants {
		intervals = append(intervals, history.Interval{Name: g.name, Holder: g.lease, Token: g.token,
			Requested: g.asked, Start: g.from, End: g.until})
	}
	// Tokens are ordered by real time, not by the index of the response: a sidecar that retries a request
	// may respond with a later index than that of the grant.
	for _, v := range slices.Concat(history.CheckUniqueTokens(intervals), history.CheckTokenOrder(intervals),
		history.CheckExclusive(intervals)) {
		h.violate("%v", v)
	}
	for _, grants := range h.byName() {
		h.checkOne(grants)
	}
	h.checkLooks()
}

// byName gives each lock's grants, by token.
func (h *clientHistory) byName() map[string][]*grant {
	names := map[string][]*grant{}
	for _, g := range h.grants {
		names[g.name] = append(names[g.name], g)
	}
	for _, grants := range names {
		slices.SortFunc(grants, func(a, b *grant) int { return cmp.Compare(a.token, b.token) })
	}
	return names
}

// checkOne checks that the indexes of one lock's grants increase with their tokens, and that no lease expired
// before its TTL.
func (h *clientHistory) checkOne(grants []*grant) {
	for i := 1; i < len(grants); i++ {
		a, b := grants[i-1], grants[i]
		if a.index != 0 && b.index != 0 && b.index <= a.index {
			h.violate("%s: token %d at index %d, then token %d at index %d", a.name, a.token, a.index, b.token, b.index)
		}
		if b.from.Before(a.kept) && !a.released {
			h.violate("%s: token %d ended %s before its TTL after its last renewal, and %d was granted", a.name, a.token,
				a.kept.Sub(b.from), b.token)
		}
	}
}

// checkLooks: a read sees whoever surely held all the while, and nobody older than who was known to
// hold before. A sidecar's claim that a candidate leads may be behind one thing alone, that the
// candidate gave it up through another sidecar.
func (h *clientHistory) checkLooks() {
	names := h.byName()
	kept := map[uint64]bool{} // tokens that their clients did not give up
	for _, g := range h.grants {
		kept[g.token] = !g.released
	}
	for _, l := range h.looks {
		for _, g := range names[l.name] {
			switch {
			case l.claim && (l.token >= g.token || !kept[l.token]):
			case !l.claim && l.token != g.token && !g.from.After(l.sent) && g.until.After(l.got):
				h.violate("%s: a read saw token %d while %d was held", l.name, l.token, g.token)
			case l.token != 0 && l.token < g.token && g.from.Before(l.sent):
				h.violate("%s: a read saw token %d after %d had been granted", l.name, l.token, g.token)
			}
		}
	}
}

// granted counts the grants until now. Clients may still be at work.
func (h *clientHistory) granted() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.grants)
}

// handovers counts grants that followed another client's, and finds the worst delay with which an
// abandoned lock went to one that was waiting for it.
func (h *clientHistory) handovers() (count int, latest time.Duration) {
	for _, grants := range h.byName() {
		for i := 1; i < len(grants); i++ {
			a, b := grants[i-1], grants[i]
			if a.client != b.client {
				count++
			}
			if !a.released && !b.plain && b.asked.Before(a.ends) {
				latest = max(latest, b.from.Sub(a.ends))
			}
		}
	}
	return count, latest
}

// kinds counts the grants by streams, and those in elections.
func (h *clientHistory) kinds() (streams, elections int) {
	for _, g := range h.grants {
		if g.streamed {
			streams++
		}
		if isElection(g.name) {
			elections++
		}
	}
	return streams, elections
}

func isElection(name string) bool { return strings.HasPrefix(name, "elections/") }
