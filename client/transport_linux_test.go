package client

import (
	"net"
	"net/url"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// A unary acquire may block for hours. If the sidecar's machine dies, only TCP keepalives can detect it.
func TestTransport_DeadPeer_IsDetectedByTCPKeepAlive(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	lb := newBalancer("", &url.URL{Scheme: "http", Host: l.Addr().String()})
	lb.Timeout = testenv.Timeout
	conn, err := lb.dial(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	raw, err := conn.(*endpointConn).Conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	option := func(name int) (value int) {
		if failed := raw.Control(func(fd uintptr) {
			value, err = syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, name)
		}); failed != nil || err != nil {
			t.Fatal(failed, err)
		}
		return value
	}
	idle, interval, probes := option(syscall.TCP_KEEPIDLE), option(syscall.TCP_KEEPINTVL), option(syscall.TCP_KEEPCNT)
	if after := time.Duration(idle+interval*probes) * time.Second; after > 30*time.Second {
		t.Errorf("noticed after %v", after)
	}
}
