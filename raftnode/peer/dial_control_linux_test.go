package peer

import (
	"net"
	"syscall"
	"testing"
)

func TestDial_LargeMTU_LimitsSegmentsBothWays(t *testing.T) {
	l, err := new(TCPNetwork).Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	d := net.Dialer{Control: func(network, _ string, c syscall.RawConn) error {
		return controlDial(network, "192.0.2.1:5626", c) // loopback itself has no limit
	}}
	dialed, err := d.DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer dialed.Close()
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	for end, c := range map[string]net.Conn{"dialed": dialed, "accepted": accepted} {
		raw, err := c.(syscall.Conn).SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		var size int
		if ctl := raw.Control(func(fd uintptr) {
			size, err = syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG)
		}); ctl != nil || err != nil {
			t.Fatal(ctl, err)
		}
		if size > 1200 {
			t.Errorf("the %s end sends segments of %d bytes, which a tunnel can lose", end, size)
		}
	}
}
