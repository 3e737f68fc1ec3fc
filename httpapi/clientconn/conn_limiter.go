package clientconn

import (
	"container/list"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/internal/budget"
)

// minIdleBeforeEviction is how long a connection must have been idle before it may be evicted. Without this minimum,
// clients that connect in quick succession would evict each other before any of them could send a request.
const minIdleBeforeEviction = 200 * time.Millisecond

// minIdleOfMajorityCaller replaces minIdleBeforeEviction for a caller that has over half of the connections. The wait
// limits the rate at which the connections of all callers are accepted.
const minIdleOfMajorityCaller = 20 * time.Millisecond

// acceptBackoff is the longest pause of an accept loop while many evicted connections still have a handler. Without
// it, a flood would add handlers faster than they can finish.
const acceptBackoff = time.Millisecond

// ConnLimiter limits the total number of open connections of several HTTP servers, so that the process does not run
// out of file descriptors.
//
// At the limit, accepting a new connection closes an idle one. Connections whose caller is unknown are closed
// first, unless they are few or one caller has more than its share, and then the least recently used of the caller that
// has the most.
type ConnLimiter struct {
	// Alarms, if set before the first connection, receives an alarm while the limit is being reached.
	Alarms *alarm.Set

	limit int
	log   *slog.Logger

	mu          sync.Mutex
	conns       map[net.Conn]*trackedConn // all open connections
	unknown     connGroup                 // connections that have not sent an authorized request
	unknownFrom map[netip.Addr]int        // the number of those from each source address
	byCaller    map[budget.Caller]*connGroup
	connRemoved chan struct{} // closed when a connection is closed or evicted; nil if there are no waiters
}

// connGroup holds the connections of one caller. It keeps them in order, because new connections of all callers wait in
// the kernel's backlog while the accept loop looks for one to evict.
type connGroup struct {
	caller budget.Caller
	count  int
	idle   list.List // of *trackedConn, least recently used first
}

// add adds c as an idle connection.
func (g *connGroup) add(c *trackedConn) {
	g.count++
	c.group = g
	c.setIdle(true)
}

// oldestIdleBefore returns the group's least recently used connection, or nil if none became idle before c.
func (g *connGroup) oldestIdleBefore(c *trackedConn) *trackedConn {
	if g.idle.Len() == 0 {
		return nil
	}
	oldest := g.idle.Front().Value.(*trackedConn)
	if oldest == c || oldest.idleSince.After(c.idleSince) {
		return nil
	}
	return oldest
}

type trackedConn struct {
	conn      net.Conn
	source    netip.Addr
	group     *connGroup
	element   *list.Element // in group.idle; nil if the connection is active or evicted
	idleSince time.Time
	evicted   bool
}

func (c *trackedConn) isIdle() bool { return c.element != nil }

func (c *trackedConn) setIdle(idle bool) {
	switch {
	case idle && !c.isIdle() && !c.evicted:
		c.idleSince = time.Now()
		c.element = c.group.idle.PushBack(c)
	case !idle && c.isIdle():
		c.group.idle.Remove(c.element)
		c.element = nil
	}
}

// NewConnLimiter returns a ConnLimiter that allows limit open connections.
func NewConnLimiter(limit int, log *slog.Logger) *ConnLimiter {
	return &ConnLimiter{
		limit:       limit,
		log:         log,
		conns:       map[net.Conn]*trackedConn{},
		unknownFrom: map[netip.Addr]int{},
		byCaller:    map[budget.Caller]*connGroup{},
	}
}

// OpenCount returns the number of open connections.
func (l *ConnLimiter) OpenCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.conns)
}

// ConnState is the [http.Server.ConnState] hook of a server. At the limit it blocks the server's accept loop until
// a connection has been evicted.
func (l *ConnLimiter) ConnState(conn net.Conn, state http.ConnState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch state {
	case http.StateNew:
		c := &trackedConn{conn: conn, source: sourceOf(conn)}
		l.conns[conn] = c
		l.unknown.add(c)
		l.unknownFrom[c.source]++
		if len(l.conns) > l.limit {
			l.evictUntilSlotFreeLocked(c)
		}
	case http.StateClosed:
		l.leaveGroupLocked(l.conns[conn])
		delete(l.conns, conn)
		l.wakeAcceptLoopsLocked()
	}
}

// SetCaller charges conn to the caller of its current request. It returns false if it should be closed after the response,
// because connections are scarce and the caller has more than its share. Eviction alone would not stop a caller that
// keeps all connections busy.
func (l *ConnLimiter) SetCaller(conn net.Conn, caller budget.Caller) (keepAlive bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.conns[conn]
	group := l.byCaller[caller]
	if group == nil {
		group = &connGroup{caller: caller}
		l.byCaller[caller] = group
	}
	if c.group != group {
		l.leaveGroupLocked(c)
		group.add(c)
	}
	free := l.limit - len(l.conns)
	return free > l.limit/16 || group.count <= budget.GuaranteedSlots || budget.WithinShare(group.count, free)
}

