package httpapi

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testca"
	"golang.org/x/sys/unix"
)

// tcpPair is a connection and its other side.
func tcpPair(t *testing.T) (server, client *net.TCPConn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	s, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close(); c.Close() })
	return s.(*net.TCPConn), c.(*net.TCPConn)
}

// control does something to a socket.
func control(t *testing.T, c *net.TCPConn, do func(fd int) error) {
	t.Helper()
	raw, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var failed error
	if err := raw.Control(func(fd uintptr) { failed = do(int(fd)) }); err != nil || failed != nil {
		t.Fatal(err, failed)
	}
}

// vanish has the kernel drop all that comes for c, as if its machine were gone, and the other side
// give up soon.
func vanish(t *testing.T, server, c *net.TCPConn) error {
	control(t, server, func(fd int) error {
		return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, 100)
	})
	control(t, c, func(fd int) error {
		// Packets are sent with a lower TTL than this. A socket filter would need privileges on some kernels.
		return unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MINTTL, 255)
	})
	_, err := server.Write([]byte("are you there?"))
	return err
}

// TestWhyAConnectionIsOverIsSeenBehindWhatIsUnread: a close, or that the client cannot be reached,
// which is none.
func TestWhyAConnectionIsOverIsSeenBehindWhatIsUnread(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		end    func(t *testing.T, server, client *net.TCPConn) error
		closed bool
		why    error
	}{
		"closed":   {func(_ *testing.T, _, c *net.TCPConn) error { return c.Close() }, true, nil},
		"its half": {func(_ *testing.T, _, c *net.TCPConn) error { return c.CloseWrite() }, true, nil},
		"reset":    {func(_ *testing.T, _, c *net.TCPConn) error { _ = c.SetLinger(0); return c.Close() }, true, syscall.ECONNRESET},
		"vanished": {vanish, false, syscall.ETIMEDOUT},
	} {
		t.Run(name, func(t *testing.T) {
			server, client := tcpPair(t)
			if _, err := client.Write([]byte("unread")); err != nil {
				t.Fatal(err)
			}
			c := &connection{Conn: server}
			ctx := rememberConnection(t.Context(), c)
			if connectionOver(ctx) || closedByClient(ctx, true) {
				t.Fatal("an open connection is over")
			}
			if err := tc.end(t, server, client); err != nil {
				t.Fatal(err)
			}
			ticker := time.NewTicker(5 * time.Millisecond)
			defer ticker.Stop()
			for begin := time.Now(); c.end.Load() == nil; <-ticker.C {
				if closed := closedByClient(ctx, true); closed && !tc.closed {
					t.Fatal("taken for closed by the client")
				}
				if time.Since(begin) > 20*time.Second {
					t.Fatal("its end is not seen")
				}
			}
			if why := *c.end.Load(); closedByClient(ctx, true) != tc.closed || tc.why != nil && !errors.Is(why, tc.why) {
				t.Errorf("over because of %v; closed by the client: %v", why, closedByClient(ctx, true))
			}
		})
	}
}

// The kernel tells of a reset once, to a write perhaps. A read that is under way then sees the end
// of the stream, as after a close.
func TestConnection_ResetToldToWriter_IsNoClose(t *testing.T) {
	server, client := tcpPair(t)
	if err := errors.Join(client.SetLinger(0), client.Close()); err != nil {
		t.Fatal(err)
	}
	for {
		if _, err := server.Write([]byte("alive")); err != nil { // before its goroutine can note that
			break
		}
	}
	c := &connection{Conn: server}
	ctx := rememberConnection(t.Context(), c)
	if !connectionOver(ctx) || closedByClient(ctx, false) {
		t.Errorf("seen at the socket, a firewall's reset is a close: %v", *c.end.Load())
	}
	c = &connection{Conn: server}
	ctx = rememberConnection(t.Context(), c)
	if _, err := c.Read(make([]byte, 1)); err == nil || closedByClient(ctx, false) {
		t.Errorf("read, a firewall's reset is a close: %v", *c.end.Load())
	}
}

// Of a client that is too slow, the kernel must not keep what was sent.
func TestConnection_ClientIsTooSlow_CloseDropsUnsentData(t *testing.T) {
	server, client := tcpPair(t)
	c := &connection{Conn: server}
	if err := c.SetWriteDeadline(time.Now().Add(50 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	for {
		if _, err := c.Write(make([]byte, 1<<20)); err != nil {
			break
		}
	}
	c.Close()
	if _, err := io.Copy(io.Discard, client); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client received everything, to its end: %v", err)
	}
}

// oneConnection is a listener that accepts one connection.
type oneConnection struct {
	net.Listener
	conn net.Conn
}

func (l oneConnection) Accept() (net.Conn, error) { return l.conn, nil }

// A client that has not read everything resets the connection right after its close message in TLS.
func TestSecured_ResetAfterCloseMessage_IsClose(t *testing.T) {
	ca := testca.New(t)
	cert := new(Certificate)
	if err := cert.Load(ca.Server(t)); err != nil {
		t.Fatal(err)
	}
	socket, clientSocket := tcpPair(t)
	server, err := cert.Secure(Watch(oneConnection{conn: socket}), nil).Accept()
	if err != nil {
		t.Fatal(err)
	}
	written := make(chan error, 1)
	client := tls.Client(clientSocket, &tls.Config{RootCAs: ca.Pool(), ServerName: "localhost"})
	go func() {
		_, err := client.Write([]byte("x"))
		written <- err
	}()
	b := make([]byte, 1)
	if _, err := io.ReadFull(server, b); err != nil {
		t.Fatal(err)
	}
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	if _, err := server.Write([]byte("unread")); err != nil {
		t.Fatal(err)
	}
	control(t, clientSocket, func(fd int) error { // wait for the data
		_, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 10_000)
		return err
	})
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}
	control(t, socket, func(fd int) error { // wait for the reset
		_, err := unix.Poll([]unix.PollFd{{Fd: int32(fd)}}, 10_000)
		return err
	})
	if _, err := server.Read(b); err != io.EOF {
		t.Fatalf("read: %v", err)
	}
	if ctx := rememberConnection(t.Context(), server); !closedByClient(ctx, false) {
		t.Errorf("not closed by the client: %v", *connectionOf(ctx).end.Load())
	}
}
