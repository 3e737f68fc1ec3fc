package bootstrap

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// MaxKnownAddresses is the maximum number of addresses that a node tracks during bootstrap. A node that learns of
	// more reports its candidates as incomplete, which blocks the bootstrap. Discovery returns up to 1,024 addresses,
	// and the node at each of them may advertise a different one.
	MaxKnownAddresses = 2 * 1024

	// AddressTTL is how long a node remembers an address after the address was last reported. An address that this node
	// passes on to other nodes can thus survive there for one more AddressTTL.
	//
	// Retaining addresses keeps the set stable when one is missing from a single discovery result. They must expire
	// eventually, however, or one wrong address would block the bootstrap until all nodes restart.
	AddressTTL = 15 * time.Second
)

// addrSource is how this node learned of an address.
type addrSource int

const (
	sourceDiscovery     addrSource = iota // returned by Config.DiscoverAddresses
	sourceDirectContact                   // a node at this address was in contact with this node
	sourcePeerReport                      // reported by another node as its candidate
	sourceOwnAddress                      // another node reached this node at this address
	numSources
)

// addressSet is the set of addresses at which this node looks for peers. It is guarded by Bootstrapper.mu.
type addressSet struct {
	expiry          map[string][numSources]time.Time // per address, when each source's last report expires
	overflowedUntil time.Time                        // until then, the set counts as incomplete because it was full
	lastLookup      lookupResult
}

// lookupResult describes one call to Config.DiscoverAddresses.
type lookupResult struct {
	startedAt time.Time // zero if no lookup has completed
	errs      []string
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
	if !known && len(a.expiry) >= MaxKnownAddresses {
		a.overflowedUntil = time.Now().Add(AddressTTL)
		return
	}
	if expiry.After(reports[from]) {
		reports[from] = expiry
		a.expiry[addr] = reports
	}
}

// recordLookup records the result of a lookup. If the lookup had errors, the absence of an address proves nothing, so
// the addresses from earlier lookups are retained.
func (a *addressSet) recordLookup(started time.Time, addrs []string, errs []error) {
	for _, addr := range addrs {
		a.add(addr, sourceDiscovery)
	}
	a.lastLookup = lookupResult{startedAt: started}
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

// pinClusterAddresses adds the addresses of a discovered cluster to the set, and keeps them from expiring until
// unpinClusterAddresses is called. This node advertises its addresses to other nodes, so a fresh node that knows only
// this node will find the cluster too, instead of bootstrapping a second one.
func (a *addressSet) pinClusterAddresses(cluster Result) {
	for _, addr := range cluster.Addresses {
		a.addUntil(addr, sourceDiscovery, neverExpires)
	}
	for _, id := range slices.Sorted(maps.Keys(cluster.Members)) {
		a.addUntil(cluster.Members[id].Address, sourceDiscovery, neverExpires)
	}
}

// unpinClusterAddresses reverses pinClusterAddresses: the cluster's addresses now expire after AddressTTL like any
// others. It also forgets the last discovery lookup, so that this node cannot propose a member list before a new lookup
// has completed.
func (a *addressSet) unpinClusterAddresses() {
	for addr, reports := range a.expiry {
		if reports[sourceDiscovery].Equal(neverExpires) {
			reports[sourceDiscovery] = time.Now().Add(AddressTTL)
			a.expiry[addr] = reports
		}
	}
	a.lastLookup = lookupResult{}
}

// firstHandAddresses returns, in sorted order, the addresses that this node knows first-hand: its own, those from
// discovery, and those of nodes that it has been in contact with.
func (a *addressSet) firstHandAddresses() []string {
	return a.addressesFromSources(sourceDiscovery, sourceDirectContact)
}

// isOwnAddress reports whether addr is known to belong to this node. The node learns this when another node reaches it
// by dialing addr. Dialing addr itself would not be a reliable test, because many hosts map their own name to a
// loopback address and many routers do not support NAT hairpinning.
func (a *addressSet) isOwnAddress(addr string) bool {
	return isUnexpired(a.expiry[addr][sourceOwnAddress])
}

// allAddresses returns, in sorted order, the addresses that this node knows first-hand or has learned from its peers.
func (a *addressSet) allAddresses() []string {
	return a.addressesFromSources(sourceDiscovery, sourceDirectContact, sourcePeerReport)
}

// addressesFromSources returns the sorted addresses that have an unexpired report from one of the wanted sources. It
// also removes addresses whose reports have all expired.
func (a *addressSet) addressesFromSources(wanted ...addrSource) (addrs []string) {
	maps.DeleteFunc(a.expiry, func(_ string, reports [numSources]time.Time) bool {
		return !slices.ContainsFunc(reports[:], isUnexpired)
	})
	for addr, reports := range a.expiry {
		if slices.ContainsFunc(wanted, func(s addrSource) bool { return isUnexpired(reports[s]) }) {
			addrs = append(addrs, addr)
		}
	}
	slices.Sort(addrs)
	return addrs
}

func isUnexpired(t time.Time) bool { return time.Until(t) > 0 }

// incompleteReason explains why this node may not know all addresses yet, or returns "" if its discovery has succeeded.
// The reason is sent in this node's status. A node that receives a reason does not propose a member list, but may still
// adopt an existing promise or join a cluster.
func (a *addressSet) incompleteReason() string {
	switch {
	case isUnexpired(a.overflowedUntil):
		return fmt.Sprintf("has more than %d addresses to probe; list fewer in --join", MaxKnownAddresses)
	case a.lastLookup.startedAt.IsZero():
		return "has not resolved --join yet"
	case len(a.lastLookup.errs) > 0:
		return "failed to resolve --join: " + strings.Join(a.lastLookup.errs, "; ")
	}
	return ""
}
