package rafttransport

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

	"github.com/sidelock/sidelock/internal/peer"
)

const (
	// inboundIdleTimeout is how long an accepted Raft connection may be idle between requests.
	inboundIdleTimeout = 5 * time.Minute

	// ioStallTimeout is how long one read or write may block while a request or response is being transferred.
	// Raft's main thread reads snapshot data directly from the connection, so without this limit a sender that
	// disappears would block that thread.
	ioStallTimeout = 10 * time.Second
)

// streamLayer provides raft.NetworkTransport with connections that are accepted or dialed by the Mux.
type streamLayer struct {
	dialCtx       context.Context
	cancelDials   context.CancelFunc
	cfg           Config
	acceptedConns chan net.Conn
	done          chan struct{}
	wg            sync.WaitGroup      // tracks connections in use by raft, and running callbacks
	onConnect     func(raft.ServerID) // called after the first connection from a peer
	onDisconnect  func(raft.ServerID) // called after the last connection from a peer has closed

	mu           sync.Mutex
	closed       bool
	pools        map[raft.ServerAddress]*connPool   // keyed by the address passed to Dial
	inbound      map[raft.ServerID]*inboundActivity // has an entry for each peer with an accepted connection
	lastDownPeer raft.ServerID                      // the last peer found to be down, if any
}

var _ raft.StreamLayer = (*streamLayer)(nil)

func newStreamLayer(ctx context.Context, cfg Config, onConnect, onDisconnect func(raft.ServerID)) *streamLayer {
	ctx, cancel := context.WithCancel(ctx)
	return &streamLayer{
		dialCtx:       ctx,
		cancelDials:   cancel,
		cfg:           cfg,
		onConnect:     onConnect,
		onDisconnect:  onDisconnect,
		acceptedConns: make(chan net.Conn),
		done:          make(chan struct{}),
		pools:         make(map[raft.ServerAddress]*connPool),
		inbound:       make(map[raft.ServerID]*inboundActivity),
	}
}

// serveConn is the Mux handler for Raft connections. It passes the connection to raft's transport and returns when the
// transport has closed it. It calls onConnect and onDisconnect in the background.
func (s *streamLayer) serveConn(conn net.Conn, h peer.Hello) {
	id := raft.ServerID(h.NodeID)
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return
	}
	s.wg.Add(1)
	first := s.inbound[id] == nil
	activity := s.addConnLocked(id)
	if first {
		s.wg.Go(func() { s.onConnect(id) })
	}
	closed, onClose := context.WithCancel(context.Background())
	in := &inboundConn{Conn: conn, activity: activity, onClose: onClose, beforeSend: s.cfg.BeforeSend}
	s.mu.Unlock()
	defer s.wg.Done()
	defer func() {
		if s.removeConn(id) {
			s.wg.Go(func() { s.onDisconnect(id) })
		}
	}()
	select {
	case s.acceptedConns <- in:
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
	case c := <-s.acceptedConns:
		return c, nil
	case <-s.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. raft's transport calls it once. It also closes the dialed
// connections, because raft's transport does not close those in its pool.
func (s *streamLayer) Close() error {
	s.closeOutbound()
	close(s.done)
	return nil
}

// closeOutbound cancels dials, closes the dialed connections, and rejects new connections in both directions.
func (s *streamLayer) closeOutbound() {
	s.cancelDials()
	s.mu.Lock()
	s.closed = true
	pools := slices.Collect(maps.Values(s.pools))
	s.mu.Unlock()
	for _, p := range pools {
		p.closeAll()
	}
}

func (s *streamLayer) wait() { s.wg.Wait() }

// Addr implements net.Listener. Raft addresses are server IDs.
func (s *streamLayer) Addr() net.Addr { return nodeAddr(s.cfg.ID) }

// Dial implements raft.StreamLayer. The address is a server ID or the result of dedicatedPoolAddress. All errors are of
// type *dialError.
func (s *streamLayer) Dial(address raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	c, err := s.dial(address)
	if err != nil {
		return nil, &dialError{err}
	}
	return c, nil
}

// dialError wraps an error from opening a connection. It indicates that no part of the request was sent.
type dialError struct{ error }

func (e *dialError) Unwrap() error { return e.error }

// dedicatedPoolAddress returns an alias for a peer's Raft address. Connections are pooled by address, so requests to
// the alias never share a connection with other requests to the same peer. purpose is one of the following:
//   - "snapshot": Raft's transport closes the connection after each snapshot, so this pool is always empty. A
//     snapshot therefore gets a new connection rather than an idle one that may be broken.
//   - "commit": SendCommitIndex must not occupy the connection that the next heartbeat needs. Its own connection may
//     also break after a long idle time, which would close all idle connections in the same pool. In both cases the
//     heartbeat would have to dial, and on a slow network that takes longer than the leader lease.
func dedicatedPoolAddress(id raft.ServerID, purpose string) raft.ServerAddress {
	return raftAddress(id) + raft.ServerAddress("\x00"+purpose)
}

// peerFromAddress returns the peer ID in an address passed to Dial.
func peerFromAddress(address raft.ServerAddress) raft.ServerID {
	id, _, _ := strings.Cut(string(address), "\x00")
	return raft.ServerID(id)
}

func (s *streamLayer) dial(address raft.ServerAddress) (net.Conn, error) {
	p, err := s.poolForAddress(address)
	if err != nil {
		return nil, err
	}
	p.dialCount.Add(1)
	c, _, err := s.cfg.Mux.DialWithTimeout(s.dialCtx, s.cfg.ConnectTimeout, peer.KindRaft, string(peerFromAddress(address)))
	if err != nil {
		return nil, err
	}
	o := p.add(c, s.cfg)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		c.Close()
		return nil, peer.ErrClosed
	}
	return o, nil
}

func (s *streamLayer) poolForAddress(address raft.ServerAddress) (*connPool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, peer.ErrClosed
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
	activity   *inboundActivity // shared by all connections from the same peer
	inRequest  atomic.Bool      // data has arrived since the last response
	onClose    func()           // signals serveConn that raft's transport has closed the connection
	beforeSend func() error
}

// Read implements net.Conn. It sets a deadline because raft's transport reads without one. It reports every failure
// as io.EOF, since a peer's disconnect is not an error on this node but raft would log it as one.
func (c *inboundConn) Read(b []byte) (int, error) {
	limit := inboundIdleTimeout
	if c.inRequest.Load() {
		limit = ioStallTimeout
	}
	c.Conn.SetReadDeadline(time.Now().Add(limit))
	c.activity.startRead()
	n, err := c.Conn.Read(b)
	c.activity.finishRead()
	if n > 0 {
		c.inRequest.Store(true)
	}
	if err != nil {
		err = io.EOF
	}
	return n, err
}

// Write implements net.Conn. If the write fails, it closes the connection but reports success. Raft's transport
// then gets io.EOF from its next read and treats the failure as an ordinary disconnect.
func (c *inboundConn) Write(b []byte) (int, error) {
	c.inRequest.Store(false)
	err := c.beforeSend()
	if err == nil {
		c.Conn.SetWriteDeadline(time.Now().Add(ioStallTimeout))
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
