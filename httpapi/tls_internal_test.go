package httpapi

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"
)

func TestHandshake_NoTurnIsFree_WaitsAndNoticesEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		conn := &handshakeLimiter{Conn: server, turns: make(chan struct{}, 1)}
		conn.turns <- struct{}{}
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
		<-conn.turns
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
		l := new(Certificate).WrapListener(NewCloseTrackingListener(readyListener{}), nil).(closeTrackingListener)
		for range maxYieldingHandshakes {
			l.handshakeTurns <- struct{}{}
		}
		accepted := make(chan error, 1)
		go func() {
			_, err := l.Accept()
			accepted <- err
		}()
		synctest.Wait()
		if len(accepted) > 0 {
			t.Error("a connection was accepted ahead of the waiting handshakes")
		}
		<-l.handshakeTurns
		if err := <-accepted; err != nil {
			t.Error(err)
		}
	})
}
