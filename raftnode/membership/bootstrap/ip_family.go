package bootstrap

import "net/netip"

// UnreachableIPFamilyHint returns advice for the operator if all addresses of one IP family are unreachable and all
// addresses of the other are reachable. That happens when a DNS name has addresses of both families but the nodes
// listen on only one. In any other case it returns "". reachable records whether each address responded.
func UnreachableIPFamilyHint(reachable map[string]bool) string {
	var up, down [2]int // IPv4, IPv6
	for addr, responded := range reachable {
		at, err := netip.ParseAddrPort(addr)
		family := 0
		switch {
		case err != nil:
			continue // a host name
		case at.Addr().Unmap().Is6():
			family = 1
		}
		if responded {
			up[family]++
		} else {
			down[family]++
		}
	}
	for dead, names := range [][2]string{{"IPv4", "IPv6"}, {"IPv6", "IPv4"}} {
		if down[dead] > 0 && up[dead] == 0 && up[1-dead] > 0 && down[1-dead] == 0 {
			return "no " + names[0] + " address is reachable, but all " + names[1] + " addresses are; listen on both families " +
				"(--peer-addr :5626), or use only " + names[1] + " addresses in --join"
		}
	}
	return ""
}
