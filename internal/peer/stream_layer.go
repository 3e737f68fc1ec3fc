package peer

import (
	"context"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// streamLayer provides raft.NetworkTransport with connections that are accepted or dialed by the Mux.
type streamLayer struct {
	ctx          context.Context
	cfg          TransportConfig
	accept       chan net.Conn
	done         chan struct{}
	wg           sync.WaitGroup      // tracks connections in use by raft, and running callbacks
	onConnect    func(raft.ServerID) // called after the first connection from a peer
	onDisconnect func(raft.ServerID) // called after the last connection from a peer has closed

	mu       sync.Mutex
	closed   bool
	pools    map[raft.ServerAddress]*connPool // keyed by the address passed to Dial
	open     map[raft.ServerID]int            // number of accepted connections per peer
	downPeer raft.ServerID                    // the last peer found to be down, if any
}

var _ raft.StreamLayer = (*streamLayer)(nil)

func newStreamLayer(ctx context.Context, cfg TransportConfig, onConnect, onDisconnect func(raft.ServerID)) *streamLayer {
	return &streamLayer{ctx: ctx, cfg: cfg, onConnect: onConnect, onDisconnect: onDisconnect, accept: make(chan net.Conn), done: make(chan struct{}),
		pools: make(map[raft.ServerAddress]*connPool), open: make(map[raft.ServerID]int)}
}

// serve is the Mux handler for Raft connections. It passes the connection to raft's transport and returns when the
// transport has closed it. It calls onConnect and onDisconnect in the background.
func (s *streamLayer) serve(conn net.Conn, h Hello) {
	id := raft.ServerID(h.NodeID)
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return
	}
	s.wg.Add(1)
	first := s.open[id] == 0
	s.addConnLocked(id)
	if first {
		s.wg.Go(func() { s.onConnect(id) })
	}
	closed, onClose := context.WithCancel(context.Background())
	in := &inboundConn{Conn: conn, onClose: onClose, beforeSend: s.cfg.BeforeSend}
	s.mu.Unlock()
	defer s.wg.Done()
	defer func() {
		if s.removeConn(id) {
			s.wg.Go(func() { s.onDisconnect(id) })
		}
	}()
	select {
	case s.accept <- in:
	case <-s.done:
		return
	}
	select {
	case <-closed.Done():
	case <-s.done:
		conn.Close() // unblocks the read in raft's goroutine
		<-closed.Done()
	}
}

func (s *streamLayer) Accept() (net.Conn, error) {
	select {
	case c := <-s.accept:
		return c, nil
	case <-s.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. raft's transport calls it once. It also closes the dialed
// connections, because raft's transport does not close those in its pool.
func (s *streamLayer) Close() error {
	s.mu.Lock()
	s.closed = true
	pools := slices.Collect(maps.Values(s.pools))
	s.mu.Unlock()
	close(s.done)
	for _, p := range pools {
		p.closeAll()
	}
	return nil
}

func (s *streamLayer) wait() { s.wg.Wait() }

// Addr implements net.Listener. Raft addresses are server IDs.
func (s *streamLayer) Addr() net.Addr { return nodeAddr(s.cfg.ID) }

// Dial implements raft.StreamLayer. The address is a server ID or the result of dedicatedAddress. All errors are of
// type *dialError.
func (s *streamLayer) Dial(address raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	c, err := s.dial(address)
	if err != nil {
		return nil, &dialError{err}
	}
	return c, nil
}

// dialError means that no request was sent.
type dialError struct{ error }

func (e *dialError) Unwrap() error { return e.error }

// dedicatedAddress returns an alias for a peer's address that has its own connections, which neither raft's transport
// nor [connPool] mixes with the peer's others. There are two purposes:
//   - "snapshot": The transport closes the connection after each snapshot, so a snapshot always gets a new connection
//     rather than an idle one that may be broken.
//   - "commit": SendCommit must not take the connection that the next heartbeat needs, or cause it to be closed when
//     its own has been idle too long. On a slow network, opening a new connection takes longer than the leader lease.
func dedicatedAddress(id raft.ServerID, purpose string) raft.ServerAddress {
	return address(id) + raft.ServerAddress("\x00"+purpose)
}

// peerFromAddress returns the peer ID in an address passed to Dial.
func peerFromAddress(address raft.ServerAddress) raft.ServerID {
	id, _, _ := strings.Cut(string(address), "\x00")
	return raft.ServerID(id)
}

func (s *streamLayer) dial(address raft.ServerAddress) (net.Conn, error) {
	p, err := s.pool(address)
	if err != nil {
		return nil, err
	}
	p.dials.Add(1)
	c, _, err := s.cfg.Mux.dialTimeout(s.ctx, s.cfg.ConnectTimeout, KindRaft, string(peerFromAddress(address)))
	if err != nil {
		return nil, err
	}
	o := p.add(c, s.cfg)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		c.Close()
		return nil, ErrClosed
	}
	return o, nil
}

func (s *streamLayer) pool(address raft.ServerAddress) (*connPool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, ErrClosed
	}
	p := s.pools[address]
	if p == nil {
		p = &connPool{conns: make(map[*pooledConn]struct{})}
		s.pools[address] = p
	}
	return p, nil
}

func (s *streamLayer) removePeer(id raft.ServerID) {
	s.mu.Lock()
	var pools []*connPool
	for address, p := range s.pools {
		if peerFromAddress(address) == id {
			pools = append(pools, p)
			delete(s.pools, address)
		}
	}
	s.mu.Unlock()
	for _, p := range pools {
		p.closeAll()
	}
}

// inboundConn is an accepted connection as raft's transport sees it.
type inboundConn struct {
	net.Conn
	inRequest  atomic.Bool // data has arrived since the last response
	onClose    func()      // signals serve that raft's transport has closed the connection
	beforeSend func() error
}

// Read implements net.Conn. It sets a deadline because raft's transport reads without one. It reports every failure
// as io.EOF, since a peer's disconnect is not an error on this node but raft would log it as one.
func (c *inboundConn) Read(b []byte) (int, error) {
	limit := inboundIdleTimeout
	if c.inRequest.Load() {
		limit = progressTimeout
	}
	c.Conn.SetReadDeadline(time.Now().Add(limit))
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.inRequest.Store(true)
	}
	if err != nil {
		err = io.EOF
	}
	return n, err
}

// Write implements net.Conn. A failure closes the connection and is not reported: the next read
// returns io.EOF.
func (c *inboundConn) Write(b []byte) (int, error) {
	c.inRequest.Store(false)
	err := c.beforeSend()
	if err == nil {
		c.Conn.SetWriteDeadline(time.Now().Add(progressTimeout))
		_, err = c.Conn.Write(b)
	}
	if err != nil {
		c.Conn.Close()
	}
	return len(b), nil
}

func (c *inboundConn) Close() error {
	c.onClose()
	return c.Conn.Close()
}

type nodeAddr string

func (nodeAddr) Network() string  { return "sidelock" }
func (a nodeAddr) String() string { return string(a) }
