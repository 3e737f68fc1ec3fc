package clientconn

import (
	"errors"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
)

// namedConn has a name such as "a1", whose letter selects its source address. "l" is localhost.
type namedConn struct {
	net.Conn
	name     string
	listener *scriptedListener
}

func (c namedConn) RemoteAddr() net.Addr {
	if c.name[0] == 'l' {
		return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}
	}
	return &net.TCPAddr{IP: net.IPv4(192, 0, 2, c.name[0])}
}

func (c namedConn) Close() error {
	c.listener.closedConns = append(c.listener.closedConns, c.name)
	return nil
}

// scriptedListener returns a connection for each name, or an error for the name "error". It then blocks until it is closed.
type scriptedListener struct {
	net.Listener
	ip          net.IP
	names       []string
	closed      chan struct{}
	closedConns []string
}

func newScriptedListener(names string) *scriptedListener {
	return &scriptedListener{ip: net.IPv6loopback, names: strings.Fields(names), closed: make(chan struct{})}
}

func (l *scriptedListener) Accept() (net.Conn, error) {
	if len(l.names) == 0 {
		<-l.closed
		return nil, net.ErrClosed
	}
	name := l.names[0]
	l.names = l.names[1:]
	if name == "error" {
		return nil, syscall.EMFILE
	}
	return namedConn{name: name, listener: l}, nil
}

func (l *scriptedListener) Addr() net.Addr { return &net.TCPAddr{IP: l.ip} }

func (l *scriptedListener) Close() error {
	close(l.closed)
	return nil
}

func TestFairListener_SourcesTakeTurns(t *testing.T) {
	for _, tt := range []struct {
		name                       string
		limit                      int
		arrived, accepted, dropped string
	}{
		{"within the limit", 6, "a1 a2 a3 b1 b2 c1", "a1 b1 c1 a2 b2 a3", ""},
		{"the longest queue shrinks", 4, "a1 a2 a3 a4 a5 b1 b2 b3", "a1 b1 a2 b2", "a5 a4 a3 b3"},
		{"more sources than the limit", 2, "a1 b1 c1", "a1 b1", "c1"},
		{"a local burst waits", 2, "l1 l2 l3 l4", "l1 l2 l3 l4", ""},
		{"an error pauses the accept loop", 4, "a1 error b1", "a1 error b1", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				inner := newScriptedListener(tt.arrived)
				drops := 0
				l := NewFairListener(inner, tt.limit, func(netip.Addr) { drops++ })
				defer l.Close()
				synctest.Wait()
				var accepted []string
				for range strings.Fields(tt.accepted) {
					if conn, err := l.Accept(); errors.Is(err, syscall.EMFILE) {
						accepted = append(accepted, "error")
					} else {
						accepted = append(accepted, conn.(namedConn).name)
					}
				}
				if got := strings.Join(accepted, " "); got != tt.accepted {
					t.Errorf("accepted %q, want %q", got, tt.accepted)
				}
				if got := strings.Join(inner.closedConns, " "); got != tt.dropped || drops != len(inner.closedConns) {
					t.Errorf("dropped %q and reported %d, want %q", got, drops, tt.dropped)
				}
				if sources := len(l.bySource); sources != 0 {
					t.Errorf("%d empty queues remain", sources)
				}
			})
		})
	}
}

func TestFairListener_Close_ClosesWaitingConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := newScriptedListener("a1 a2 b1")
		l := NewFairListener(inner, 4, nil)
		synctest.Wait()
		l.Close()
		if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) || len(inner.closedConns) != 3 {
			t.Errorf("Accept() = %v, with %v closed", err, inner.closedConns)
		}
	})
}

func TestFairListener_LocalBurstOnPublicAddress_DoesNotBlockOtherHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := newScriptedListener("l1 l2 l3 b1")
		inner.ip = net.IPv4zero
		l := NewFairListener(inner, 2, func(netip.Addr) {})
		defer l.Close()
		synctest.Wait()
		if len(inner.names) > 0 {
			t.Errorf("%v is still in the kernel's backlog", inner.names)
		}
	})
}
