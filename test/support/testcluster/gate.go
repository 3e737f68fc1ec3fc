package testcluster

import (
	"bytes"
	"io"
	"net"
	"sync"
	"time"
)

// faultGate delays or stalls the traffic on a set of connections. A new gate lets everything through.
type faultGate struct {
	mu            sync.Mutex
	cut           bool
	responsesOnly bool // cut affects only traffic to the clients
	delay         time.Duration
	changed       chan struct{} // closed and replaced when cut or delay changes
	conns         map[*proxyConn]struct{}

	stallDials bool               // new connections never reach the target
	filters    []func(*proxyConn) // attach socket filters to an established connection
}

func newFaultGate() *faultGate {
	return &faultGate{changed: make(chan struct{}), conns: map[*proxyConn]struct{}{}}
}

// update applies change to the gate. The change also affects bytes that are already waiting.
func (g *faultGate) update(change func(*faultGate)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change(g)
	close(g.changed)
	g.changed = make(chan struct{})
}

// waitUntilDeliverable blocks until the gate lets through bytes that arrived at receivedAt. toClient gives their
// direction. It returns false if done is closed first.
func (g *faultGate) waitUntilDeliverable(receivedAt time.Time, toClient bool, done <-chan struct{}) bool {
	for {
		g.mu.Lock()
		cut := g.cut && (toClient || !g.responsesOnly)
		changed := g.changed
		remaining := time.Until(receivedAt.Add(g.delay))
		g.mu.Unlock()
		if !cut && remaining <= 0 {
			return true
		}
		var due <-chan time.Time
		var timer *time.Timer
		if !cut {
			timer = time.NewTimer(remaining)
			due = timer.C
		}
		select {
		case <-due:
		case <-changed:
		case <-done:
		}
		if timer != nil {
			timer.Stop()
		}
		select {
		case <-done:
			return false
		default:
		}
	}
}

// resetConns resets all open connections.
func (g *faultGate) resetConns() {
	g.mu.Lock()
	conns := make([]*proxyConn, 0, len(g.conns))
	for p := range g.conns {
		conns = append(conns, p)
	}
	g.mu.Unlock()
	for _, p := range conns {
		p.abort()
	}
}

// proxyConn is a proxied connection whose traffic passes through a gate in both directions.
type proxyConn struct {
	gate   *faultGate
	client net.Conn // the accepted connection
	server net.Conn // connection to the target; nil until dialed
	done   chan struct{}
	once   sync.Once
	mu     sync.Mutex // guards server
}

func (g *faultGate) addConn(client net.Conn) *proxyConn {
	p := &proxyConn{gate: g, client: client, done: make(chan struct{})}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.conns[p] = struct{}{}
	return p
}

func (g *faultGate) attachFilters(p *proxyConn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, attach := range g.filters {
		attach(p)
	}
}

// abort closes both connections with a reset.
func (p *proxyConn) abort() { p.close(true) }

// close closes both connections. Bytes that were written still arrive, unless reset is set.
func (p *proxyConn) close(reset bool) {
	p.once.Do(func() {
		close(p.done)
		p.gate.mu.Lock()
		delete(p.gate.conns, p)
		p.gate.mu.Unlock()
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range []net.Conn{p.client, p.server} {
		if c == nil {
			continue
		}
		if tcp, ok := c.(*net.TCPConn); ok && reset {
			_ = tcp.SetLinger(0) // the connection may already be closed
		}
		c.Close()
	}
}

// connect dials the target as soon as the link is not cut. It then forwards prefix, which holds the bytes already read
// from the client. It waits for the link's delay three times, to simulate the SYN, the SYN-ACK and the first data
// packet.
func (p *proxyConn) connect(target string, prefix []byte) bool {
	for range 3 {
		if !p.gate.waitUntilDeliverable(time.Now(), false, p.done) {
			return false
		}
	}
	p.gate.mu.Lock()
	stalled := p.gate.stallDials
	p.gate.mu.Unlock()
	if stalled {
		_, _ = io.Copy(io.Discard, p.client) // until the client gives up
		return false
	}
	server, err := net.DialTimeout("tcp", target, requestTimeout)
	if err != nil {
		return false
	}
	p.mu.Lock()
	p.server = server
	p.mu.Unlock()
	p.gate.attachFilters(p)
	select {
	case <-p.done: // aborted before p.server was set
		server.Close()
		return false
	default:
	}
	_, err = server.Write(prefix)
	return err == nil
}

// run forwards traffic until both directions are closed.
func (p *proxyConn) run() {
	var wg sync.WaitGroup
	wg.Go(func() { p.forward(p.server, p.client) })
	wg.Go(func() { p.forward(p.client, p.server) })
	wg.Wait()
}

// chunk is a piece of data in transit.
type chunk struct {
	bytes      []byte
	receivedAt time.Time
}

const (
	chunkBytes        = 32 << 10
	maxInflightChunks = 64 // per direction; reading stops at this limit
)

// forward copies bytes from one connection to the other through the gate. EOF is delayed like the data before it. A
// failed write resets both connections.
func (p *proxyConn) forward(to, from net.Conn) {
	chunks := make(chan chunk, maxInflightChunks)
	go func() {
		defer close(chunks)
		buf := make([]byte, chunkBytes)
		for {
			n, err := from.Read(buf)
			select {
			case chunks <- chunk{bytes.Clone(buf[:n]), time.Now()}:
			case <-p.done:
				return
			}
			if err != nil {
				return
			}
		}
	}()
	last := time.Now()
	for c := range chunks {
		last = c.receivedAt
		if !p.gate.waitUntilDeliverable(c.receivedAt, to == p.client, p.done) {
			return
		}
		if _, err := to.Write(c.bytes); err != nil {
			p.abort()
			return
		}
	}
	if p.gate.waitUntilDeliverable(last, to == p.client, p.done) {
		_ = to.(*net.TCPConn).CloseWrite() // an error surfaces in the other direction
	}
}
