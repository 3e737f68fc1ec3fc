package peer

import (
	"net"

	"golang.org/x/sys/unix"
)

// Retransmissions returns how many segments the kernel has sent again on the TCP connection that carries c, which is a
// connection of a Mux. It returns false if there is no such connection, or if it is closed. It makes one system call.
func Retransmissions(c net.Conn) (count uint32, known bool) {
	switch c := c.(type) {
	case interface{ NetConn() net.Conn }:
		return Retransmissions(c.NetConn())
	case *net.TCPConn:
		raw, err := c.SyscallConn()
		if err != nil {
			return 0, false
		}
		_ = raw.Control(func(fd uintptr) { // fails without a call if the connection is closed
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				count, known = info.Total_retrans, true
			}
		})
	}
	return count, known
}
