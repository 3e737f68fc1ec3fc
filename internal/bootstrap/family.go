package bootstrap

import "net/netip"

// SilentFamily returns what to do if one IP family is to blame: none of its addresses answers, and all of the
// other one do. So it is if a DNS name has addresses of both, and the sidecars listen on one. Otherwise it
// returns "". answers says for each address whether it answers.
func SilentFamily(answers map[string]bool) string {
	var answering, silent [2]int // IPv4, IPv6
	for addr, answered := range answers {
		at, err := netip.ParseAddrPort(addr)
		family := 0
		switch {
		case err != nil:
			continue // a host name
		case at.Addr().Unmap().Is6():
			family = 1
		}
		if answered {
			answering[family]++
		} else {
			silent[family]++
		}
	}
	for dead, names := range [][2]string{{"IPv4", "IPv6"}, {"IPv6", "IPv4"}} {
		if silent[dead] > 0 && answering[dead] == 0 && answering[1-dead] > 0 && silent[1-dead] == 0 {
			return "no " + names[0] + " address answers, and all " + names[1] + " addresses do: let the sidecars listen on both " +
				"(--peer-addr :5626), or give --join only " + names[1] + " addresses"
		}
	}
	return ""
}
