package bootstrap

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// addrSource is how this node learned of an address.
type addrSource int

const (
	sourceDiscovery  addrSource = iota // returned by Config.Find
	sourceContact                      // a node at this address was in contact with this node
	sourcePeerReport                   // reported by another node as its candidate
	sourceDialedSelf                   // another node reached this node at this address
	numSources
)

// addressSet is the set of addresses at which this node looks for peers. It is guarded by Bootstrapper.mu.
type addressSet struct {
	expiry        map[string][numSources]time.Time // per address, when each source's last report expires
	overflowUntil time.Time                        // report a dropped address until this time
	lastLookup    lookupResult
}

// lookupResult describes one call to Config.Find.
type lookupResult struct {
	started time.Time // zero if no lookup has completed
	errs    []string
}

// neverExpires is the expiry time of addresses that must be retained.
var neverExpires = time.Date(9999, time.December, 31, 0, 0, 0, 0, time.UTC)

// add records a report of addr that expires after AddressTTL.
func (a *addressSet) add(addr string, from addrSource) {
	a.addUntil(addr, from, time.Now().Add(AddressTTL))
}

// addUntil records a report of addr that expires at the given time.
func (a *addressSet) addUntil(addr string, from addrSource, expiry time.Time) {
	if addr == "" {
		return
	}
	reports, known := a.expiry[addr]
	if !known && len(a.expiry) >= MaxUnion {
		a.overflowUntil = time.Now().Add(AddressTTL)
		return
	}
	if expiry.After(reports[from]) {
		reports[from] = expiry
		a.expiry[addr] = reports
	}
}

// addLookup records the result of a lookup. If the lookup had errors, the absence of an address proves nothing, so
// the addresses from earlier lookups are retained.
func (a *addressSet) addLookup(started time.Time, addrs []string, errs []error) {
	for _, addr := range addrs {
		a.add(addr, sourceDiscovery)
	}
	a.lastLookup = lookupResult{started: started}
	for _, err := range errs {
		a.lastLookup.errs = append(a.lastLookup.errs, err.Error())
	}
	if len(errs) == 0 {
		return
	}
	for addr, reports := range a.expiry {
		if !reports[sourceDiscovery].IsZero() {
			a.add(addr, sourceDiscovery)
		}
	}
}

// pinCluster retains the addresses of a cluster until unpinCluster is called, so that fresh nodes that know this node
// also find the cluster.
func (a *addressSet) pinCluster(g Result) {
	for _, addr := range g.Addresses {
		a.addUntil(addr, sourceDiscovery, neverExpires)
	}
	for _, id := range slices.Sorted(maps.Keys(g.Members)) {
		a.addUntil(g.Members[id].Address, sourceDiscovery, neverExpires)
	}
}

// unpinCluster lets pinned addresses expire as if a lookup had just returned them. It also discards the last lookup,
// so that a new one is required.
func (a *addressSet) unpinCluster() {
	for addr, reports := range a.expiry {
		if reports[sourceDiscovery].Equal(neverExpires) {
			reports[sourceDiscovery] = time.Now().Add(AddressTTL)
			a.expiry[addr] = reports
		}
	}
	a.lastLookup = lookupResult{}
}

// candidates returns the sorted addresses that this node knows first-hand.
func (a *addressSet) candidates() []string { return a.fromSources(sourceDiscovery, sourceContact) }

// isOwn reports whether other nodes reach this node at addr. The node itself may be unable to: many hosts map their
// own name to a loopback address, and many routers do not support hairpinning.
func (a *addressSet) isOwn(addr string) bool { return isFuture(a.expiry[addr][sourceDialedSelf]) }

// union returns the sorted candidates of this node and its peers.
func (a *addressSet) union() []string {
	return a.fromSources(sourceDiscovery, sourceContact, sourcePeerReport)
}

// fromSources returns the sorted addresses that have an unexpired report from one of the wanted sources. It also
// removes addresses whose reports have all expired.
func (a *addressSet) fromSources(wanted ...addrSource) (addrs []string) {
	maps.DeleteFunc(a.expiry, func(_ string, reports [numSources]time.Time) bool {
		return !slices.ContainsFunc(reports[:], isFuture)
	})
	for addr, reports := range a.expiry {
		if slices.ContainsFunc(wanted, func(s addrSource) bool { return isFuture(reports[s]) }) {
			addrs = append(addrs, addr)
		}
	}
	slices.Sort(addrs)
	return addrs
}

func isFuture(t time.Time) bool { return time.Until(t) > 0 }

// incompleteReason explains why this node's candidates may be incomplete, or returns "" if they are complete. A node
// that receives such a reason does not propose a list, but other nodes may still find, count and follow this node.
func (a *addressSet) incompleteReason() string {
	switch {
	case isFuture(a.overflowUntil):
		return fmt.Sprintf("has more than %d addresses to probe; list fewer in --join", MaxUnion)
	case a.lastLookup.started.IsZero():
		return "has not resolved --join yet"
	case len(a.lastLookup.errs) > 0:
		return "failed to resolve --join: " + strings.Join(a.lastLookup.errs, "; ")
	}
	return ""
}
