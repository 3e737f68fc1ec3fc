package peer

import (
	"net/netip"
	"syscall"
)

// maxSegmentSize is the maximum size of a TCP segment between peers, in bytes. Together with the IP and TCP headers
// it fits in 1280 bytes, which every IPv6 path can carry.
//
// The limit protects against a tunnel that has a smaller MTU than the network interfaces. If a firewall also drops
// ICMP, path MTU discovery fails and all larger packets are lost.
const maxSegmentSize = 1200

// controlDial sets the maximum segment size of a connection that is about to be dialed. The other end learns
// the limit in the TCP handshake, so it applies in both directions. Loopback is exempt because it does not drop large
// packets, and small ones cost CPU time.
func controlDial(_, addr string, c syscall.RawConn) error {
	if to, err := netip.ParseAddrPort(addr); err == nil && to.Addr().IsLoopback() {
		return nil
	}
	return c.Control(func(fd uintptr) {
		// Ignore errors. Without the limit, the connection still works on most paths.
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, maxSegmentSize)
	})
}
