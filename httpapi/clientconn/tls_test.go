package clientconn

import (
	"errors"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"

	"github.com/sidelock/sidelock/internal/budget"
)

func TestHandshake_NoTurnIsFree_WaitsAndNoticesEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		turn := make(chan struct{})
		conn := &handshakeLimiter{Conn: server, awaitTurn: func() { <-turn }}
		result := make(chan error, 1)
		go func() {
			_, err := conn.Read(make([]byte, 16))
			result <- err
		}()
		if _, err := client.Write([]byte("hello")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if len(result) > 0 {
			t.Fatal("the handshake continued without a turn")
		}
		conn.Close()
		close(turn)
		if err := <-result; !errors.Is(err, net.ErrClosed) {
			t.Errorf("got error %v after the connection was closed", err)
		}
	})
}

// readyListener always has a connection to accept.
type readyListener struct{ net.Listener }

func (readyListener) Accept() (net.Conn, error) { return new(net.TCPConn), nil }

func TestAccept_HandshakesAreWaiting_AppliesBackpressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := new(Certificate).WrapListener(NewCloseTrackingListener(readyListener{}), nil, nil).(closeTrackingListener)
		turns := l.handshakeTurns.TryReserve(budget.Local, maxYieldingHandshakes)
		accepted := make(chan error, 1)
		go func() {
			_, err := l.Accept()
			accepted <- err
		}()
		synctest.Wait()
		if len(accepted) > 0 {
			t.Error("a connection was accepted ahead of the waiting handshakes")
		}
		turns.Release()
		if err := <-accepted; err != nil {
			t.Error(err)
		}
	})
}

// connFrom is a connection from the given host.
type connFrom struct {
	net.Conn
	host byte
}

func (c connFrom) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, c.host)} }

// chanListener accepts the connections that are sent on it.
type chanListener chan net.Conn

func (l chanListener) Accept() (net.Conn, error) {
	if conn, open := <-l; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l chanListener) Close() error {
	close(l)
	return nil
}

func (chanListener) Addr() net.Addr { return nil }

func TestAccept_OneHostsHandshakesAreWaiting_AnotherHostOvertakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy, other := connFrom{host: 1}, connFrom{host: 2}
		arrivals := make(chanListener)
		fair := WithFairQueueing(NewCloseTrackingListener(arrivals), 2, func(netip.Addr) {})
		l := new(Certificate).WrapListener(fair, nil, nil).(closeTrackingListener)
		defer l.Close()
		wantNext := func(want connFrom) {
			if conn, err := l.Accept(); err != nil || sourceOf(conn) != sourceOf(want) {
				t.Fatalf("Accept() = %v, %v; want the connection from host %d", conn, err, want.host)
			}
		}
		turns := l.handshakeTurns.TryReserve(budget.CallerAt(sourceOf(busy)), 2)
		go l.awaitHandshakeTurn(sourceOf(busy))
		arrivals <- busy
		arrivals <- other
		synctest.Wait()

		wantNext(other)
		l.awaitHandshakeTurn(sourceOf(other))
		turns.Release()
		wantNext(busy)
	})
}
