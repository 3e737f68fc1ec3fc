package rafttransport

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	// maxIdleConnsPerPeer is the maximum number of idle connections that raft's transport keeps to each peer.
	maxIdleConnsPerPeer = 3

	// largeRequestBytes is the size from which the timeout of a request may be caused by a slow link.
	largeRequestBytes = 16 << 10

	// maxBackoff is the upper limit of connPool.backoff.
	maxBackoff = 8

	// maxBufferedBytes is how much of a request may still be unsent after its last write. It is Linux's default limit
	// for a TCP send buffer.
	maxBufferedBytes = 4 << 20
)

// connPool tracks the open connections that [streamLayer.Dial] has made to one address. Raft's transport keeps its
// own pool of idle connections but cannot detect that they are broken. When one connection fails, connPool
// therefore closes the other idle ones.
type connPool struct {
	dialCount       atomic.Uint64 // number of dials started
	brokenConnCount atomic.Uint64 // number of connections found to be broken
	backoff         atomic.Int64  // extra time for large requests, in multiples of their transferTime

	mu    sync.Mutex
	conns map[*pooledConn]struct{}
}

// sendWithRedial sends one request through raft's transport by calling request.
//
// The transport may pick an idle connection that is broken, as all of them are after the peer restarts. In that
// case sendWithRedial retries immediately, which is safe because Raft's requests are idempotent. A request that fails
// on a newly dialed connection is not retried.
func (s *rpcSender) sendWithRedial(to raft.ServerAddress, request func() error) error {
	p, err := s.streamLayer.poolForAddress(to)
	if err != nil {
		return err
	}
	for attempt := 0; ; attempt++ {
		dials := p.dialCount.Load()
		broken := p.brokenConnCount.Load()
		err := request()
		if err == nil || attempt == maxIdleConnsPerPeer || p.dialCount.Load() != dials || p.brokenConnCount.Load() == broken {
			return err
		}
	}
}

func (p *connPool) add(c net.Conn, cfg Config) net.Conn {
	pc := &pooledConn{Conn: c, pool: p, responseTimeout: cfg.IOTimeout, beforeSend: cfg.BeforeSend, log: cfg.Log}
	pc.inUse.Store(true)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[pc] = struct{}{}
	return pc
}

// closeConnsMatching closes the connections for which match returns true.
func (p *connPool) closeConnsMatching(match func(*pooledConn) bool) {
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

func (p *connPool) closeAll() { p.closeConnsMatching(func(*pooledConn) bool { return true }) }

// pooledConn is an outbound connection for raft's transport. The transport sets the same timeout for every request,
// however large. pooledConn replaces that timeout with one that grows with the request's size. Only one goroutine uses
// the connection at a time.
//
// On a link that is slower than MinBandwidth, a large request would time out on every attempt, and the peer would never
// catch up. Each such timeout therefore doubles the extra time for large requests to the same address, much as TCP backs
// off its retransmission timer (RFC 6298, section 5.5). The extra time is dropped once a large request has completed
// at MinBandwidth. Small requests, such as heartbeats and votes, never get it.
type pooledConn struct {
	net.Conn
	pool            *connPool
	log             hclog.Logger
	beforeSend      func() error  // see Config.BeforeSend
	responseTimeout time.Duration // response timeout for a small request
	requestBytes    int           // bytes written of the current request
	requestStart    time.Time     // when the current request started

	inUse  atomic.Bool // a request is in flight, and its response has not yet arrived
	failed atomic.Bool // a read or write has failed
}

func (pc *pooledConn) Read(b []byte) (int, error) {
	n, err := pc.Conn.Read(b)
	if n > 0 {
		pc.inUse.Store(false)
		if pc.isLargeRequest() && time.Since(pc.requestStart) < transferTime(pc.requestBytes) {
			pc.pool.backoff.Store(0)
		}
	}
	pc.handleError(err)
	return n, err
}

// SetDeadline implements net.Conn. Raft's transport calls it at the start of each request.
func (pc *pooledConn) SetDeadline(t time.Time) error {
	pc.requestBytes, pc.requestStart = 0, time.Now()
	return pc.Conn.SetDeadline(t)
}

// Write implements net.Conn. Each write may take up to ioStallTimeout. The read deadline allows for sending the
// whole request at MinBandwidth. Both are extended by extraTimeout.
func (pc *pooledConn) Write(b []byte) (int, error) {
	pc.inUse.Store(true)
	if err := pc.beforeSend(); err != nil {
		return 0, err
	}
	pc.requestBytes += len(b)
	pc.Conn.SetWriteDeadline(time.Now().Add(ioStallTimeout + pc.extraTimeout(len(b))))
	n, err := pc.Conn.Write(b)
	pc.Conn.SetReadDeadline(time.Now().Add(pc.responseTimeout + transferTime(pc.requestBytes) + pc.extraTimeout(pc.requestBytes)))
	pc.handleError(err)
	return n, err
}

func (pc *pooledConn) isLargeRequest() bool { return pc.requestBytes >= largeRequestBytes }

// transferTime returns how long it takes to send size bytes at MinBandwidth.
func transferTime(size int) time.Duration { return time.Duration(size) * time.Second / MinBandwidth }

// extraTimeout returns the additional time for size bytes of the current request, if earlier ones have timed out.
func (pc *pooledConn) extraTimeout(size int) time.Duration {
	if !pc.isLargeRequest() {
		return 0
	}
	return time.Duration(pc.pool.backoff.Load()) * transferTime(min(size, maxBufferedBytes))
}

// increaseBackoff records that a large request has timed out. The first timeout is not logged, because any
// partition or crash can cause one.
func (pc *pooledConn) increaseBackoff() {
	backoff := pc.pool.backoff.Load()
	if backoff > 0 {
		pc.log.Error("large requests to a peer keep timing out; check the bandwidth and MTU of the link, and the peer's disk",
			"address", pc.RemoteAddr().String(), "bytes", pc.requestBytes)
	}
	pc.pool.backoff.Store(min(max(2*backoff, 1), maxBackoff))
}

func (pc *pooledConn) Close() error {
	pc.pool.mu.Lock()
	delete(pc.pool.conns, pc)
	pc.pool.mu.Unlock()
	return pc.Conn.Close()
}

// handleError records the first error on this connection, and closes the pool's idle connections. The idle
// connections lead to the same peer and are probably broken too. Closing them makes a request that picks one fail
// immediately instead of timing out. Connections with a request in flight stay open.
func (pc *pooledConn) handleError(err error) {
	if err == nil || pc.failed.Swap(true) {
		return
	}
	pc.pool.closeConnsMatching(func(c *pooledConn) bool { return !c.inUse.Load() })
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		pc.pool.brokenConnCount.Add(1)
	} else if pc.isLargeRequest() {
		pc.increaseBackoff()
	}
}