func (l *ConnLimiter) leaveGroupLocked(c *trackedConn) {
	c.setIdle(false)
	c.group.count--
	if c.group == &l.unknown {
		if l.unknownFrom[c.source]--; l.unknownFrom[c.source] == 0 {
			delete(l.unknownFrom, c.source)
		}
	} else if c.group.count == 0 {
		delete(l.byCaller, c.group.caller)
	}
}

// SetActive records whether the server is working on a request from c. An active connection is never evicted.
//
// [http.StateActive] cannot serve this purpose. net/http also considers a connection active while its client stalls in
// the middle of a request, or is slow to read the response.
func (l *ConnLimiter) SetActive(c net.Conn, active bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns[c].setIdle(!active)
}

func (l *ConnLimiter) wakeAcceptLoopsLocked() {
	if l.connRemoved != nil {
		close(l.connRemoved)
		l.connRemoved = nil
	}
}

// evictUntilSlotFreeLocked blocks until there is a slot for the new connection c, or until c itself is evicted. An
// evicted connection counts as open until net/http notices that it is closed. l.mu must be held, and is released while
// waiting.
func (l *ConnLimiter) evictUntilSlotFreeLocked(c *trackedConn) {
	l.log.Warn("too many client connections; closing idle connections", "limit", l.limit,
		"hint", "check that clients reuse their connections")
	l.Alarms.RaiseFor(alarm.ClientConnLimitReached, alarm.RecurrenceWindow, "the limit on client connections was "+
		"recently reached; check that clients reuse their connections, or raise the limit on open files")
	for len(l.conns) > l.limit && !c.evicted { // otherwise another listener has evicted c
		victim, grace := l.chooseConnToEvictLocked(c)
		if grace <= 0 {
			victim.evicted = true
			victim.setIdle(false)
			l.wakeAcceptLoopsLocked()
			go victim.conn.Close() // TLS sends a close message, which may take a while
			break
		}
		l.awaitRemovalLocked(grace)
	}
	if len(l.conns)-1 > l.limit+l.limit/16 {
		l.awaitRemovalLocked(acceptBackoff)
	}
	// Restart the idle time, because the server has not read from c yet.
	c.setIdle(false)
	c.setIdle(true)
}

// awaitRemovalLocked releases l.mu until a connection is closed or evicted, or the timeout has passed.
func (l *ConnLimiter) awaitRemovalLocked(timeout time.Duration) {
	if l.connRemoved == nil {
		l.connRemoved = make(chan struct{})
	}
	removed := l.connRemoved
	l.mu.Unlock()
	defer l.mu.Lock()
	select {
	case <-removed:
	case <-time.After(timeout):
	}
}

// chooseConnToEvictLocked chooses the connection to evict so that the new connection c can be served. If no other
// connection is idle, it chooses c itself. It also returns how long the caller must wait before evicting that
// connection. l.mu must be held.
func (l *ConnLimiter) chooseConnToEvictLocked(c *trackedConn) (victim *trackedConn, grace time.Duration) {
	victim = c
	highest := -1
	if unknown := l.chooseUnknownLocked(c); unknown != nil {
		victim = unknown
		highest = l.unknown.count - 1 // without c
		if l.unknown.idle.Len() > l.spareUnknown() && time.Since(unknown.idleSince) >= minIdleBeforeEviction {
			// Above every caller within its share. A caller beyond it may be the reason why the request is still unread.
			highest = max(highest, l.limit*3/4+1)
		}
	}
	for _, group := range l.byCaller {
		oldest := group.oldestIdleBefore(c)
		if oldest != nil && (group.count > highest || group.count == highest && oldest.idleSince.Before(victim.idleSince)) {
			victim = oldest
			highest = group.count
		}
	}
	if victim.group != &l.unknown && victim.group.count > l.limit/2 {
		return victim, minIdleOfMajorityCaller - time.Since(victim.idleSince)
	}
	return victim, minIdleBeforeEviction - time.Since(victim.idleSince)
}

// spareUnknown returns how many connections of unknown callers eviction may pass over. The TLS handshake of a distant or
// busy client takes longer than minIdleBeforeEviction, so a flood would otherwise evict every attempt.
func (l *ConnLimiter) spareUnknown() int { return l.limit / 16 }

// chooseUnknownLocked returns one of the oldest connections of unknown callers, or nil if none became idle before c. It
// prefers the source address that has the most. It ignores the newer half, because waiting for those would stall the
// accept loop.
func (l *ConnLimiter) chooseUnknownLocked(c *trackedConn) *trackedConn {
	victim := l.unknown.oldestIdleBefore(c)
	if victim == nil {
		return nil
	}
	element := victim.element
	most := l.unknownFrom[victim.source]
	for range min(l.spareUnknown(), l.unknown.idle.Len()/2) {
		element = element.Next()
		next := element.Value.(*trackedConn)
		if next == c {
			break
		}
		if count := l.unknownFrom[next.source]; count > most {
			victim = next
			most = count
		}
	}
	return victim
}
