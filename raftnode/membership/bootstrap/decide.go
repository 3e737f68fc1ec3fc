package bootstrap

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sidelock/sidelock/raftnode/peer"
)

// observations holds everything that a node knows after a round of probes. Its methods choose the node's next
// action from this data alone. They perform no I/O and read no clock, which makes the decision easy to test.
type observations struct {
	self            Status                   // current status of this node
	probes          map[string]probeResult   // by address, including this node's own
	endpoints       map[string]peer.Endpoint // by node ID
	lookupStartedAt time.Time                // start of the last completed lookup; zero if none
	lastAgreement   addressAgreement         // from the previous round
	stabilityWindow time.Duration            // how long an agreement must remain unchanged
	defersToInit    bool                     // see Config.DefersToInit
	permitExpiresAt time.Time                // see Bootstrapper.SetPermitExpiry
	now             time.Time

	respondedNodes map[string]Status // by node ID, including this node; set by classifyProbeResults
	probeFailures  []string          // probe failures, sorted by address; set by classifyProbeResults
}

// addressAgreement records that all nodes report the same set of addresses, and since when. Its fingerprint covers the
// addresses as well as the node and process at each of them. A node may promise a member list only after the
// fingerprint has stayed the same for the stability window.
type addressAgreement struct {
	fingerprint string // empty if there is no agreement
	since       time.Time
}

// action is what a node does after a round of probes. Apart from agreement, at most one field is set.
type action struct {
	promiseToSave  *Promise         // persist this promise
	createCluster  bool             // every listed node has promised; create the cluster
	retractPromise bool             // retract the promise, whose list can never become a cluster
	clusterToJoin  *Result          // join this existing cluster
	waitReason     string           // keep waiting, for this reason
	agreement      addressAgreement // carried over to the next round
}

// nextAction returns this node's next action. An error aborts the bootstrap.
func (o *observations) nextAction() (action, error) {
	o.classifyProbeResults()
	if o.self.Promise != nil {
		return o.decideAfterPromise()
	}
	return o.decideBeforePromise()
}

// classifyProbeResults sorts the probe results into the statuses of nodes that responded, and the probes that failed.
func (o *observations) classifyProbeResults() {
	o.respondedNodes = map[string]Status{o.self.ID: o.self}
	for _, addr := range slices.Sorted(maps.Keys(o.probes)) {
		a := o.probes[addr]
		if a.err != nil {
			o.probeFailures = append(o.probeFailures, fmt.Sprintf("%s: %v", addr, a.err))
			continue
		}
		if other, duplicate := o.respondedNodes[a.status.ID]; duplicate && other.InstanceID != a.status.InstanceID {
			o.probeFailures = append(o.probeFailures,
				fmt.Sprintf("%s: two processes share node ID %s because a data directory was copied; remove the copy", addr,
					a.status.ID))
			continue
		}
		if a.status.ID != o.self.ID {
			o.respondedNodes[a.status.ID] = a.status
		}
	}
}

// decideAfterPromise returns the next action for a node that has promised a member list. The node creates the
// cluster once every listed node has made the same promise. It retracts its promise if a listed node has joined
// another cluster instead, because the list can then never be completed. Otherwise it keeps waiting, or fails with
// a *ConflictError if another node is committed to a conflicting list.
func (o *observations) decideAfterPromise() (action, error) {
	promise := *o.self.Promise
	var s action
	var conflict error
	for _, id := range slices.Sorted(maps.Keys(o.respondedNodes)) {
		n := o.respondedNodes[id]
		same := n.Promise != nil && n.Promise.Equal(promise)
		switch {
		case n.Phase == PhaseJoined && n.ClusterID == promise.ClusterID():
			return action{createCluster: true}, nil // every listed node has promised
		case n.Phase == PhaseJoined && promise.HasNode(id) && !same:
			s.retractPromise = true
		case n.Phase == PhaseJoined && !same:
			s.waitReason = fmt.Sprintf("this node promised to bootstrap a cluster of %s, but %s at %s %s; waiting for a "+
				"listed node to join that cluster. If none does, and `sidelock status` shows a quorum on none of them, "+
				"move the data directories of all listed nodes away and restart",
				formatPromise(promise), id, n.Address, describeCommitment(n))
		case n.Phase == PhaseJoined, n.Promise != nil && !same:
			conflict = &ConflictError{
				LocalPromise:   promise,
				PeerCommitment: describeCommitment(n),
				PeerID:         id,
				Address:        n.Address,
			}
		}
	}
	if s.retractPromise || conflict != nil || s.waitReason != "" {
		return s, conflict
	}
	var missing []string
	for _, id := range promise.NodeIDs {
		if n, ok := o.respondedNodes[id]; !ok || n.Promise == nil {
			missing = append(missing, o.describeNode(id))
		}
	}
	if len(missing) == 0 {
		return action{createCluster: true}, nil
	}
	return action{waitReason: "this node promised to bootstrap; waiting for the same promise from " +
		strings.Join(missing, ", ") +
		". If one of them is permanently lost, and `sidelock status` shows a quorum on no node, " +
		"move the data directories of all nodes away and restart"}, nil
}

