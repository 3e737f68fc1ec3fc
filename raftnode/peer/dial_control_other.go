//go:build !linux

package peer

import (
	"errors"
	"net/netip"
	"syscall"
)

// controlDial keeps a development node on its machine (ADR 33), even if it learns of other addresses from a peer or from
// its data directory.
func controlDial(_, addr string, _ syscall.RawConn) error {
	if at, err := netip.ParseAddrPort(addr); err != nil || !at.Addr().IsLoopback() {
		return errors.New("outside Linux, a node connects only to loopback addresses")
	}
	return nil
}
