package config

import (
	"net/netip"
	"slices"
)

// Covers reports whether a listener at a also takes the connections to b.
func Covers(a, b netip.Addr) bool {
	if a.IsUnspecified() {
		return a.Is6() || b.Is4() // [::] takes IPv4 too, 0.0.0.0 no IPv6
	}
	return a == b
}

// OtherLoopback returns the addresses that complete `localhost` for listeners at addrs. Clients try
// 127.0.0.1 and ::1 in any order. If listeners take only one of them, another program could listen on
// the other one, and get API keys and lease IDs.
func OtherLoopback(addrs []netip.AddrPort) (missing []netip.AddrPort) {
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