// decideBeforePromise returns the next action for a node that has not yet promised a member list. The node joins an
// existing cluster, adopts another node's promise, or proposes a list of its own.
func (o *observations) decideBeforePromise() (action, error) {
	bound, conflict, err := o.findPromisedOrJoinedNode()
	if err != nil || conflict != "" {
		return action{waitReason: conflict}, err
	}
	switch {
	case bound == nil:
	case bound.Phase == PhaseJoined && !o.probedAllAddresses():
		return action{waitReason: fmt.Sprintf("discovered cluster %s at %s; probing the remaining addresses for other clusters",
			bound.ClusterID, bound.Address)}, nil
	case bound.Phase == PhaseJoined:
		return action{clusterToJoin: o.existingCluster(*bound)}, nil
	case !bound.Promise.HasNode(o.self.ID):
		return action{waitReason: fmt.Sprintf("a cluster of %s is bootstrapping without this node; waiting to join it",
			formatPromise(*bound.Promise))}, nil
	}
	if o.self.JoinOnly || o.defersToInit && bound == nil && o.anyNodeAwaitsInit() {
		return action{waitReason: o.joinOnlyWaitReason() + o.describeExpiredPermit()}, nil
	}
	if bound != nil && o.probedAllAddresses() && o.canAdoptPromise(*bound.Promise) {
		return action{promiseToSave: bound.Promise}, nil
	}
	if reason := o.noAgreementReason(); reason != "" {
		return action{waitReason: reason}, nil
	}
	if bound != nil {
		return action{waitReason: "another node promised to bootstrap a cluster of " + formatPromise(*bound.Promise) +
			", which is incompatible with this node"}, nil
	}
	return o.proposeMemberList(), nil
}

// proposeMemberList returns an action that promises a new member list once all nodes have agreed on the same addresses
// for the stability window. Until then, it returns an action that waits.
func (o *observations) proposeMemberList() action {
	s := action{agreement: o.lastAgreement}
	if fingerprint := o.agreementFingerprint(); s.agreement.fingerprint != fingerprint {
		s.agreement = addressAgreement{fingerprint: fingerprint, since: o.now}
	}
	promise := promiseForLowestIDs(o.respondedNodes, o.self.ExpectedNodes, o.self.Voters)
	switch {
	case o.now.Sub(s.agreement.since) < o.stabilityWindow:
		s.waitReason = "all candidates agree; waiting for the agreement to remain stable for " + o.stabilityWindow.String()
	case !o.lookupStartedAt.After(s.agreement.since):
		s.waitReason = "all candidates agree; waiting for --join to be resolved again"
	case !promise.HasNode(o.self.ID):
		s.waitReason = fmt.Sprintf("nodes %s are enough for --bootstrap-expect %d; this node will join after they bootstrap",
			strings.Join(promise.NodeIDs, ", "), o.self.ExpectedNodes)
	default:
		s.promiseToSave = &promise
	}
	return s
}

// agreementFingerprint returns a string that lists every known address with the node and process that responded there,
// and whether that node can be listed.
// Comparing the strings of two rounds shows whether anything has changed.
func (o *observations) agreementFingerprint() string {
	var b strings.Builder
	for _, addr := range o.self.AddressUnion {
		n := o.probes[addr].status
		fmt.Fprintf(&b, "%q %q %q %t\n", addr, n.ID, n.InstanceID, n.JoinOnly)
	}
	return b.String()
}

