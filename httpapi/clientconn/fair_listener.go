package clientconn

import (
	"net"
	"net/netip"
	"slices"
	"sync"
)

// FairListener takes connections from a listener as soon as they arrive, and lets their source addresses take turns in
// Accept. It is safe for concurrent use.
//
// The kernel's backlog is first come, first served, so one host that opens thousands of connections makes all others wait
// for its TLS handshakes and evictions. Until a request arrives, only the address distinguishes callers.
type FairListener struct {
	net.Listener
	limit  int
	onDrop func(netip.Addr)

	mu        sync.Mutex
	changed   sync.Cond
	bySource  map[netip.Addr]*acceptQueue
	turns     []*acceptQueue     // the same queues, in the order in which they are served
	count     int                // of the connections in all queues
	pauses    map[netip.Addr]int // calls of Pause that are in effect
	acceptErr error              // from the underlying listener, until Accept has returned it
	closed    bool
}

// acceptQueue holds the waiting connections of one source address, oldest first. It is never empty.
type acceptQueue struct {
	source netip.Addr
	conns  []net.Conn
}

// NewFairListener starts accepting connections from l. The limit on waiting connections must be positive. Beyond it, the
// newest one in the longest queue is closed, as in Nagle's fair queueing (RFC 970), and onDrop is called with its source.
func NewFairListener(l net.Listener, limit int, onDrop func(netip.Addr)) *FairListener {
	f := &FairListener{
		Listener: l,
		limit:    limit,
		onDrop:   onDrop,
		bySource: map[netip.Addr]*acceptQueue{},
		pauses:   map[netip.Addr]int{},
	}
	f.changed.L = &f.mu
	go f.acceptLoop()
	return f
}

func (f *FairListener) acceptLoop() {
	for {
		conn, err := f.Listener.Accept()
		if err != nil {
			if closed := f.deliverError(err); closed {
				return
			}
		} else if dropped := f.enqueue(conn); dropped != nil {
			f.onDrop(sourceOf(dropped))
			dropped.Close()
		}
	}
}

// deliverError waits until Accept has returned err, so that the server's backoff also applies to the accept loop.
func (f *FairListener) deliverError(err error) (closed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.acceptErr = err
	f.changed.Broadcast()
	for f.acceptErr != nil && !f.closed {
		f.changed.Wait()
	}
	return f.closed
}

// enqueue adds conn to the queue of its source. If that exceeds the limit, it returns a connection to close.
func (f *FairListener) enqueue(conn net.Conn) (dropped net.Conn) {
	f.mu.Lock()
	defer f.mu.Unlock()
	source := sourceOf(conn)
	for f.isFilledByLocalhostLocked(source) && !f.closed {
		f.changed.Wait()
	}
	if f.closed {
		conn.Close()
		return nil
	}
	own := f.bySource[source]
	if own == nil {
		own = &acceptQueue{source: source}
	}
	if f.count >= f.limit {
		longest := slices.MaxFunc(f.turns, func(a, b *acceptQueue) int { return len(a.conns) - len(b.conns) })
		last := len(longest.conns) - 1
		if len(own.conns) >= last {
			return conn
		}
		dropped = longest.conns[last]
		longest.conns = longest.conns[:last]
		f.count--
	}
	if len(own.conns) == 0 {
		f.bySource[source] = own
		f.turns = append(f.turns, own)
	}
	own.conns = append(own.conns, conn)
	f.count++
	f.changed.Broadcast()
	return dropped
}

// isFilledByLocalhostLocked reports whether source is localhost and has filled the listener on its own. That is a burst from
// the sidecar's own application, whose connections should wait in the kernel's backlog instead of being closed. That
// applies only to a loopback listener, because other hosts would have to wait behind them.
func (f *FairListener) isFilledByLocalhostLocked(source netip.Addr) bool {
	isLocalhost := source == netip.AddrFrom4([4]byte{127, 0, 0, 1}) || source == netip.IPv6Loopback()
	queue := f.bySource[source]
	return isLocalhost && queue != nil && len(queue.conns) >= f.limit && f.Addr().(*net.TCPAddr).IP.IsLoopback()
}

// Pause makes Accept skip a source until resume is called. Pauses may overlap.
func (f *FairListener) Pause(source netip.Addr) (resume func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pauses[source]++
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.pauses[source]--; f.pauses[source] == 0 {
			delete(f.pauses, source)
			f.changed.Broadcast()
		}
	}
}

// Accept returns the oldest connection of the next source that is not paused.
func (f *FairListener) Accept() (net.Conn, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for ; !f.closed; f.changed.Wait() {
		if i := slices.IndexFunc(f.turns, func(q *acceptQueue) bool { return f.pauses[q.source] == 0 }); i >= 0 {
			return f.dequeueLocked(i), nil
		}
		if err := f.acceptErr; err != nil {
			f.acceptErr = nil
			f.changed.Broadcast()
			return nil, err
		}
	}
	return nil, net.ErrClosed
}

func (f *FairListener) dequeueLocked(turn int) net.Conn {
	queue := f.turns[turn]
	f.turns = slices.Delete(f.turns, turn, turn+1)
	conn := queue.conns[0]
	queue.conns = queue.conns[1:]
	f.count--
	f.changed.Broadcast()
	if len(queue.conns) > 0 {
		f.turns = append(f.turns, queue)
	} else {
		delete(f.bySource, queue.source)
	}
	return conn
}

// Close also closes the waiting connections.
func (f *FairListener) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	f.changed.Broadcast()
	for _, queue := range f.turns {
		for _, conn := range queue.conns {
			conn.Close()
		}
	}
	return f.Listener.Close()
}

// sourceOf returns the remote address of a TCP connection, or the zero value for any other connection.
func sourceOf(conn net.Conn) netip.Addr {
	addr, _ := conn.RemoteAddr().(*net.TCPAddr)
	return addr.AddrPort().Addr().Unmap()
}
