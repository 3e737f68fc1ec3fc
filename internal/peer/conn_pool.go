package peer

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// connPool tracks the open connections to one address for [streamLayer.Dial]. Raft's transport keeps its own pool of
// idle connections but cannot detect that they are broken.
type connPool struct {
	dials  atomic.Uint64 // number of dials started
	broken atomic.Uint64 // number of connections found to be broken

	mu    sync.Mutex
	conns map[*pooledConn]struct{}
}

// call runs one request on raft's transport. If the request fails only because an idle connection was broken, as all
// of them are after the peer restarts, call retries it immediately. A request on a new connection is not retried.
// Raft's requests are idempotent.
func (s *sender) call(to raft.ServerAddress, request func() error) error {
	p, err := s.stream.pool(to)
	if err != nil {
		return err
	}
	for attempt := 0; ; attempt++ {
		dials, broken := p.dials.Load(), p.broken.Load()
		err := request()
		if err == nil || attempt == maxPool || p.dials.Load() != dials || p.broken.Load() == broken {
			return err
		}
	}
}

func (p *connPool) add(c net.Conn, cfg TransportConfig) net.Conn {
	o := &pooledConn{Conn: c, pool: p, timeout: cfg.IOTimeout, beforeSend: cfg.BeforeSend}
	o.inUse.Store(true)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[o] = struct{}{}
	return o
}

// closeMatching closes the connections for which match returns true.
func (p *connPool) closeMatching(match func(*pooledConn) bool) {
	p.mu.Lock()
	var found []*pooledConn
	for o := range p.conns {
		if match(o) {
			found = append(found, o)
		}
	}
	p.mu.Unlock()
	for _, o := range found {
		o.Close()
	}
}

func (p *connPool) closeAll() { p.closeMatching(func(*pooledConn) bool { return true }) }

// pooledConn is an outbound connection for raft's transport. The transport sets one deadline for a whole request
// regardless of its size, and pooledConn replaces it with one that depends on the size. Only one goroutine uses the
// connection at a time.
type pooledConn struct {
	net.Conn
	pool       *connPool
	beforeSend func() error  // see TransportConfig.BeforeSend
	timeout    time.Duration // response timeout for a small request
	size       int           // bytes written of the current request

	inUse  atomic.Bool // true until a response has arrived
	failed atomic.Bool
}

func (o *pooledConn) Read(b []byte) (int, error) {
	n, err := o.Conn.Read(b)
	if n > 0 {
		o.inUse.Store(false)
	}
	o.handleError(err)
	return n, err
}

// SetDeadline implements net.Conn. Raft's transport calls it at the start of each request.
func (o *pooledConn) SetDeadline(t time.Time) error {
	o.size = 0
	return o.Conn.SetDeadline(t)
}

// Write implements net.Conn. Each write may take up to progressTimeout. The read deadline allows for sending the
// whole request at MinBandwidth.
func (o *pooledConn) Write(b []byte) (int, error) {
	o.inUse.Store(true)
	if err := o.beforeSend(); err != nil {
		return 0, err
	}
	o.size += len(b)
	o.Conn.SetWriteDeadline(time.Now().Add(progressTimeout))
	n, err := o.Conn.Write(b)
	o.Conn.SetReadDeadline(time.Now().Add(o.timeout + time.Duration(o.size)*time.Second/MinBandwidth))
	o.handleError(err)
	return n, err
}

func (o *pooledConn) Close() error {
	o.pool.mu.Lock()
	delete(o.pool.conns, o)
	o.pool.mu.Unlock()
	return o.Conn.Close()
}

// handleError handles the first error on the connection by closing the pool's idle connections, so that they fail
// immediately instead of timing out. Connections with a request in flight stay open.
func (o *pooledConn) handleError(err error) {
	if err == nil || o.failed.Swap(true) {
		return
	}
	o.pool.closeMatching(func(c *pooledConn) bool { return !c.inUse.Load() })
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		o.pool.broken.Add(1)
	}
}
