package admission

import (
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
)

// minIdleBeforeEviction is how long a connection must have been idle before it may be evicted. Without this minimum,
// clients that connect in quick succession would evict each other before any of them could send a request.
const minIdleBeforeEviction = 200 * time.Millisecond

// ConnLimiter limits the total number of open connections of several HTTP servers, so that the process does not run
// out of file descriptors.
//
// At the limit, accepting a new connection closes an idle one. Connections that have never completed an authorized
// request are closed first, and then the least recently used.
type ConnLimiter struct {
	// Alarms, if set before the first connection, receives an alarm while the limit is being reached.
	Alarms *alarm.Set

	limit int
	log   *slog.Logger

	mu          sync.Mutex
	openCount   int
	idleConns   map[net.Conn]idleConn // connections that may be evicted
	connRemoved chan struct{}         // closed when a connection is closed or evicted; nil if there are no waiters
}

// idleConn describes a connection that may be evicted.
type idleConn struct {
	idleSince       time.Time
	neverAuthorized bool // it has never sent a complete, authorized request
}

// NewConnLimiter returns a ConnLimiter that allows limit open connections.
func NewConnLimiter(limit int, log *slog.Logger) *ConnLimiter {
	return &ConnLimiter{limit: limit, log: log, idleConns: map[net.Conn]idleConn{}}
}

// OpenCount returns the number of open connections.
func (l *ConnLimiter) OpenCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.openCount
}

// ConnState is the [http.Server.ConnState] hook of a server. At the limit it blocks the server's accept loop until
// a connection has been evicted.
func (l *ConnLimiter) ConnState(c net.Conn, state http.ConnState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch state {
	case http.StateNew:
		l.openCount++
		l.idleConns[c] = idleConn{time.Now(), true}
		if l.openCount > l.limit {
			l.evictUntilSlotFreeLocked(c)
		}
	case http.StateClosed:
		l.openCount--
		l.forgetConnLocked(c)
	}
}

// SetActive records whether the server is working on a request from c. An active connection is never evicted.
//
// [http.StateActive] cannot serve this purpose. net/http also considers a connection active while its client stalls in
// the middle of a request, or is slow to read the response.
func (l *ConnLimiter) SetActive(c net.Conn, active bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if active {
		delete(l.idleConns, c)
	} else if !l.isIdle(c) {
		l.idleConns[c] = idleConn{idleSince: time.Now()}
	}
}

func (l *ConnLimiter) isIdle(c net.Conn) bool {
	_, idle := l.idleConns[c]
	return idle
}

// forgetConnLocked stops tracking a connection and wakes any blocked accept loops. l.mu must be held.
func (l *ConnLimiter) forgetConnLocked(c net.Conn) {
	delete(l.idleConns, c)
	if l.connRemoved != nil {
		close(l.connRemoved)
		l.connRemoved = nil
	}
}

// evictUntilSlotFreeLocked blocks until there is a slot for the new connection c, or until c itself is evicted. An
// evicted connection counts as open until net/http notices that it is closed. l.mu must be held, and is released while
// waiting.
func (l *ConnLimiter) evictUntilSlotFreeLocked(c net.Conn) {
	l.log.Warn("too many client connections; closing idle connections", "limit", l.limit,
		"hint", "check that clients reuse their connections")
	l.Alarms.RaiseFor(alarm.ClientConnLimitReached, alarm.RecurrenceWindow, "the limit on client connections was "+
		"recently reached; check that clients reuse their connections, or raise the limit on open files")
	for l.openCount > l.limit && l.isIdle(c) { // otherwise another listener has evicted c
		victim, grace := l.chooseConnToEvictLocked(c)
		if grace <= 0 {
			l.forgetConnLocked(victim)
			go victim.Close() // TLS sends a close message, which may take a while
			break
		}
		if l.connRemoved == nil {
			l.connRemoved = make(chan struct{})
		}
		changed := l.connRemoved
		l.mu.Unlock()
		select {
		case <-changed:
		case <-time.After(grace):
		}
		l.mu.Lock()
	}
	if l.isIdle(c) {
		l.idleConns[c] = idleConn{time.Now(), true} // restart the idle time: the server has not read from c yet
	}
}

// chooseConnToEvictLocked chooses the connection to evict so that the new connection c can be served. If no other
// connection is idle, it chooses c itself. It also returns how long the caller must wait before evicting that
// connection. l.mu must be held.
func (l *ConnLimiter) chooseConnToEvictLocked(c net.Conn) (victim net.Conn, grace time.Duration) {
	victim, oldest := c, idleConn{idleSince: l.idleConns[c].idleSince}
	for conn, idle := range l.idleConns {
		idle.neverAuthorized = idle.neverAuthorized && time.Since(idle.idleSince) >= minIdleBeforeEviction
		if conn != c && (idle.neverAuthorized && !oldest.neverAuthorized || idle.neverAuthorized == oldest.neverAuthorized && !idle.idleSince.After(oldest.idleSince)) {
			victim, oldest = conn, idle
		}
	}
	return victim, minIdleBeforeEviction - time.Since(oldest.idleSince)
}
