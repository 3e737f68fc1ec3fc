package chaos

import (
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"time"
)

// proxy forwards connections from an address of its own to a target, each through a gate.
type proxy struct {
	address  string
	listener net.Listener // nil after refuse
	target   string
	// choose returns the gate of a connection, and the bytes that it has read to find the gate.
	choose func(net.Conn) (*gate, []byte, error)

	mu    sync.Mutex
	conns map[net.Conn]func() // open connections, and how to break each
	over  bool
	work  sync.WaitGroup
}

// startProxy starts a proxy, which ends with the test.
func startProxy(t testing.TB, target string, choose func(net.Conn) (*gate, []byte, error)) *proxy {
	t.Helper()
	host, _, err := net.SplitHostPort(FreeAddresses(t, 1)[0])
	if err != nil {
		t.Fatal(err)
	}
	p := &proxy{address: host + ":0", target: target, choose: choose, conns: map[net.Conn]func(){}}
	p.listen(t)
	t.Cleanup(p.close)
	return p
}

// listen accepts connections, if the proxy does not do so already. Its port may be taken for a moment: a
// process that a test starts has the files of this one until it runs its program.
func (p *proxy) listen(t testing.TB) {
	t.Helper()
	if p.listener != nil {
		return
	}
	Until(t, askWithin, "the port of a proxy", func() (err error) {
		p.listener, err = net.Listen("tcp", p.address)
		return err
	})
	l := p.listener
	p.address = l.Addr().String()
	p.work.Go(func() { p.accept(l) })
}

// refuse makes the port refuse new connections until listen is called.
func (p *proxy) refuse() {
	if p.listener != nil {
		p.listener.Close()
		p.listener = nil
	}
}

func (p *proxy) accept(l net.Listener) {
	for {
		c, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue
		}
		if p.note(c, func() { c.Close() }) {
			p.work.Go(func() { p.serve(c) })
		}
	}
}

// note registers how to break a connection. It returns false if the proxy is closed.
func (p *proxy) note(c net.Conn, breakIt func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.over {
		breakIt()
		return false
	}
	p.conns[c] = breakIt
	return true
}

func (p *proxy) serve(c net.Conn) {
	defer func() {
		c.Close()
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.conns, c)
	}()
	_ = c.SetReadDeadline(time.Now().Add(askWithin)) // fails only if c is closed
	g, said, err := p.choose(c)
	if err != nil {
		return
	}
	_ = c.SetReadDeadline(time.Time{})
	pipe := g.admit(c)
	defer pipe.close(false)
	if p.note(c, pipe.abort) && pipe.connect(p.target, said) {
		pipe.run()
	}
}

// close stops the listener and breaks all open connections.
func (p *proxy) close() {
	p.refuse()
	p.mu.Lock()
	p.over = true
	open := slices.Collect(maps.Values(p.conns))
	p.mu.Unlock()
	for _, breakIt := range open {
		breakIt()
	}
	p.work.Wait()
}
