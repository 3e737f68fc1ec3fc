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

// bindAddr reads an address to listen on: an IP address, `localhost` (127.0.0.1) or nothing (every
// interface), and a port. Names are refused, because their addresses may change after the check.
func bindAddr(word string) (netip.AddrPort, error) {
	full := word
	if port, ok := strings.CutPrefix(word, "localhost:"); ok {
		full = "127.0.0.1:" + port
	} else if strings.HasPrefix(word, ":") {
		full = "[::]" + word
	}
	addr, err := netip.ParseAddrPort(full)
	if err != nil {
		return addr, fmt.Errorf("%q is not host:port, with an IP address and a number up to 65535: "+
			"write 127.0.0.1:5625, localhost:5625, [::1]:5625, or :5625 for every interface", word)
	}
	return netip.AddrPortFrom(addr.Addr().Unmap(), addr.Port()), nil
}

// listenWord returns an address in the form that package net takes. The address for every interface
// becomes the port alone: listening on [::]:5627 fails if the kernel has no IPv6.
func listenWord(addr netip.AddrPort) string {
	if addr.Addr() == netip.IPv6Unspecified() {
		return ":" + strconv.Itoa(int(addr.Port()))
	}
	return addr.String()
}

// splitHostPort is net.SplitHostPort for numeric ports.
func splitHostPort(word string) (string, uint16, error) {
	host, portWord, err := net.SplitHostPort(word)
	if err != nil {
		return "", 0, fmt.Errorf("%q is not host:port, such as 127.0.0.1:5625 or [::1]:5625", word)
	}
	port, err := strconv.ParseUint(portWord, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("%q: the port must be a number from 0 to 65535", word)
	}
	return host, uint16(port), nil
}

// overlap reports whether two listeners exclude each other.
func overlap(a, b netip.AddrPort) bool {
	return a.Port() != 0 && a.Port() == b.Port() && (config.Covers(a.Addr(), b.Addr()) || config.Covers(b.Addr(), a.Addr()))
}

// loopback reports whether a host is a loopback address, which other machines cannot dial.
func loopback(host string) bool {
	if host == "localhost" {
		return true
	}
	addr, err := netip.ParseAddr(host)
	return err == nil && addr.Unmap().IsLoopback()
}

// isAssigned reports whether this machine has the address. If that is uncertain, it returns true.
func isAssigned(addr netip.Addr) bool {
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(addr, 0)))
	if err == nil {
		l.Close()
	}
	return !errors.Is(err, syscall.EADDRNOTAVAIL)
}

// outgoingAddr returns the address of the interface through which this machine reaches others.
func outgoingAddr(join []string) (netip.Addr, error) { return addrTowards(join, nil) }

// addrTowards returns this machine's address on the route to the first peer in --join that is on
// another machine. A machine may be in several networks. Connecting a UDP socket sends nothing; it
// only consults the routing table. The last targets are documentation addresses (RFC 5737, RFC
// 3849).
func addrTowards(join []string, r discover.Resolver) (netip.Addr, error) {
	for target := range targets(join, r) {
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
	return netip.Addr{}, errors.New("this machine has no route to others")
}

// targets yields the addresses behind the items of --join, in their order, and then two documentation
// addresses. It looks an item up only when its addresses are needed, and skips items that take longer than
// discover.LookupTimeout. r is nil for the resolver of this machine.
func targets(join []string, r discover.Resolver) iter.Seq[string] {
	return func(yield func(string) bool) {
		ctx, cancel := context.WithTimeout(context.Background(), discover.LookupTimeout)
		defer cancel()
		for _, item := range join {
			finder, err := discover.Parse([]string{"dns:" + item}) // if item is a host name and a port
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
