package admission

import (
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/internal/budget"
)

// minIdleBeforeEviction is how long a connection must have been idle before it may be evicted. Without this minimum,
// clients that connect in quick succession would evict each other before any of them could send a request.
const minIdleBeforeEviction = 200 * time.Millisecond

// ConnLimiter limits the total number of open connections of several HTTP servers, so that the process does not run
// out of file descriptors.
//
// At the limit, accepting a new connection closes an idle one. Connections whose caller is unknown are closed
// first, unless one caller has more than its share, and then the least recently used of the caller that has the most.
type ConnLimiter struct {
	// Alarms, if set before the first connection, receives an alarm while the limit is being reached.
	Alarms *alarm.Set

	limit int
	log   *slog.Logger

	mu            sync.Mutex
	openCount     int
	idleSince     map[net.Conn]time.Time     // connections that may be evicted
	callers       map[net.Conn]budget.Caller // connections that have sent an authorized request
	countByCaller map[budget.Caller]int
	connRemoved   chan struct{} // closed when a connection is closed or evicted; nil if there are no waiters
}

// NewConnLimiter returns a ConnLimiter that allows limit open connections.
func NewConnLimiter(limit int, log *slog.Logger) *ConnLimiter {
	return &ConnLimiter{
		limit:         limit,
		log:           log,
		idleSince:     map[net.Conn]time.Time{},
		callers:       map[net.Conn]budget.Caller{},
		countByCaller: map[budget.Caller]int{},
	}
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
		l.idleSince[c] = time.Now()
		if l.openCount > l.limit {
			l.evictUntilSlotFreeLocked(c)
		}
	case http.StateClosed:
		l.openCount--
		l.forgetCallerLocked(c)
		l.forgetConnLocked(c)
	}
}

// SetCaller charges c to the caller of its current request. It returns false if c should be closed after the response,
// because connections are scarce and the caller has more than its share. Eviction alone would not stop a caller that
// keeps all connections busy.
func (l *ConnLimiter) SetCaller(c net.Conn, caller budget.Caller) (keepAlive bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if previous, known := l.callers[c]; !known || previous != caller {
		l.forgetCallerLocked(c)
		l.callers[c] = caller
		l.countByCaller[caller]++
	}
	own := l.countByCaller[caller]
	free := l.limit - l.openCount
	return free > l.limit/16 || own <= budget.GuaranteedSlots || budget.WithinShare(own, free)
}

func (l *ConnLimiter) forgetCallerLocked(c net.Conn) {
	caller, known := l.callers[c]
	if !known {
		return
	}
	delete(l.callers, c)
	if l.countByCaller[caller]--; l.countByCaller[caller] == 0 {
		delete(l.countByCaller, caller)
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
		delete(l.idleSince, c)
	} else if !l.isIdle(c) {
		l.idleSince[c] = time.Now()
	}
}

func (l *ConnLimiter) isIdle(c net.Conn) bool {
	_, idle := l.idleSince[c]
	return idle
}

// forgetConnLocked stops tracking a connection and wakes any blocked accept loops. l.mu must be held.
func (l *ConnLimiter) forgetConnLocked(c net.Conn) {
	delete(l.idleSince, c)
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
		l.idleSince[c] = time.Now() // restart the idle time: the server has not read from c yet
	}
}

// chooseConnToEvictLocked chooses the connection to evict so that the new connection c can be served. If no other
// connection is idle, it chooses c itself. It also returns how long the caller must wait before evicting that
// connection. l.mu must be held.
func (l *ConnLimiter) chooseConnToEvictLocked(c net.Conn) (victim net.Conn, grace time.Duration) {
	victim = c
	unknownCount := l.openCount - len(l.callers) - 1 // without c
	highest := -1
	now := time.Now()
	for conn, since := range l.idleSince {
		if conn == c || since.After(l.idleSince[c]) {
			continue
		}
		rank := unknownCount
		if caller, known := l.callers[conn]; known {
			rank = l.countByCaller[caller]
		} else if now.Sub(since) >= minIdleBeforeEviction {
			// Above every caller within its share. A caller beyond it may be the reason why the request is still unread.
			rank = max(rank, l.limit*3/4+1)
		}
		if rank > highest || rank == highest && since.Before(l.idleSince[victim]) {
			victim = conn
			highest = rank
		}
	}
	return victim, minIdleBeforeEviction - now.Sub(l.idleSince[victim])
}
