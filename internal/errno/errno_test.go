package errno

import (
	"net"
	"syscall"
	"testing"
)

func TestIs_SocketErrors_MatchOnlyTheirNumber(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, inUse := net.Listen("tcp", l.Addr().String())
	_, refused := net.Dial("tcp", "127.0.0.1:1")
	for _, target := range []syscall.Errno{syscall.EADDRINUSE, syscall.ECONNREFUSED, syscall.EINVAL} {
		for number, err := range map[syscall.Errno]error{syscall.EADDRINUSE: inUse, syscall.ECONNREFUSED: refused} {
			if got := Is(err, target); got != (number == target) {
				t.Errorf("Is(%v, %v) = %v", err, target, got)
			}
		}
	}
}
