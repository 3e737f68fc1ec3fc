package bootstrap

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// source is how this node learned of an address.
type source int

const (
	found   source = iota // Config.Find returned it
	heard                 // a node at this address contacted this node
	learned               // another node reported it as its candidate
	reached               // another node has reached this node there
	sources
)

// addresses are the addresses where this node looks for others. Founder.mu guards them.
type addresses struct {
	expiry   map[string][sources]time.Time // when the last report of each source expires, by address
	overflow time.Time                     // until when this node reports that it has left out an address
	lookup   lookup                        // the latest
}

// lookup is one answer of Config.Find.
type lookup struct {
	begun  time.Time // zero: there is no answer yet
	faults []string
}

// never is the expiry of addresses that this node must not forget.
var never = time.Date(9999, time.December, 31, 0, 0, 0, 0, time.UTC)

// add records that a source has reported an address now.
func (a *addresses) add(addr string, from source) { a.keep(addr, from, time.Now().Add(ForgetAfter)) }

// keep records a report of an address that expires at a time.
func (a *addresses) keep(addr string, from source, expiry time.Time) {
	if addr == "" {
		return
	}
	reports, known := a.expiry[addr]
	if !known && len(a.expiry) >= MaxUnion {
		a.overflow = time.Now().Add(ForgetAfter)
		return
	}
	if expiry.After(reports[from]) {
		reports[from] = expiry
		a.expiry[addr] = reports
	}
}

// addLookup records the result of a lookup. After a lookup with faults, a missing address means
// nothing, so addLookup keeps the addresses of earlier lookups.
func (a *addresses) addLookup(begun time.Time, addrs []string, faults []error) {
	for _, addr := range addrs {
		a.add(addr, found)
	}
	a.lookup = lookup{begun: begun}
	for _, err := range faults {
		a.lookup.faults = append(a.lookup.faults, err.Error())
	}
	if len(faults) == 0 {
		return
	}
	for addr, reports := range a.expiry {
		if !reports[found].IsZero() {
			a.add(addr, found)
		}
	}
}

// setRoute keeps the addresses of a group until dropRoute. Fresh nodes that know this node must
// also find the group.
func (a *addresses) setRoute(g Group) {
	for _, addr := range g.Addresses {
		a.keep(addr, found, never)
	}
	for _, id := range slices.Sorted(maps.Keys(g.Members)) {
		a.keep(g.Members[id].Address, found, never)
	}
}

// dropRoute lets the addresses of setRoute expire, as if a lookup had just found them. Earlier
// lookups no longer count.
func (a *addresses) dropRoute() {
	for addr, reports := range a.expiry {
		if reports[found].Equal(never) {
			reports[found] = time.Now().Add(ForgetAfter)
			a.expiry[addr] = reports
		}
	}
	a.lookup = lookup{}
}

// candidates returns the addresses that this node knows first-hand, in order.
func (a *addresses) candidates() []string { return a.from(found, heard) }

// isOwn reports whether an address leads others to this node. The node itself may not reach it: many machines
// map their own name to a loopback address, and many routers do not send packets back.
func (a *addresses) isOwn(addr string) bool { return isAhead(a.expiry[addr][reached]) }

// union returns the candidates of this node and of others, in order.
func (a *addresses) union() []string { return a.from(found, heard, learned) }

// from returns the addresses with a report of one of the wanted sources, in order. It removes
// addresses whose reports have all expired.
func (a *addresses) from(wanted ...source) (all []string) {
	maps.DeleteFunc(a.expiry, func(_ string, reports [sources]time.Time) bool {
		return !slices.ContainsFunc(reports[:], isAhead)
	})
	for addr, reports := range a.expiry {
		if slices.ContainsFunc(wanted, func(s source) bool { return isAhead(reports[s]) }) {
			all = append(all, addr)
		}
	}
	slices.Sort(all)
	return all
}

func isAhead(t time.Time) bool { return time.Until(t) > 0 }

// incomplete returns why this node may not know all candidates; empty if it does. A node that hears
// such a reason draws up no list. But other nodes may still find, count and follow this node.
func (a *addresses) incomplete() string {
	switch {
	case isAhead(a.overflow):
		return fmt.Sprintf("has more than %d addresses to look at; name fewer in --join", MaxUnion)
	case a.lookup.begun.IsZero():
		return "has not looked --join up yet"
	case len(a.lookup.faults) > 0:
		return "cannot look --join up: " + strings.Join(a.lookup.faults, "; ")
	}
	return ""
}
