package e2e_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sidelock/sidelock/test/support/history"
)

// observedGrant is one period during which a client held a lock, as seen by that client. All times come from one
// machine's monotonic clock.
type observedGrant struct {
	name, lease    string
	client         int
	token          uint64
	index          uint64    // Raft index of the response; 0 if unknown
	streamed       bool      // held by a stream
	immediate      bool      // granted without queueing
	requestedAt    time.Time // when the acquire request was sent
	grantedAt      time.Time // when the client learned of the grant
	safeUntil      time.Time // the client's last safe deadline, or when it sent the release
	earliestExpiry time.Time // send time of the last acknowledged renewal, plus the TTL
	latestExpiry   time.Time // response time of the last renewal, plus the TTL; expiry may lag slightly
	released       bool

	// These fields are set only for plain requests.
	ttl     time.Duration
	waited  time.Duration // how long the request that returned the grant took
	renewed bool          // a renewal was sent
	started bool          // the client has started to work
}

// observedRead is a linearizable read, or a health check in which a sidecar reported that one of its own candidates
// is the leader.
type observedRead struct {
	name           string
	healthCheck    bool
	sent, received time.Time
	token          uint64 // the holder's token; 0 if free
}

// clientHistory records what the clients of a randomized run observed. It is safe for concurrent use.
type clientHistory struct {
	mu                  sync.Mutex
	grants              []*observedGrant
	reads               []observedRead
	ok, failed, unknown int
	lastWrite           time.Time
	worstGap            time.Duration // between two acknowledged writes
	register            map[string]*observedGrant
	fencedWrites        int // writes after the deadline that the register rejected
	resumed, warned     int // streams resumed on another sidecar; jeopardy frames received
	longWaits           int // plain clients that started to work without a renewal after a wait longer than their TTL
	violations          []string
}

func newHistory() *clientHistory { return &clientHistory{register: map[string]*observedGrant{}} }

func (h *clientHistory) addViolation(format string, args ...any) {
	h.violations = append(h.violations, fmt.Sprintf(format, args...))
}

// recordAck records that a write was acknowledged at the given time.
func (h *clientHistory) recordAck(at time.Time) {
	if h.lastWrite.IsZero() {
		h.lastWrite = at
	}
	if at.After(h.lastWrite) {
		h.worstGap = max(h.worstGap, at.Sub(h.lastWrite))
		h.lastWrite = at
	}
}

// fencedWrite simulates a write to the resource that the lock protects: a register that rejects tokens lower than the
// highest it has seen.
func (h *clientHistory) fencedWrite(g *observedGrant) {
	h.mu.Lock()
	defer h.mu.Unlock()
	last := h.register[g.name]
	switch {
	case last == nil || g.token > last.token || g == last:
		h.register[g.name] = g
	case g.token == last.token:
		h.addViolation("accepted stale write: %s and %s both write %s with token %d", last.lease, g.lease, g.name, g.token)
	case time.Now().Before(g.safeUntil):
		h.addViolation("%s: token %d was rejected before its safe deadline, %d has written", g.name, g.token, last.token)
	default:
		h.fencedWrites++
	}
}

// check verifies the history and records any violations.
func (h *clientHistory) check() {
	var intervals []history.Interval
	for _, g := range h.grants {
		intervals = append(intervals, history.Interval{Name: g.name, Holder: g.lease, Token: g.token,
			RequestedAt: g.requestedAt, Start: g.grantedAt, End: g.safeUntil})
	}
	// Tokens are ordered by real time, not by the index of the response: a sidecar that retries a request
	// may respond with a later index than that of the grant.
	for _, v := range slices.Concat(history.CheckUniqueTokens(intervals), history.CheckTokenOrder(intervals),
		history.CheckExclusive(intervals)) {
		h.addViolation("%v", v)
	}
	for _, grants := range h.byName() {
		h.checkGrants(grants)
	}
	h.checkReads()
}

// byName returns each lock's grants, sorted by token.
func (h *clientHistory) byName() map[string][]*observedGrant {
	names := map[string][]*observedGrant{}
	for _, g := range h.grants {
		names[g.name] = append(names[g.name], g)
	}
	for _, grants := range names {
		slices.SortFunc(grants, func(a, b *observedGrant) int { return cmp.Compare(a.token, b.token) })
	}
	return names
}

// checkGrants checks that the indexes of one lock's grants increase with their tokens, and that no lease expired
// before its TTL.
func (h *clientHistory) checkGrants(grants []*observedGrant) {
	for i := 1; i < len(grants); i++ {
		a, b := grants[i-1], grants[i]
		if a.index != 0 && b.index != 0 && b.index <= a.index {
			h.addViolation("%s: token %d at index %d, then token %d at index %d", a.name, a.token, a.index, b.token, b.index)
		}
		if b.grantedAt.Before(a.earliestExpiry) && !a.released {
			h.addViolation("%s: token %d expired %s before its TTL after its last renewal, and %d was granted", a.name, a.token,
				a.earliestExpiry.Sub(b.grantedAt), b.token)
		}
	}
}

// checkReads checks that a read returns the holder if one certainly held the lock throughout the read, and never
// returns a holder older than one that was known to be granted before it. A health check may be stale only if the
// candidate resigned through another sidecar.
func (h *clientHistory) checkReads() {
	names := h.byName()
	kept := map[uint64]bool{} // tokens that their clients did not release
	for _, g := range h.grants {
		kept[g.token] = !g.released
	}
	for _, l := range h.reads {
		for _, g := range names[l.name] {
			switch {
			case l.healthCheck && (l.token >= g.token || !kept[l.token]):
			case !l.healthCheck && l.token != g.token && !g.grantedAt.After(l.sent) && g.safeUntil.After(l.received):
				h.addViolation("%s: a read saw token %d while %d was held", l.name, l.token, g.token)
			case l.token != 0 && l.token < g.token && g.grantedAt.Before(l.sent):
				h.addViolation("%s: a read saw token %d after %d had been granted", l.name, l.token, g.token)
			}
		}
	}
}

// handovers counts the grants that followed a grant to a different client. It also returns the longest delay between
// the expiry of an abandoned lock and its grant to a waiter.
func (h *clientHistory) handovers() (count int, latest time.Duration) {
	for _, grants := range h.byName() {
		for i := 1; i < len(grants); i++ {
			a, b := grants[i-1], grants[i]
			if a.client != b.client {
				count++
			}
			if !a.released && !b.immediate && b.requestedAt.Before(a.latestExpiry) {
				latest = max(latest, b.grantedAt.Sub(a.latestExpiry))
			}
		}
	}
	return count, latest
}

// countByKind counts the grants that were held by a stream and those that were for an election.
func (h *clientHistory) countByKind() (streams, elections int) {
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
