package admission

import (
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"
)

// idleGrace is how long a connection may stay idle even if others need its slot. Without it, clients that connect in
// quick succession would evict each other before any request is served.
const idleGrace = 200 * time.Millisecond

// ConnLimit limits the open connections of several servers together, because each uses a file descriptor. At the
// limit, accepting a connection evicts an idle one: first one that never completed an authorized request, otherwise
// the least recently used.
type ConnLimit struct {
	limit int
	log   *slog.Logger

	mu      sync.Mutex
	open    int
	idle    map[net.Conn]idleConn // connections that may be evicted
	changed chan struct{}         // closed when a connection is closed or evicted; nil if there are no waiters
}

// idleConn describes a connection that may be evicted.
type idleConn struct {
	since  time.Time
	unused bool // it has never sent a complete, authorized request
}

// NewConnLimit returns a limit of the given number of connections.
func NewConnLimit(limit int, log *slog.Logger) *ConnLimit {
	return &ConnLimit{limit: limit, log: log, idle: map[net.Conn]idleConn{}}
}

// Open returns the number of open connections.
func (l *ConnLimit) Open() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.open
}

// ConnState is the [http.Server.ConnState] hook of a server. At the limit it blocks the server's accept loop until
// a connection has been evicted.
func (l *ConnLimit) ConnState(c net.Conn, state http.ConnState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch state {
	case http.StateNew:
		l.open++
		l.idle[c] = idleConn{time.Now(), true}
		if l.open > l.limit {
			l.evictFor(c)
		}
	case http.StateClosed:
		l.open--
		l.remove(c)
	}
}

// SetActive records whether the server is doing work for the client of c, which protects c from eviction. The states
// of net/http are not sufficient: it considers a connection active after half a request, and while a client is slow
// to read.
func (l *ConnLimit) SetActive(c net.Conn, active bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if active {
		delete(l.idle, c)
	} else if !l.isIdle(c) {
		l.idle[c] = idleConn{since: time.Now()}
	}
}

func (l *ConnLimit) isIdle(c net.Conn) bool {
	_, idle := l.idle[c]
	return idle
}

// remove stops tracking a connection and wakes any blocked accept loops. l.mu must be held.
func (l *ConnLimit) remove(c net.Conn) {
	delete(l.idle, c)
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

// evictFor blocks until there is a slot for the new connection c, or until c itself is evicted. An evicted connection
// counts as open until net/http notices that it is closed. l.mu must be held, and is released while waiting.
func (l *ConnLimit) evictFor(c net.Conn) {
	l.log.Warn("too many client connections; closing idle connections", "limit", l.limit,
		"hint", "check that clients reuse their connections")
	for l.open > l.limit && l.isIdle(c) { // otherwise another listener has evicted c
		victim, grace := l.nextVictim(c)
		if grace <= 0 {
			l.remove(victim)
			go victim.Close() // TLS sends a close message, which may take a while
			break
		}
		if l.changed == nil {
			l.changed = make(chan struct{})
		}
		changed := l.changed
		l.mu.Unlock()
		select {
		case <-changed:
		case <-time.After(grace):
		}
		l.mu.Lock()
	}
	if l.isIdle(c) {
		l.idle[c] = idleConn{time.Now(), true} // its client has had no chance to send a request
	}
}

// nextVictim returns the connection to evict for c, which can be c itself, and how much longer it may stay open.
// l.mu must be held.
func (l *ConnLimit) nextVictim(c net.Conn) (victim net.Conn, grace time.Duration) {
	victim, oldest := c, idleConn{since: l.idle[c].since}
	for conn, idle := range l.idle {
		idle.unused = idle.unused && time.Since(idle.since) >= idleGrace
		if conn != c && (idle.unused && !oldest.unused || idle.unused == oldest.unused && !idle.since.After(oldest.since)) {
			victim, oldest = conn, idle
		}
	}
	return victim, idleGrace - time.Since(oldest.since)
}