// findPromisedOrJoinedNode looks among the probed nodes for one that is committed to a cluster. It prefers a node that
// has joined a cluster to one that has only promised, and returns nil if there is neither. If the nodes are committed
// to different clusters, it returns a description of the conflict instead.
//
// If any node has joined a cluster, promises that include this node in their member list are ignored. Such a list can
// never become a cluster, because this node will join the existing one instead.
//
// The error is a *LostPromiseError if a cluster was bootstrapped with a promise that this node no longer has.
func (o *observations) findPromisedOrJoinedNode() (first *Status, conflict string, err error) {
	anyJoined := slices.ContainsFunc(slices.Collect(maps.Values(o.respondedNodes)), func(n Status) bool {
		return n.Phase == PhaseJoined
	})
	for _, id := range slices.Sorted(maps.Keys(o.respondedNodes)) {
		n := o.respondedNodes[id]
		switch {
		case n.Phase != PhasePromised && n.Phase != PhaseJoined, anyJoined && n.Phase == PhasePromised && n.Promise.HasNode(o.self.ID):
		case n.Phase == PhaseJoined && n.Promise != nil && n.Promise.HasNode(o.self.ID):
			return nil, "", &LostPromiseError{ID: o.self.ID, ClusterID: n.ClusterID, Address: n.Address}
		case first != nil && promisedOrJoinedClusterID(n) != promisedOrJoinedClusterID(*first):
			return nil, fmt.Sprintf(
				"the join addresses lead to different clusters: %s at %s %s, but %s at %s %s. "+
					"To fix: remove the wrong one from --join",
				first.ID, first.Address, describeCommitment(*first), n.ID, n.Address, describeCommitment(n)), nil
		case first == nil || first.Phase == PhasePromised:
			first = &n
		}
	}
	return first, "", nil
}

// promisedOrJoinedClusterID returns the ID of the cluster that a node has promised or joined.
func promisedOrJoinedClusterID(s Status) string {
	if s.Phase == PhaseJoined {
		return s.ClusterID
	}
	return s.Promise.ClusterID()
}

// existingCluster returns the Result for joining the cluster of the given node. It merges the addresses and member
// lists of all probed nodes that have joined that cluster.
func (o *observations) existingCluster(first Status) *Result {
	cluster := &Result{
		MustJoin:  true,
		ClusterID: first.ClusterID,
		Address:   first.Address,
		Members:   map[string]peer.Endpoint{},
	}
	for _, id := range slices.Sorted(maps.Keys(o.respondedNodes)) {
		n := o.respondedNodes[id]
		if n.Phase != PhaseJoined {
			continue
		}
		cluster.Addresses = append(cluster.Addresses, n.Address)
		for member, l := range n.Members {
			if _, known := cluster.Members[member]; !known && len(cluster.Members) < MaxStatusMembers {
				cluster.Members[member] = l
			}
		}
	}
	slices.Sort(cluster.Addresses)
	cluster.Addresses = slices.Compact(cluster.Addresses)
	return cluster
}

// probedAllAddresses reports whether this node has looked up the --join entries and has probed every address that it
// knows of in this round.
func (o *observations) probedAllAddresses() bool {
	return !o.lookupStartedAt.IsZero() && !slices.ContainsFunc(o.self.AddressUnion, func(addr string) bool {
		_, probed := o.probes[addr]
		return !probed
	})
}

// foundOnlyFreshNodes implements [Bootstrapper.FoundOnlyFreshNodes].
func (o *observations) foundOnlyFreshNodes() bool {
	for _, p := range o.probes {
		if p.err != nil || p.status.Phase != PhaseFresh {
			return false
		}
	}
	return o.probedAllAddresses() && o.self.AddressesIncompleteReason == ""
}

// joinOnlyWaitReason explains why a node that may only join an existing cluster is still waiting.
func (o *observations) joinOnlyWaitReason() string {
	parts := o.probeFailures
	if o.self.AddressesIncompleteReason != "" {
		parts = append(parts, "this node "+o.self.AddressesIncompleteReason)
	}
	problems := ""
	if len(parts) > 0 {
		problems = "; " + joinFirst(parts, "; ")
	}
	others := len(o.respondedNodes) - 1
	found := fmt.Sprintf("%d other nodes found, none of which belongs to a cluster%s", others, problems)
	switch awaitsInit := o.anyNodeAwaitsInit(); {
	case awaitsInit && others == 0 && problems != "": // more likely a mistake in this node's settings
		return found + "; " + initAdvice
	case awaitsInit && others == 0:
		return initAdvice
	case awaitsInit:
		return initAdvice + " (" + found + ")"
	case o.self.GivesInit:
		return "this proxy waits for the other nodes to bootstrap; `sidelock status` on one of them shows what is missing (" +
			found + ")"
	}
	reason := "waiting for an existing cluster (--cluster-state existing or --role proxy): " + found
	if others > 0 || problems == "" {
		reason += "; if the cluster has run before, mount the old disks. If all of its data is lost, wait for the longest " +
			"TTL in use, then start the nodes without --cluster-state existing"
	}
	return reason
}

