package peer

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/sidelock/sidelock/internal/discover"
)

// Network listens and dials for a Mux. Connections must support deadlines. Both methods must be safe for concurrent
// use.
type Network interface {
	// Listen listens at host:port; port 0 lets the system choose.
	Listen(addr string) (net.Listener, error)
	// Dial connects to host:port, honoring ctx. It must return immediately if the connection is refused.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// TCP is the real Network. It caches the results of host name lookups. The zero value is ready to use.
type TCP struct {
	mu      sync.Mutex
	lookups map[string]*dnsLookup // latest lookup for each host:port
}

// dnsLookup is one lookup of a host name, shared by concurrent dials.
type dnsLookup struct {
	previous []string      // result of earlier lookups
	done     chan struct{} // closed when the fields below are valid
	addrs    []string
	err      error
}

var _ Network = (*TCP)(nil)

// tcpKeepAlive detects a dead peer machine after 5 + 3×2 s on connections that have no deadline.
var tcpKeepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}

func (*TCP) Listen(addr string) (net.Listener, error) {
	lc := net.ListenConfig{KeepAliveConfig: tcpKeepAlive}
	return lc.Listen(context.Background(), ListenNetwork(addr), addr)
}

// ListenNetwork returns the network on which to listen at addr: "tcp4" for an IPv4 address,
// otherwise "tcp". With "tcp", 0.0.0.0 would include IPv6.
func ListenNetwork(addr string) string {
	if at, err := netip.ParseAddrPort(addr); err == nil && at.Addr().Is4() {
		return "tcp4"
	}
	return "tcp"
}

func (t *TCP) Dial(ctx context.Context, addr string) (net.Conn, error) {
	d := net.Dialer{KeepAliveConfig: tcpKeepAlive, Control: limitSegmentSize}
	dial := func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }
	if _, err := netip.ParseAddrPort(addr); err == nil {
		return dial(ctx, addr)
	}
	addrs, err := t.resolve(ctx, addr, net.DefaultResolver)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return dialFirst(ctx, addrs, dial)
}

// resolve returns the addresses of a host name. A lookup that outlasts the dial continues in the background. In the
// meantime, or if no DNS server responds, the previous result is used.
func (t *TCP) resolve(ctx context.Context, addr string, r discover.Resolver) ([]string, error) {
	l := t.startLookup(addr, r)
	var useStale <-chan time.Time
	if len(l.previous) > 0 {
		useStale = time.After(staleLookupTimeout)
	}
	select {
	case <-l.done:
		return l.addrs, l.err
	case <-useStale:
		return l.previous, nil
	case <-ctx.Done():
		return nil, &net.DNSError{Err: "no response yet", Name: addr, IsTimeout: true}
	}
}

// startLookup starts a lookup of a host name, or returns the one that is already in progress.
func (t *TCP) startLookup(addr string, r discover.Resolver) *dnsLookup {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := &dnsLookup{done: make(chan struct{})}
	if last := t.lookups[addr]; last != nil {
		select {
		case <-last.done:
			next.previous = last.addrs
		default:
			return last
		}
	}
	if t.lookups == nil || len(t.lookups) >= MaxRegistrySize {
		t.lookups = map[string]*dnsLookup{}
	}
	t.lookups[addr] = next
	go next.run(addr, r)
	return next
}

func (l *dnsLookup) run(addr string, r discover.Resolver) {
	defer close(l.done)
	f, err := discover.Parse([]string{"dns:" + addr})
	if err != nil {
		l.err = err
		return
	}
	f.Resolver = r
	found, errs := f.Find(context.Background())
	if l.addrs = found; len(found) == 0 {
		l.addrs = l.previous
	}
	if len(l.addrs) == 0 {
		l.err = errors.Join(errs...)
	}
}

// dialFirst dials the addresses of one host and returns the first connection to succeed. It tries the next address
// when a dial fails or after fallbackDelay, or sooner if the deadline of ctx leaves less time per address.
func dialFirst(ctx context.Context, addrs []string,
	dial func(context.Context, string) (net.Conn, error)) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	delay := fallbackDelay
	if deadline, has := ctx.Deadline(); has {
		delay = min(delay, time.Until(deadline)/time.Duration(len(addrs)))
	}
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	start := func(addr string) {
		conn, err := dial(ctx, addr)
		select {
		case results <- result{conn, err}:
		case <-returned: // not ctx.Done, because dialFirst waits for every result
			if err == nil {
				conn.Close()
			}
		}
	}
	var errs error
	for pending := 0; pending+len(addrs) > 0; {
		var next <-chan time.Time
		if len(addrs) > 0 {
			go start(addrs[0])
			addrs, pending, next = addrs[1:], pending+1, time.After(delay)
		}
		select {
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			pending, errs = pending-1, errors.Join(errs, r.err)
		case <-next:
		}
	}
	return nil, errs
}

// DisabledNetwork is the Network of a single-node cluster that no other node may join. It opens no port and makes no
// connections.
type DisabledNetwork struct{}

var _ Network = DisabledNetwork{}

// Listen implements Network. The listener reports addr as its address, and its Accept blocks until it is closed.
func (DisabledNetwork) Listen(addr string) (net.Listener, error) {
	return &disabledListener{addr: disabledAddr(addr), closed: make(chan struct{})}, nil
}

func (DisabledNetwork) Dial(context.Context, string) (net.Conn, error) {
	return nil, errors.New("the peer port of this node is closed")
}

type disabledListener struct {
	addr   disabledAddr
	once   sync.Once
	closed chan struct{}
}

func (p *disabledListener) Accept() (net.Conn, error) { <-p.closed; return nil, net.ErrClosed }
func (p *disabledListener) Close() error              { p.once.Do(func() { close(p.closed) }); return nil }
func (p *disabledListener) Addr() net.Addr            { return p.addr }

type disabledAddr string

func (disabledAddr) Network() string  { return "none" }
func (a disabledAddr) String() string { return string(a) }
