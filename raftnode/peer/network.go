package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/sidelock/sidelock/raftnode/membership/discover"
)

const (
	// staleDNSFallbackDelay is how long a dial waits for a DNS lookup before it falls back to the result of the
	// previous lookup.
	staleDNSFallbackDelay = 100 * time.Millisecond

	// nextAddressDialDelay is how long a dial waits for one address of a host before it also tries the next (RFC 8305).
	nextAddressDialDelay = 300 * time.Millisecond
)

// Network listens and dials for a Mux. Connections must support deadlines. All methods must be safe for concurrent
// use.
type Network interface {
	// Listen listens at host:port; port 0 lets the system choose.
	Listen(addr string) (net.Listener, error)
	// Dial connects to host:port, honoring ctx. It must return immediately if the connection is refused.
	Dial(ctx context.Context, addr string) (net.Conn, error)
	// Resolve returns the addresses that Dial would try for host:port, in order, honoring ctx. An address that needs no
	// lookup resolves to itself. The caller must not modify the result.
	Resolve(ctx context.Context, addr string) ([]string, error)
}

// TCPNetwork is the real Network. It caches the results of host name lookups. The zero value is ready to use.
type TCPNetwork struct {
	mu      sync.Mutex
	lookups map[string]*dnsLookup // latest lookup for each host:port
}

// dnsLookup is one lookup of a host name, shared by concurrent dials.
type dnsLookup struct {
	previousAddrs []string      // result of earlier lookups
	done          chan struct{} // closed when the fields below are valid
	addrs         []string
	err           error
}

var _ Network = (*TCPNetwork)(nil)

// tcpKeepAlive configures TCP keepalives, which detect a dead peer machine on connections that have no deadline.
// Detection takes 11 s: 5 s of idle time, followed by three probes at intervals of 2 s.
var tcpKeepAlive = net.KeepAliveConfig{
	Enable:   true,
	Idle:     5 * time.Second,
	Interval: 2 * time.Second,
	Count:    3,
}

func (*TCPNetwork) Listen(addr string) (net.Listener, error) {
	lc := net.ListenConfig{KeepAliveConfig: tcpKeepAlive}
	return lc.Listen(context.Background(), ListenNetworkType(addr), addr)
}

// ListenNetworkType returns the network argument for net.Listen: "tcp4" if addr is an IPv4 address, and "tcp"
// otherwise. With "tcp", a listener on 0.0.0.0 would also accept IPv6 connections.
func ListenNetworkType(addr string) string {
	if at, err := netip.ParseAddrPort(addr); err == nil && at.Addr().Is4() {
		return "tcp4"
	}
	return "tcp"
}

func (t *TCPNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	d := net.Dialer{KeepAliveConfig: tcpKeepAlive, Control: controlDial}
	dial := func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }
	if _, err := netip.ParseAddrPort(addr); err == nil {
		return dial(ctx, addr)
	}
	addrs, err := t.Resolve(ctx, addr)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return dialFirstReachable(ctx, addrs, dial)
}

func (t *TCPNetwork) Resolve(ctx context.Context, addr string) ([]string, error) {
	if _, err := netip.ParseAddrPort(addr); err == nil {
		return []string{addr}, nil
	}
	return t.resolve(ctx, addr, net.DefaultResolver)
}

// resolve returns the addresses of a host name, or a [*net.DNSError].
// If the lookup takes longer than staleDNSFallbackDelay or finds
// nothing, resolve returns the result of the previous lookup, if there is one. A slow lookup continues in the
// background so that later dials can use its result.
func (t *TCPNetwork) resolve(ctx context.Context, addr string, r discover.Resolver) ([]string, error) {
	l := t.startLookup(addr, r)
	var useStale <-chan time.Time
	if len(l.previousAddrs) > 0 {
		useStale = time.After(staleDNSFallbackDelay)
	}
	select {
	case <-l.done:
		return l.addrs, l.err
	case <-useStale:
		return l.previousAddrs, nil
	case <-ctx.Done():
		return nil, &net.DNSError{Err: "no response yet", Name: addr, IsTimeout: true}
	}
}

// startLookup starts a lookup of a host name, or returns the one that is already in progress.
func (t *TCPNetwork) startLookup(addr string, r discover.Resolver) *dnsLookup {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := &dnsLookup{done: make(chan struct{})}
	if last := t.lookups[addr]; last != nil {
		select {
		case <-last.done:
			next.previousAddrs = last.addrs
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
		l.addrs = l.previousAddrs
	}
	if len(l.addrs) == 0 {
		l.err = &net.DNSError{Name: addr, Err: fmt.Sprint(errors.Join(errs...))}
	}
}

// dialFirstReachable dials the addresses of one host in order and returns the first connection that succeeds. It starts
// the next dial when a dial fails or after nextAddressDialDelay, without canceling the earlier ones. If ctx has a
// deadline, the delay is shortened as necessary to try every address in time.
func dialFirstReachable(ctx context.Context, addrs []string,
	dial func(context.Context, string) (net.Conn, error)) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	delay := nextAddressDialDelay
	if deadline, has := ctx.Deadline(); has {
		delay = min(delay, time.Until(deadline)/time.Duration(len(addrs)))
	}
	results := make(chan result)
	returned := make(chan struct{})
	defer close(returned)
	start := func(addr string) {
		conn, err := dial(ctx, addr)
		select {
		case results <- result{conn, err}:
		case <-returned: // not ctx.Done, because dialFirstReachable waits for every result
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
			addrs = addrs[1:]
			pending = pending + 1
			next = time.After(delay)
		}
		select {
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			pending = pending - 1
			errs = errors.Join(errs, r.err)
		case <-next:
		}
	}
	return nil, errs
}

// DisabledNetwork is the Network of a single-node cluster that no other node may join. It opens no port and makes no
// connections.
type DisabledNetwork struct{}

var _ Network = DisabledNetwork{}

var errNetworkDisabled = errors.New("peer networking is disabled on this node")

// Listen implements Network. The listener reports addr as its address, and its Accept blocks until it is closed.
func (DisabledNetwork) Listen(addr string) (net.Listener, error) {
	return &disabledListener{addr: disabledAddr(addr), closed: make(chan struct{})}, nil
}

func (DisabledNetwork) Dial(context.Context, string) (net.Conn, error) {
	return nil, errNetworkDisabled
}

func (DisabledNetwork) Resolve(context.Context, string) ([]string, error) {
	return nil, errNetworkDisabled
}

type disabledListener struct {
	addr   disabledAddr
	once   sync.Once
	closed chan struct{}
}

func (l *disabledListener) Accept() (net.Conn, error) { <-l.closed; return nil, net.ErrClosed }
func (l *disabledListener) Close() error              { l.once.Do(func() { close(l.closed) }); return nil }
func (l *disabledListener) Addr() net.Addr            { return l.addr }

type disabledAddr string

func (disabledAddr) Network() string  { return "none" }
func (a disabledAddr) String() string { return string(a) }
