package httpapi

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/httpapi/admission"
)

// A hold is released only when its client closes the connection. net/http reports that a connection is gone but not
// why, so each connection records the cause. A client that has merely lost connectivity may still be running and
// relying on the last deadline it received, so its hold must not be released early.

// Listen opens a listener for use with NewServer. Its connections detect an unreachable client host within
// DeadPeerTimeout.
func Listen(ctx context.Context, network, addr string) (net.Listener, error) {
	config := net.ListenConfig{
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: DeadPeerTimeout / 3, Interval: DeadPeerTimeout / 3, Count: 2},
		Control:         setSocketOptions,
	}
	l, err := config.Listen(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return TrackingListener(l), nil
}

// TrackingListener wraps l so that its connections record how they were closed. A connection from any other listener
// is never considered to have been closed by its client.
func TrackingListener(l net.Listener) net.Listener { return trackingListener{Listener: l} }

type trackingListener struct {
	net.Listener
	cert *Certificate // nil disables TLS
	log  *slog.Logger // for failed TLS handshakes
}

func (l trackingListener) Accept() (net.Conn, error) {
	socket, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &trackedConn{Conn: socket}
	if l.cert == nil {
		return c, nil
	}
	return &tlsConn{tls.Server(c, l.cert.config()), c, l.log}, nil
}

// trackedConn is a connection that records how it was closed.
type trackedConn struct {
	net.Conn
	firstErr         atomic.Pointer[error]
	hasWriteDeadline atomic.Bool // set by SetWriteDeadline
}

// SetWriteDeadline overrides the default deadline that Write sets for each call.
func (c *trackedConn) SetWriteDeadline(t time.Time) error {
	c.hasWriteDeadline.Store(!t.IsZero())
	return c.Conn.SetWriteDeadline(t)
}

func (c *trackedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if errors.Is(err, io.EOF) {
		c.pollClosed() // the EOF may have been caused by a reset
	}
	c.recordErr(err)
	return n, err
}

func (c *trackedConn) Write(b []byte) (int, error) {
	if !c.hasWriteDeadline.Load() {
		_ = c.Conn.SetWriteDeadline(time.Now().Add(ResponseWriteTimeout)) // if it fails, so does Write
	}
	n, err := c.Conn.Write(b)
	c.recordErr(err)
	if err != nil {
		c.discardUnsentOnClose()
	}
	return n, err
}

// discardUnsentOnClose makes Close discard the data that the kernel has buffered for the client. Otherwise the data
// would stay as long as the client's host acknowledges probes, and would count toward the memory limit of the
// sidecar's container. The client can still read whatever it has already received.
func (c *trackedConn) discardUnsentOnClose() {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // fails only if the connection is closed already
	}
}

// CloseWrite shuts down the sending side. net/http needs it to deliver the response to a request that it has not read
// completely.
func (c *trackedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// recordErr records the connection's first error. It ignores deadline errors, because net/http sets deadlines to wake
// up its own reader.
func (c *trackedConn) recordErr(err error) {
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		first := err // taking the address of err would allocate on every Read and Write
		c.firstErr.CompareAndSwap(nil, &first)
	}
}

type connKey struct{}

func contextWithConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// connFromContext returns the connection of a request, or nil if the connection is not tracked.
func connFromContext(ctx context.Context) *trackedConn {
	switch c := ctx.Value(connKey{}).(type) {
	case *trackedConn:
		return c
	case *tlsConn:
		return c.socket
	}
	return nil
}

// disconnect closes a request's connection in the background, which makes all reads and writes on it fail. A write
// deadline would not be enough: net/http reads the rest of a request before it writes, and TLS sets its own deadline
// for its close message.
func disconnect(ctx context.Context) {
	if c := connFromContext(ctx); c != nil {
		c.discardUnsentOnClose()
		go c.Close()
	} else if c, served := ctx.Value(connKey{}).(net.Conn); served {
		go c.Close()
	}
}

// isConnClosed reports whether the peer has closed the connection. It polls the socket itself, because net/http may
// not have noticed yet. For example, a client may have disconnected while this process was paused, before its request
// was read.
func isConnClosed(ctx context.Context) bool {
	c := connFromContext(ctx)
	return c != nil && (c.firstErr.Load() != nil || c.pollClosed())
}

// watchDisconnect cancels the context of a blocking request when the client closes the connection. net/http does the
// same, and sooner, but only if the client has sent nothing after its request. The watcher exits when the request
// completes and net/http cancels its context.
//
// A client that sends more than maxBytesAhead further bytes is treated as disconnected, because a close cannot be
// delivered once the receive buffer is full.
func (req *request) watchDisconnect() {
	if connFromContext(req.httpReq.Context()) == nil {
		return
	}
	ctx, cancel := context.WithCancel(req.httpReq.Context())
	req.httpReq = req.httpReq.WithContext(ctx)
	go func() {
		defer cancel()
		ticker := time.NewTicker(disconnectPollInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
				if isConnClosed(ctx) || unreadBytes(connFromContext(ctx).Conn) > maxBytesAhead {
					return
				}
			}
		}
	}()
}

// pollClosed reports whether the peer has closed the connection, even if unread data remains, and records the cause.
func (c *trackedConn) pollClosed() bool {
	closed, cause := pollHangup(c.Conn)
	if closed {
		c.recordErr(cause)
	}
	return closed
}

// closedByClient reports whether the client itself closed a request's connection. It returns false if this side or an
// HTTP proxy closed it, if the client is unreachable, or if the connection is not tracked. In those cases the client
// may still be running. local indicates that the client is on this host.
func closedByClient(ctx context.Context, local bool) bool {
	return isConnClosed(ctx) && isPeerClose(*connFromContext(ctx).firstErr.Load(), local)
}

// isPeerClose reports whether err means that the peer closed the connection. A reset counts only for a local client,
// where it means that the process was killed. For a remote client it may come from a firewall while the client keeps
// working.
func isPeerClose(err error, local bool) bool {
	return errors.Is(err, io.EOF) || local && (errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE))
}

type connLimitKey struct{}

// setActive reports to the server's connection limit, if any, whether the sidecar is doing work for the caller.
// Sending a response does not count as work, because the sidecar is only waiting for the client.
func (req *request) setActive(active bool) {
	ctx := req.httpReq.Context()
	if limit, ok := ctx.Value(connLimitKey{}).(*admission.ConnLimit); ok {
		c, _ := ctx.Value(connKey{}).(net.Conn)
		limit.SetActive(c, active)
	}
}
