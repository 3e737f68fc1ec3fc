package rafttransport

import (
	"bufio"
	"cmp"
	"errors"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/raftnode/peer"
)

const (
	// maxIdleConnsPerPool is the maximum number of idle connections in each pool.
	maxIdleConnsPerPool = 3

	// largeRequestBytes is the size from which the timeout of a request may be caused by a slow link.
	largeRequestBytes = 16 << 10

	// maxBackoff is the upper limit of connPool.backoff.
	maxBackoff = 8

	// maxBufferedBytes is how much of a request may still be unsent after its last write. It is Linux's default limit
	// for a TCP send buffer.
	maxBufferedBytes = 4 << 20
)

// A lane is a group of requests that share connections.
type lane int

const (
	mainLane lane = iota
	// SendCommitIndex must neither occupy nor break the connection that the next heartbeat needs. On a slow network, a dial
	// takes longer than the leader lease.
	commitLane
	// A snapshot can be read only once, so it always gets a new connection.
	snapshotLane
)

type poolKey struct {
	id   raft.ServerID
	lane lane
}

// dialError wraps an error from opening a connection. It indicates that no part of the request was sent.
type dialError struct{ error }

func (e *dialError) Unwrap() error { return e.error }

// call sends a request, followed by data unless that is nil, and decodes the response into body.
//
// An idle connection may be broken, as all of them are after the peer restarts. In that case call retries immediately,
// which is safe because Raft's requests are idempotent. It does not retry after a timeout, or after a failure on a newly
// dialed connection.
func (s *rpcSender) call(id raft.ServerID, l lane, req *request, data io.Reader, body any) error {
	pool, err := s.poolFor(poolKey{id, l})
	if err != nil {
		return err
	}
	roundTrip := func(pc *pooledConn) (response, error) {
		resp, delayedByLoss, err := pc.roundTrip(req, data, body)
		if err == nil && req.isHeartbeat() {
			s.checkForPacketLoss(id, delayedByLoss)
		}
		return resp, err
	}
	if pc := pool.takeIdle(); pc != nil {
		resp, err := roundTrip(pc)
		if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			return cmp.Or(err, resp.err())
		}
	}
	conn, _, err := s.cfg.Mux.DialWithTimeout(s.sendCtx, s.cfg.ConnectTimeout, peer.KindRaft, string(id))
	if err != nil {
		return &dialError{err}
	}
	pc := newPooledConn(conn, pool, &s.cfg)
	if !pool.add(pc) {
		conn.Close()
		return &dialError{peer.ErrClosed}
	}
	resp, err := roundTrip(pc)
	return cmp.Or(err, resp.err())
}

// poolFor returns the pool for key, which it creates if necessary. It fails after Transport.CancelRequests.
func (s *rpcSender) poolFor(key poolKey) (*connPool, error) {
	s.poolMu.Lock()
	defer s.poolMu.Unlock()
	if s.sendCtx.Err() != nil {
		return nil, peer.ErrClosed
	}
	if s.pools[key] == nil {
		s.pools[key] = &connPool{open: make(map[*pooledConn]struct{})}
	}
	return s.pools[key], nil
}

// closePools closes and removes the pools of the peers for which match returns true.
func (s *rpcSender) closePools(match func(raft.ServerID) bool) {
	var removed []*connPool
	s.poolMu.Lock()
	for key, p := range s.pools {
		if match(key.id) {
			removed = append(removed, p)
			delete(s.pools, key)
		}
	}
	s.poolMu.Unlock()
	for _, p := range removed {
		p.close()
	}
}

// connPool holds the connections of one lane to one peer.
type connPool struct {
	backoff atomic.Int64 // extra time for large requests, in multiples of their transferTime

	mu     sync.Mutex
	open   map[*pooledConn]struct{} // idle or in use
	idle   []*pooledConn
	closed bool
}

// add registers a new connection as in use. It returns false if the pool is closed.
func (p *connPool) add(pc *pooledConn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		p.open[pc] = struct{}{}
	}
	return !p.closed
}

// takeIdle returns the most recently used idle connection, or nil if there is none.
func (p *connPool) takeIdle() *pooledConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.idle) - 1
	if last < 0 {
		return nil
	}
	pc := p.idle[last]
	p.idle = slices.Delete(p.idle, last, last+1)
	return pc
}

