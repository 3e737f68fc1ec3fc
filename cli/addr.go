package cli

import (
	"context"
	"errors"
	"iter"
	"net"
	"net/netip"
	"syscall"

	"github.com/sidelock/sidelock/internal/discover"
	"github.com/sidelock/sidelock/internal/errno"
)

// isAssignedToMachine reports whether addr is assigned to this machine, by trying to listen on it. If listening fails for
// an unrelated reason, it returns true.
func isAssignedToMachine(addr netip.Addr) bool {
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(addr, 0)))
	if err == nil {
		l.Close()
	}
	return !errno.Is(err, syscall.EADDRNOTAVAIL)
}

// outgoingAddr returns the address of the interface that this machine uses to reach other machines.
func outgoingAddr(join []string) (netip.Addr, error) { return localAddrToward(join, nil) }

// localAddrToward returns the source address that this machine would use to reach the first remote peer in
// --join. The destination matters because a machine may be attached to several networks. If no peer is remote and
// routable, the destination is an address reserved for documentation (RFC 5737, RFC 3849), which selects the
// default route.
//
// The function connects a UDP socket, which consults the routing table but sends no packets.
func localAddrToward(join []string, r discover.Resolver) (netip.Addr, error) {
	for target := range routeLookupTargets(join, r) {
		conn, err := net.Dial("udp", target)
		if err != nil {
			continue
		}
		local, ok := conn.LocalAddr().(*net.UDPAddr)
		conn.Close()
		if ok && !local.IP.IsUnspecified() && !local.IP.IsLoopback() {
			return local.AddrPort().Addr().Unmap(), nil
		}
	}
	return netip.Addr{}, errors.New("no network route to other machines")
}

// routeLookupTargets yields the destinations that localAddrToward tries: first the addresses that the --join entries
// resolve to, and then two addresses reserved for documentation. Entries are resolved lazily. An entry is skipped if
// discover.LookupTimeout expires before it is resolved. If r is nil, the system resolver is used.
func routeLookupTargets(join []string, r discover.Resolver) iter.Seq[string] {
	return func(yield func(string) bool) {
		ctx, cancel := context.WithTimeout(context.Background(), discover.LookupTimeout)
		defer cancel()
		for _, item := range join {
			finder, err := discover.Parse([]string{"dns:" + item}) // try it as host:port first
			if err != nil {
				finder, err = discover.Parse([]string{item})
			}
			if err != nil {
				continue
			}
			finder.Resolver = r
			found, _ := finder.Find(ctx)
			for _, address := range found {
				if !yield(address) {
					return
				}
			}
		}
		_ = yield("192.0.2.1:9") && yield("[2001:db8::1]:9")
	}
}
