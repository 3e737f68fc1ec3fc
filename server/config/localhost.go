package config

import (
	"net/netip"
	"slices"
)

// Covers reports whether a listener bound to a also accepts connections to b.
func Covers(a, b netip.Addr) bool {
	if a.IsUnspecified() {
		return a.Is6() || b.Is4() // [::] accepts IPv4 too, but 0.0.0.0 does not accept IPv6
	}
	return a == b
}

// MissingLoopbacks returns the additional addresses that listeners on addrs need in order to cover `localhost`
// completely. Clients try 127.0.0.1 and ::1 in any order. If only one of them is bound, another program could listen
// on the other and capture API keys and lease IDs.
func MissingLoopbacks(addrs []netip.AddrPort) (missing []netip.AddrPort) {
	v4, v6 := netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()
	for _, a := range addrs {
		served := func(loopback netip.Addr) bool {
			return slices.ContainsFunc(addrs, func(b netip.AddrPort) bool {
				return a.Port() == b.Port() && Covers(b.Addr(), loopback)
			})
		}
		switch {
		case Covers(a.Addr(), v4) && !served(v6):
			missing = append(missing, netip.AddrPortFrom(v6, a.Port()))
		case Covers(a.Addr(), v6) && !served(v4):
			missing = append(missing, netip.AddrPortFrom(v4, a.Port()))
		}
	}
	return missing
}