// release makes pc idle, or closes it if the pool is full. If pc is not reusable, release closes it together with the idle
// connections, which are probably broken too. Connections with a request in flight stay open.
func (p *connPool) release(pc *pooledConn, reusable bool) {
	var unwanted []*pooledConn
	p.mu.Lock()
	switch {
	case !reusable:
		unwanted = append([]*pooledConn{pc}, p.idle...)
		p.idle = nil
	case len(p.idle) < maxIdleConnsPerPool:
		p.idle = append(p.idle, pc)
	default:
		unwanted = []*pooledConn{pc}
	}
	for _, c := range unwanted {
		delete(p.open, c)
	}
	p.mu.Unlock()
	closeConns(unwanted)
}

// close closes all connections, which fails the requests in flight.
func (p *connPool) close() {
	p.mu.Lock()
	p.closed = true
	open := slices.Collect(maps.Keys(p.open))
	p.mu.Unlock()
	closeConns(open)
}

func closeConns(conns []*pooledConn) {
	for _, pc := range conns {
		pc.conn.Close()
	}
}

// pooledConn is an outbound connection whose timeout grows with the request's size. Only one goroutine uses it at a time.
//
// On a link that is slower than MinBandwidth, a large request would time out on every attempt, and the peer would never
// catch up. Each such timeout therefore doubles the extra time for large requests in the same pool, much as TCP backs
// off its retransmission timer (RFC 6298, section 5.5). The extra time is dropped once a large request has completed
// at MinBandwidth. Small requests, such as heartbeats and votes, never get it.
type pooledConn struct {
	conn         net.Conn
	pool         *connPool
	cfg          *Config
	stream       *messageStream
	requestBytes int // bytes written of the current request
	losses       requestLossDetector
}

func newPooledConn(conn net.Conn, p *connPool, cfg *Config) *pooledConn {
	pc := &pooledConn{conn: conn, pool: p, cfg: cfg}
	pc.losses.count = func() (uint32, bool) { return peer.Retransmissions(conn) }
	pc.stream = newMessageStream(bufio.NewReader(conn), bufio.NewWriterSize(pc, requestBufferBytes))
	return pc
}

// roundTrip sends a request, reads the response and releases the connection. The read deadline allows for sending the whole
// request at MinBandwidth. A connection is never reused after an error, because its response may still arrive.
func (pc *pooledConn) roundTrip(req *request, data io.Reader, body any) (resp response, delayedByLoss bool, err error) {
	defer func() { pc.pool.release(pc, err == nil && req.Snapshot == nil) }()
	if err := pc.cfg.BeforeSend(); err != nil {
		return resp, false, err
	}
	pc.losses.beforeRequest(req)
	start := time.Now()
	pc.requestBytes = 0
	if err = pc.stream.write(req, data); err == nil {
		timeout := pc.cfg.IOTimeout + transferTime(pc.requestBytes) + pc.extraTimeout(pc.requestBytes)
		_ = pc.conn.SetReadDeadline(time.Now().Add(timeout)) // the read reports a closed connection
		resp.Body = body
		err = pc.stream.read(&resp)
	}
	switch {
	case !pc.isLargeRequest():
	case errors.Is(err, os.ErrDeadlineExceeded):
		pc.increaseBackoff()
	case err == nil && time.Since(start) < transferTime(pc.requestBytes):
		pc.pool.backoff.Store(0)
	}
	return resp, pc.losses.wasDelayed(time.Since(start)), err
}

// Write implements io.Writer. Each chunk of requestBufferBytes may take up to ioStallTimeout, extended by extraTimeout.
func (pc *pooledConn) Write(b []byte) (int, error) {
	written := 0
	for chunk := range slices.Chunk(b, requestBufferBytes) {
		pc.requestBytes += len(chunk)
		_ = pc.conn.SetWriteDeadline(time.Now().Add(ioStallTimeout + pc.extraTimeout(len(chunk))))
		n, err := pc.conn.Write(chunk)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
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
		pc.cfg.Log.Error("large requests to a peer keep timing out; check the bandwidth and MTU of the link, and the peer's disk",
			"address", pc.conn.RemoteAddr().String(), "bytes", pc.requestBytes)
	}
	pc.pool.backoff.Store(min(max(2*backoff, 1), maxBackoff))
}
