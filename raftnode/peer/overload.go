package peer

import (
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// A peer is overloaded if a handshake takes slowHandshake beyond its round trips, and the peer reports at least minBacklog
	// others in progress. The time alone could be due to packet loss or to the dialing node's own lack of CPU time.
	slowHandshake = 100 * time.Millisecond
	minBacklog    = 3
	// overloadPauseFactor is the longest pause as a multiple of the time that the peer took.
	overloadPauseFactor = 20
	// overloadTTL is how long a peer then counts as overloaded. If the pauses ended with its first quick response, the crowd
	// would overload it again.
	overloadTTL = 15 * time.Second
)

// errOverloaded is returned instead of a dial during a pause.
var errOverloaded = errors.New("this node waits before it connects again")

// overloadedPeers keeps a crowd of proxies from starving a voter with their TLS handshakes. Each handshake with an overloaded
// peer is followed by a random pause, in proportion to how slow the peer was. A timeout alone does not count, because a frozen
// peer costs nothing to dial, and must be found as soon as it resumes.
// The zero value is ready to use, and all methods are safe for concurrent use.
type overloadedPeers struct {
	mu     sync.Mutex
	byAddr map[string]*overloadedPeer
}

type overloadedPeer struct {
	seenAt time.Time
	took   time.Duration // the slowest handshake that showed the overload
	// A pause applies to one kind of connection, so that a slow probe does not delay the connection to the leader that it found.
	pausedUntil map[ConnKind]time.Time
}

// isPaused reports whether addr must not be dialed now.
func (o *overloadedPeers) isPaused(addr string, k ConnKind) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	p := o.byAddr[addr]
	return p != nil && time.Now().Before(p.pausedUntil[k])
}

// record notes a handshake, and limits any resulting pause to maxPause, which must be positive. took excludes the round trips,
// and backlog is [Hello.Backlog], or 0 if the peer did not respond.
func (o *overloadedPeers) record(addr string, k ConnKind, took time.Duration, backlog int, maxPause time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.byAddr, func(_ string, p *overloadedPeer) bool { return time.Since(p.seenAt) > overloadTTL })
	p := o.byAddr[addr]
	if took >= slowHandshake && backlog >= minBacklog {
		if o.byAddr == nil {
			o.byAddr = map[string]*overloadedPeer{}
		}
		if p == nil {
			p = &overloadedPeer{pausedUntil: map[ConnKind]time.Time{}}
			o.byAddr[addr] = p
		}
		p.seenAt, p.took = time.Now(), max(p.took, took)
	}
	if p != nil {
		p.pausedUntil[k] = time.Now().Add(rand.N(min(overloadPauseFactor*p.took, maxPause)))
	}
}
