//go:build !linux

package peer

import "net"

// Retransmissions returns false. Outside Linux, a node connects only to loopback addresses (ADR 33).
func Retransmissions(net.Conn) (count uint32, known bool) { return 0, false }
