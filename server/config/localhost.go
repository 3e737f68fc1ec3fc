package config

import (
	"net/netip"
	"slices"
)

// listenAddrCovers reports whether a listener bound to a also accepts connections to b.
func listenAddrCovers(a, b netip.Addr) bool {
	if a.IsUnspecified() {
		return a.Is6() || b.Is4() // [::] accepts IPv4 too, but 0.0.0.0 does not accept IPv6
	}
	return a == b
}

// MissingLoopbacks returns the loopback addresses that a server must listen on in addition to addrs. If addrs covers
// only one of 127.0.0.1 and ::1 on some port, the result contains the other.
//
// A client that connects to localhost may try either address. If one of them were left unbound, another program could
// listen on it and capture API keys and lease IDs.
func MissingLoopbacks(addrs []netip.AddrPort) (missing []netip.AddrPort) {
	v4, v6 := netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()
	for _, a := range addrs {
		served := func(loopback netip.Addr) bool {
			return slices.ContainsFunc(addrs, func(b netip.AddrPort) bool {
				return a.Port() == b.Port() && listenAddrCovers(b.Addr(), loopback)
			})
		}
		switch {
		case listenAddrCovers(a.Addr(), v4) && !served(v6):
			missing = append(missing, netip.AddrPortFrom(v6, a.Port()))
		case listenAddrCovers(a.Addr(), v6) && !served(v4):
			missing = append(missing, netip.AddrPortFrom(v4, a.Port()))
		}
	}
	return missing
}
