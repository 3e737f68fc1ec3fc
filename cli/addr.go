package cli

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"

	"github.com/sidelock/sidelock/internal/discover"
	"github.com/sidelock/sidelock/server/config"
)

// parseListenAddr parses a listen address. The host must be an IP address, "localhost" (127.0.0.1), or empty (all
// interfaces). Host names are rejected because their addresses may change after validation.
func parseListenAddr(text string) (netip.AddrPort, error) {
	full := text
	if port, ok := strings.CutPrefix(text, "localhost:"); ok {
		full = "127.0.0.1:" + port
	} else if strings.HasPrefix(text, ":") {
		full = "[::]" + text
	}
	addr, err := netip.ParseAddrPort(full)
	if err != nil {
		return addr, fmt.Errorf("%q is not host:port with an IP address and a port up to 65535: "+
			"use 127.0.0.1:5625, localhost:5625, [::1]:5625, or :5625 for all interfaces", text)
	}
	return netip.AddrPortFrom(addr.Addr().Unmap(), addr.Port()), nil
}

// formatListenAddr formats addr for net.Listen. The wildcard address is reduced to just the port, because listening
// on [::]:5627 fails on a kernel without IPv6.
func formatListenAddr(addr netip.AddrPort) string {
	if addr.Addr() == netip.IPv6Unspecified() {
		return ":" + strconv.Itoa(int(addr.Port()))
	}
	return addr.String()
}

// splitHostPort is net.SplitHostPort for numeric ports.
func splitHostPort(text string) (string, uint16, error) {
	host, portText, err := net.SplitHostPort(text)
	if err != nil {
		return "", 0, fmt.Errorf("%q is not host:port, such as 127.0.0.1:5625 or [::1]:5625", text)
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("%q: the port must be a number from 0 to 65535", text)
	}
	return host, uint16(port), nil
}

// addrsConflict reports whether listening on a would prevent listening on b.
func addrsConflict(a, b netip.AddrPort) bool {
	return a.Port() != 0 && a.Port() == b.Port() &&
		(config.ListenAddrCovers(a.Addr(), b.Addr()) || config.ListenAddrCovers(b.Addr(), a.Addr()))
}

// isLoopback reports whether host is a loopback address, which other machines cannot dial.
func isLoopback(host string) bool {
	if host == "localhost" {
		return true
	}
	addr, err := netip.ParseAddr(host)
	return err == nil && addr.Unmap().IsLoopback()
}

// isAssignedToMachine reports whether addr is assigned to this machine, by trying to listen on it. If listening fails for
// an unrelated reason, it returns true.
func isAssignedToMachine(addr netip.Addr) bool {
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(addr, 0)))
	if err == nil {
		l.Close()
	}
	return !errors.Is(err, syscall.EADDRNOTAVAIL)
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
