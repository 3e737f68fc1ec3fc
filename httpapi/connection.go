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

// A hold ends only when its client closes the connection. net/http reports that a connection ended,
// but not why, so each connection records the reason. A client that was cut off may still be
// running and rely on the last deadline that it received. Its hold must not be released early.

// Listen opens a listener for NewServer. It detects within SilentPeer that a client's machine no
// longer answers.
func Listen(ctx context.Context, network, addr string) (net.Listener, error) {
	config := net.ListenConfig{
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: SilentPeer / 3, Interval: SilentPeer / 3, Count: 2},
		Control:         boundConnections,
	}
	l, err := config.Listen(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return Watch(l), nil
}

// Watch returns a listener whose connections record how they end. The client of any other
// connection is never regarded as having closed it.
func Watch(l net.Listener) net.Listener { return listener{Listener: l} }

type listener struct {
	net.Listener
	cert *Certificate // nil: no TLS
	log  *slog.Logger // for failed TLS handshakes
}

func (l listener) Accept() (net.Conn, error) {
	socket, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &connection{Conn: socket}
	if l.cert == nil {
		return c, nil
	}
	return &secured{tls.Server(c, l.cert.config()), c, l.log}, nil
}

// connection records how it ended.
type connection struct {
	net.Conn
	end     atomic.Pointer[error]
	bounded atomic.Bool // SetWriteDeadline has set a deadline
}

// SetWriteDeadline replaces the deadline that each Write has otherwise.
func (c *connection) SetWriteDeadline(t time.Time) error {
	c.bounded.Store(!t.IsZero())
	return c.Conn.SetWriteDeadline(t)
}

func (c *connection) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if errors.Is(err, io.EOF) {
		c.closedUnread() // the end may have been a reset
	}
	c.note(err)
	return n, err
}

func (c *connection) Write(b []byte) (int, error) {
	if !c.bounded.Load() {
		_ = c.Conn.SetWriteDeadline(time.Now().Add(AnswerWrite)) // if it fails, so does Write
	}
	n, err := c.Conn.Write(b)
	c.note(err)
	if err != nil {
		c.dropUnsent()
	}
	return n, err
}

// dropUnsent makes a close free what the kernel has buffered for the client. Otherwise that data stays
// for as long as the client's machine acknowledges probes, and it counts towards the memory of the
// sidecar's container. The client can still read what has reached it.
func (c *connection) dropUnsent() {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // fails only if the connection is closed already
	}
}

// CloseWrite closes the sending side. net/http needs it to deliver an answer to a request that it
// has not read completely.
func (c *connection) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// note records the first error. It ignores expired deadlines, because net/http sets them to wake up
// its own reader.
func (c *connection) note(err error) {
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		first := err // a pointer to err itself would allocate it for each Read and Write
		c.end.CompareAndSwap(nil, &first)
	}
}

type connectionKey struct{}

func rememberConnection(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connectionKey{}, c)
}

// connectionOf returns the connection of a request, or nil if it is not watched.
func connectionOf(ctx context.Context) *connection {
	switch c := ctx.Value(connectionKey{}).(type) {
	case *connection:
		return c
	case *secured:
		return c.socket
	}
	return nil
}

// disconnect closes the connection of a request in the background. All its reads and writes then fail.
// A write deadline is not enough: net/http reads the rest of a request before it writes, and TLS sets
// another deadline for its close message.
func disconnect(ctx context.Context) {
	if c := connectionOf(ctx); c != nil {
		c.dropUnsent()
		go c.Close()
	} else if c, served := ctx.Value(connectionKey{}).(net.Conn); served {
		go c.Close()
	}
}

// connectionOver reports whether the other side has closed the connection. It checks the socket
// itself, because net/http may not have noticed yet. For example, a client may have disconnected
// while this process was paused, before its request is read.
func connectionOver(ctx context.Context) bool {
	c := connectionOf(ctx)
	return c != nil && (c.end.Load() != nil || c.closedUnread())
}

// watchHangUp cancels the context of a waiting request when its client closes the connection.
// net/http does that too, and sooner, but only if the client has sent nothing after its request. The
// watching ends with the request, whose context net/http then cancels. A client that sends much ahead
// counts as disconnected: once the receive buffer is full, a close does not arrive.
func (q *call) watchHangUp() {
	if connectionOf(q.r.Context()) == nil {
		return
	}
	ctx, cancel := context.WithCancel(q.r.Context())
	q.r = q.r.WithContext(ctx)
	go func() {
		defer cancel()
		ticker := time.NewTicker(lookForHangUp)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
				if connectionOver(ctx) || unread(connectionOf(ctx).Conn) > maxAhead {
					return
				}
			}
		}
	}()
}

// closedUnread reports whether the other side has closed the connection, even if unread data
// remains, and records the reason.
func (c *connection) closedUnread() bool {
	over, why := hungUp(c.Conn)
	if over {
		c.note(why)
	}
	return over
}

// closedByClient reports whether the client itself closed the connection of a request. It returns
// false if this side or a proxy closed it, if the client is unreachable, or if the connection is
// not watched. In these cases the client may still be running. near says that the client is on this
// host.
func closedByClient(ctx context.Context, near bool) bool {
	return connectionOver(ctx) && closes(*connectionOf(ctx).end.Load(), near)
}

// closes reports whether an error means that the other side closed the connection. A reset only
// counts if the client is on this host, where it means that the process was killed. From another
// host it may come from a firewall, while the client continues to work.
func closes(end error, near bool) bool {
	return errors.Is(end, io.EOF) || near && (errors.Is(end, syscall.ECONNRESET) || errors.Is(end, syscall.EPIPE))
}

type connLimitKey struct{}

// working tells the server's connection limit, if there is one, whether the sidecar is working for the caller.
// While a response is being sent, it is only waiting for the client.
func (q *call) working(active bool) {
	ctx := q.r.Context()
	if limit, ok := ctx.Value(connLimitKey{}).(*admission.ConnLimit); ok {
		c, _ := ctx.Value(connectionKey{}).(net.Conn)
		limit.SetActive(c, active)
	}
}