// canAdoptPromise reports whether this node may adopt p, another node's promise whose member list includes this node.
// The cluster size and number of voters in p must match this node's configuration, and this node must support p's
// feature level. Every listed node must have responded, and must either be fresh or have made a promise.
// findPromisedOrJoinedNode has already checked that all promises are for the same list.
func (o *observations) canAdoptPromise(p Promise) bool {
	absent := func(id string) bool {
		n, found := o.respondedNodes[id]
		return !found || n.Phase != PhaseFresh && n.Promise == nil
	}
	return len(p.NodeIDs) == o.self.ExpectedNodes && p.Voters == o.self.Voters && p.FeatureLevel <= o.self.FeatureLevel &&
		!slices.ContainsFunc(p.NodeIDs, absent)
}

// deadMachineAdvice applies to an address that does not respond. Kubernetes keeps the pods of a dead machine in DNS.
const deadMachineAdvice = ". If that node is running, open its peer port or correct its --peer-advertise. If a machine " +
	"has failed, first confirm that it is off, and then remove it from --join (on Kubernetes, force-delete its pods)"

// noAgreementReason explains why this node cannot propose a member list yet. It returns "" if every known address
// has responded, all nodes agree with this one, and there are enough of them.
func (o *observations) noAgreementReason() string {
	problems := o.probeFailures
	for _, addr := range o.self.AddressUnion {
		if _, ok := o.probes[addr]; !ok {
			problems = append(problems, addr+": not probed yet")
		}
	}
	eligible := 0
	idByName := map[string]string{}
	for _, id := range slices.Sorted(maps.Keys(o.respondedNodes)) {
		n := o.respondedNodes[id]
		if !n.JoinOnly {
			eligible++
			if other, taken := idByName[n.Name]; taken {
				problems = append(problems, fmt.Sprintf("%s and %s have the same name; set a unique --node on each",
					o.describeNode(other), o.describeNode(id)))
			}
			idByName[n.Name] = id
		}
		if reason := o.disagreementReason(n); reason != "" {
			problems = append(problems, o.describeNode(id)+": "+reason)
		}
	}
	if len(problems) > 0 {
		reachable := map[string]bool{}
		for addr, a := range o.probes {
			reachable[addr] = a.err == nil
		}
		if reason := UnreachableIPFamilyHint(reachable); reason != "" {
			problems = slices.Insert(problems, 0, reason)
		}
		reason := "not all candidates agree: " + joinFirst(problems, "; ")
		if slices.ContainsFunc(slices.Collect(maps.Values(o.probes)), probeResult.hasNoResponse) {
			reason += deadMachineAdvice
		}
		return reason
	}
	if eligible < o.self.ExpectedNodes {
		reason := fmt.Sprintf("%d of %d nodes found; add the remaining nodes to --join", eligible, o.self.ExpectedNodes)
		if others := len(o.respondedNodes) - eligible; others > 0 {
			cause := "--cluster-state existing or --role proxy"
			if o.anyNodeAwaitsInit() {
				cause = "until `sidelock init` permits a new one"
			}
			reason += fmt.Sprintf("; %d more waiting for an existing cluster (%s)", others, cause)
		}
		return reason
	}
	return ""
}

// disagreementReason explains why the status of node n prevents an agreement, for example because n has different
// settings or knows different addresses. It returns "" if n agrees with this node.
func (o *observations) disagreementReason(n Status) string {
	switch {
	case n.Phase == PhaseJoining:
		return describeCommitment(n)
	case n.AddressesIncompleteReason != "":
		return n.AddressesIncompleteReason
	case !n.JoinOnly && (n.ExpectedNodes != o.self.ExpectedNodes || n.Voters != o.self.Voters):
		return fmt.Sprintf(
			"has --bootstrap-expect %d and %d voters, but this node has %d and %d; use the same values on all nodes",
			n.ExpectedNodes, n.Voters, o.self.ExpectedNodes, o.self.Voters)
	case n.Phase == PhaseSavingPromise:
		return "is writing a promise"
	case !slices.Equal(n.AddressUnion, o.self.AddressUnion):
		return "has a different candidate list: " + joinFirst(n.AddressUnion, ", ")
	}
	return ""
}

// describeNode formats a node's ID, name and address for messages.
func (o *observations) describeNode(id string) string {
	l, ok := o.endpoints[id]
	switch {
	case id == o.self.ID:
		return "this node"
	case !ok:
		return id
	}
	return fmt.Sprintf("%s (%s at %s)", id, l.Name, l.Address)
}

// joinFirst is like strings.Join, but abbreviates a list that is too long for a message.
func joinFirst(items []string, separator string) string {
	const limit = 16
	if len(items) <= limit {
		return strings.Join(items, separator)
	}
	return fmt.Sprintf("%s%sand %d more", strings.Join(items[:limit], separator), separator, len(items)-limit)
}
