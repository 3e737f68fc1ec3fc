package simnet

import (
	"context"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"
)

// initialSYNBackoff is how long a dial waits before its first retry. The backoff doubles, as in Linux, so a dial that
// starts during a partition may remain blocked after the partition heals.
const initialSYNBackoff = time.Second

// Host is one host's view of the network.
type Host struct {
	net  *Net
	name string
}

// Name returns the host's name, which is also the host part of its addresses.
func (h *Host) Name() string { return h.name }

// Listen listens on ":port" or "name:port". Port 0 selects a free port.
func (h *Host) Listen(addr string) (net.Listener, error) { return h.net.listen(h.name, addr) }

// Dial connects to "host:port". It fails immediately with ECONNREFUSED if there is no listener. While the link is cut
// in either direction or the host is down, Dial keeps retrying until ctx is done.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	target, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("sim: dial %q: %w", addr, err)
	}
	h.net.mu.Lock()
	h.net.dialCount++
	h.net.mu.Unlock()
	for wait := initialSYNBackoff; ; wait *= 2 {
		forwardOK, d1 := h.net.canDeliver(h.name, target)
		reverseOK, d2 := h.net.canDeliver(target, h.name)
		if forwardOK && reverseOK {
			if err := sleep(ctx, d1+d2); err != nil {
				return nil, dialError(h.name, addr, err)
			}
			return h.connect(ctx, target, addr)
		}
		if err := sleep(ctx, wait); err != nil {
			return nil, dialError(h.name, addr, err)
		}
	}
}

// Resolve returns addr itself, because the simulated network has no DNS.
func (h *Host) Resolve(_ context.Context, addr string) ([]string, error) { return []string{addr}, nil }

func (h *Host) connect(ctx context.Context, target, addr string) (net.Conn, error) {
	h.net.mu.Lock()
	l := h.net.listeners[addr]
	h.net.mu.Unlock()
	if l == nil || h.net.rejectsDial(h.name, target) {
		h.net.mu.Lock()
		h.net.refusedCount++
		h.net.mu.Unlock()
		return nil, dialError(h.name, addr, syscall.ECONNREFUSED)
	}
	d, near, far := newDuplex(h.net, h.name, target, addr)
	select {
	case l.backlog <- far:
		return near, nil
	case <-l.done:
		d.reset()
		return nil, dialError(h.name, addr, syscall.ECONNREFUSED)
	case <-ctx.Done():
		d.reset()
		return nil, dialError(h.name, addr, ctx.Err())
	}
}

func dialError(from, addr string, err error) error {
	return &net.OpError{Op: "dial", Net: "sim", Source: simAddr(from), Addr: simAddr(addr), Err: err}
}

func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

type simAddr string

func (simAddr) Network() string  { return "sim" }
func (a simAddr) String() string { return string(a) }

type listener struct {
	net     *Net
	host    string
	addr    simAddr
	backlog chan net.Conn
	done    chan struct{}
	once    sync.Once
}

var _ net.Listener = (*listener)(nil)

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.backlog:
		return c, nil
	case <-l.done:
		return nil, &net.OpError{Op: "accept", Net: "sim", Addr: l.addr, Err: net.ErrClosed}
	}
}

func (l *listener) Close() error {
	l.once.Do(func() {
		l.net.mu.Lock()
		delete(l.net.listeners, string(l.addr))
		l.net.mu.Unlock()
		close(l.done)
	})
	return nil
}

func (l *listener) Addr() net.Addr { return l.addr }
