package peer

import (
	"fmt"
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
	// overloadTTL is how long a peer then counts as overloaded, unless its handshakes become quick again.
	overloadTTL = 15 * time.Second
)

// CheckOverload returns an error while this node should not dial addr for a connection of kind k, because the peer there is
// overloaded. Loops that keep dialing until they reach a leader call it before each dial. Dials themselves never wait.
func (m *Mux) CheckOverload(addr string, k ConnKind) error {
	if m.maxOverloadPause() > 0 && m.overload.isPaused(addr, k) {
		return fmt.Errorf("peer %s is overloaded, so this node waits before it connects again", addr)
	}
	return nil
}

func (m *Mux) maxOverloadPause() time.Duration {
	if m.cfg.MaxOverloadPause == nil {
		return 0
	}
	return m.cfg.MaxOverloadPause()
}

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
	took   time.Duration // its slowest handshake, halved by each quick one, so that the crowd does not return at once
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
	} else if p != nil && took < slowHandshake {
		p.took /= 2
	}
	if p != nil && p.took >= slowHandshake {
		p.pausedUntil[k] = time.Now().Add(rand.N(min(overloadPauseFactor*p.took, maxPause)))
	}
}
