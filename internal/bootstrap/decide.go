package bootstrap

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// observations holds everything that a node knows after a round of probes, and is the input to decide. decide
// modifies nothing else, performs no I/O and reads no clock.
type observations struct {
	self            Status                 // current status of this node
	probes          map[string]probeResult // by address, including this node's own
	labels          map[string]NodeInfo    // by node ID
	lookupStarted   time.Time              // start of the last completed lookup; zero if none
	agreed          agreement              // from the previous round
	stabilityWindow time.Duration          // how long an agreement must remain unchanged
	now             time.Time

	nodes    map[string]Status // by node ID, including this node; set by indexProbes
	foreign  []string          // nodes with another cluster name; set by indexProbes
	problems []string          // probe failures, sorted by address; set by indexProbes
}

// agreement is the state that all candidates agree on: the addresses, and the node and process at each. It must
// remain unchanged for the stability window before a node may promise.
type agreement struct {
	fingerprint string // empty if there is no agreement
	since       time.Time
}

// action is what a node does after a round of probes. At most one of the first five fields is set.
type action struct {
	promise    *Promise  // persist this promise
	bootstrap  bool      // every listed node has promised; create the cluster
	retract    bool      // retract the promise, whose list can never become a cluster
	join       *Result   // join this existing cluster
	waitReason string    // keep waiting, for this reason
	agreed     agreement // carried over to the next round
}

// decide returns this node's next action. An error aborts the bootstrap.
func (o *observations) decide() (action, error) {
	o.indexProbes()
	if o.self.Promise != nil {
		return o.decideAfterPromise()
	}
	return o.decideBeforePromise()
}

// indexProbes fills in nodes, foreign and problems from the probe results.
func (o *observations) indexProbes() {
	o.nodes = map[string]Status{o.self.ID: o.self}
	for _, addr := range slices.Sorted(maps.Keys(o.probes)) {
		a := o.probes[addr]
		if errors.Is(a.err, ErrClusterNameMismatch) {
			o.foreign = append(o.foreign, fmt.Sprintf("%s %v", addr, a.err))
			continue
		}
		if a.err != nil {
			o.problems = append(o.problems, fmt.Sprintf("%s: %v", addr, a.err))
			continue
		}
		if other, duplicate := o.nodes[a.status.ID]; duplicate && other.Instance != a.status.Instance {
			o.problems = append(o.problems,
				fmt.Sprintf("%s: two processes share node ID %s because a data directory was copied; remove the copy", addr,
					a.status.ID))
			continue
		}
		if a.status.ID != o.self.ID {
			o.nodes[a.status.ID] = a.status
		}
	}
}

// decideAfterPromise returns the action for a node that has promised. The node waits until every listed node has
// promised too, or until one of them belongs to another cluster. Such a node will never promise this list, so the
// list can never become a cluster.
func (o *observations) decideAfterPromise() (action, error) {
	promise := *o.self.Promise
	var s action
	var conflict error
	for _, id := range slices.Sorted(maps.Keys(o.nodes)) {
		n := o.nodes[id]
		same := n.Promise != nil && n.Promise.Equal(promise)
		switch {
		case n.Phase == Joined && n.ClusterID == promise.ClusterID():
			return action{bootstrap: true}, nil // every listed node has promised
		case n.Phase == Joined && promise.Has(id) && !same:
			s.retract = true
		case n.Phase == Joined && !same:
			s.waitReason = fmt.Sprintf("this node promised to bootstrap a cluster of %s, but %s at %s %s; waiting for a "+
				"listed node to join that cluster. If none does, move the data directories of all listed nodes away and restart",
				formatPromise(promise), id, n.Address, describeBinding(n))
		case n.Phase == Joined, n.Promise != nil && !same:
			conflict = &ConflictError{Mine: promise, Theirs: describeBinding(n), ID: id, Address: n.Address}
		}
	}
	if s.retract || conflict != nil || s.waitReason != "" {
		return s, conflict
	}
	var missing []string
	for _, id := range promise.Nodes {
		if n, ok := o.nodes[id]; !ok || n.Promise == nil {
			missing = append(missing, o.describeNode(id))
		}
	}
	if len(missing) == 0 {
		return action{bootstrap: true}, nil
	}
	return action{waitReason: "this node promised to bootstrap; waiting for the same promise from " + strings.Join(missing, ", ") +
		". If one of them is permanently lost, move the data directories of all nodes away and restart"}, nil
}

// decideBeforePromise returns the action for a node that has not promised. The node joins an existing cluster,
// follows another node's promise, or proposes a list.
func (o *observations) decideBeforePromise() (action, error) {
	bound, conflict, err := o.findBoundNode()
	if err != nil || conflict != "" {
		return action{waitReason: conflict}, err
	}
	switch {
	case bound == nil:
	case bound.Phase == Joined && !o.probedAll():
		return action{waitReason: fmt.Sprintf("discovered cluster %s at %s; probing the remaining addresses for other clusters",
			bound.ClusterID, bound.Address)}, nil
	case bound.Phase == Joined:
		return action{join: o.existingCluster(*bound)}, nil
	case !bound.Promise.Has(o.self.ID):
		return action{waitReason: fmt.Sprintf("a cluster of %s is bootstrapping without this node; waiting to join it",
			formatPromise(*bound.Promise))}, nil
	}
	if o.self.JoinOnly {
		return action{waitReason: o.joinOnlyWaitReason()}, nil
	}
	if bound != nil && o.probedAll() && o.mayFollow(*bound.Promise) {
		return action{promise: bound.Promise}, nil
	}
	if reason := o.agreementBlocker(); reason != "" {
		return action{waitReason: reason}, nil
	}
	if bound != nil {
		return action{waitReason: "another node promised to bootstrap a cluster of " + formatPromise(*bound.Promise) +
			", which is incompatible with this node"}, nil
	}
	return o.propose(), nil
}

// propose computes a member list and promises it once the agreement has been stable for long enough.
func (o *observations) propose() action {
	s := action{agreed: o.agreed}
	if fingerprint := o.fingerprint(); s.agreed.fingerprint != fingerprint {
		s.agreed = agreement{fingerprint: fingerprint, since: o.now}
	}
	promise := lowestIDList(o.nodes, o.self.Expect, o.self.Voters)
	switch {
	case o.now.Sub(s.agreed.since) < o.stabilityWindow:
		s.waitReason = "all candidates agree; waiting for the agreement to remain stable for " + o.stabilityWindow.String()
	case !o.lookupStarted.After(s.agreed.since):
		s.waitReason = "all candidates agree; waiting for --join to be resolved again"
	case !promise.Has(o.self.ID):
		s.waitReason = fmt.Sprintf("%s are enough for cluster size %d; this node will join after they bootstrap",
			strings.Join(promise.Nodes, ", "), o.self.Expect)
	default:
		s.promise = &promise
	}
	return s
}

// fingerprint encodes the union, with the node and process at each address, as a comparable string.
func (o *observations) fingerprint() string {
	var b strings.Builder
	for _, addr := range o.self.Union {
		fmt.Fprintf(&b, "%q %q %q\n", addr, o.probes[addr].status.ID, o.probes[addr].status.Instance)
	}
	return b.String()
}

// findBoundNode returns a node that has joined a cluster or, failing that, one that has promised. It returns nil if
// there is neither, and a description of the conflict if such nodes belong to different clusters. Once a cluster has
// been found, promises that list this node are ignored, because they cannot complete without it.
func (o *observations) findBoundNode() (first *Status, conflict string, err error) {
	anyJoined := slices.ContainsFunc(slices.Collect(maps.Values(o.nodes)), func(n Status) bool { return n.Phase == Joined })
	for _, id := range slices.Sorted(maps.Keys(o.nodes)) {
		n := o.nodes[id]
		switch {
		case n.Phase != Promised && n.Phase != Joined, anyJoined && n.Phase == Promised && n.Promise.Has(o.self.ID):
		case n.Phase == Joined && n.Promise != nil && n.Promise.Has(o.self.ID):
			return nil, "", &LostPromiseError{ID: o.self.ID, ClusterID: n.ClusterID, Address: n.Address}
		case first != nil && boundClusterID(n) != boundClusterID(*first):
			return nil, fmt.Sprintf(
				"the join addresses lead to different clusters: %s at %s %s, but %s at %s %s; remove the wrong one from --join",
				first.ID, first.Address, describeBinding(*first), n.ID, n.Address, describeBinding(n)), nil
		case first == nil || first.Phase == Promised:
			first = &n
		}
	}
	return first, "", nil
}

// boundClusterID returns the ID of the cluster that a node has promised or joined.
func boundClusterID(s Status) string {
	if s.Phase == Joined {
		return s.ClusterID
	}
	return s.Promise.ClusterID()
}

// existingCluster describes the existing cluster that first belongs to.
func (o *observations) existingCluster(first Status) *Result {
	g := &Result{MustJoin: true, ClusterID: first.ClusterID, Address: first.Address, Members: map[string]NodeInfo{}}
	for _, id := range slices.Sorted(maps.Keys(o.nodes)) {
		n := o.nodes[id]
		if n.Phase != Joined {
			continue
		}
		g.Addresses = append(g.Addresses, n.Address)
		for member, l := range n.Members {
			if _, known := g.Members[member]; !known && len(g.Members) < MaxMembers {
				g.Members[member] = l
			}
		}
	}
	slices.Sort(g.Addresses)
	g.Addresses = slices.Compact(g.Addresses)
	return g
}

// probedAll reports whether this node has looked up --join and has probed every address of its union in this round.
func (o *observations) probedAll() bool {
	return !o.lookupStarted.IsZero() && !slices.ContainsFunc(o.self.Union, func(addr string) bool {
		_, probed := o.probes[addr]
		return !probed
	})
}

// joinOnlyWaitReason explains why a node that may only join an existing cluster is still waiting.
func (o *observations) joinOnlyWaitReason() string {
	reason := fmt.Sprintf(
		"waiting for an existing cluster (--cluster-state existing or --role proxy): "+
			"%d other nodes found, none of which belongs to a cluster", len(o.nodes)-1)
	problems := append(o.problems, o.foreign...)
	if o.self.Incomplete != "" {
		problems = append(problems, "this node "+o.self.Incomplete)
	}
	if len(problems) > 0 {
		reason += "; " + strings.Join(problems, "; ")
	}
	if len(o.nodes) > 1 {
		reason += "; if all of the cluster's data is lost, and no disk is merely unmounted, wait for the longest TTL in use, " +
			"then start all nodes with --cluster-state new"
	}
	return reason
}

// mayFollow reports whether this node may adopt p, another node's promise that lists this node. The cluster size and
// number of voters must match, and this node must support the feature level. Every listed node must be present and
// either fresh or bound to this list. findBoundNode has already checked that there is no conflicting promise.
func (o *observations) mayFollow(p Promise) bool {
	absent := func(id string) bool {
		n, found := o.nodes[id]
		return !found || n.Phase != Fresh && n.Promise == nil
	}
	return len(p.Nodes) == o.self.Expect && p.Voters == o.self.Voters && p.Level <= o.self.Level &&
		!slices.ContainsFunc(p.Nodes, absent)
}

// agreementBlocker explains why the candidates have not reached agreement, or returns "" if they have.
func (o *observations) agreementBlocker() string {
	problems := o.problems
	for _, addr := range o.self.Union {
		if _, ok := o.probes[addr]; !ok {
			problems = append(problems, addr+": not probed yet")
		}
	}
	eligible, idByName := 0, map[string]string{}
	for _, id := range slices.Sorted(maps.Keys(o.nodes)) {
		n := o.nodes[id]
		if !n.JoinOnly {
			eligible++
			if other, taken := idByName[n.Name]; taken {
				problems = append(problems, fmt.Sprintf("%s and %s have the same name; set a unique --node on each",
					o.describeNode(other), o.describeNode(id)))
			}
			idByName[n.Name] = id
		}
		if reason := o.disagreement(n); reason != "" {
			problems = append(problems, o.describeNode(id)+": "+reason)
		}
	}
	if len(problems) > 0 {
		reachable := map[string]bool{}
		for addr, a := range o.probes {
			reachable[addr] = a.err == nil
		}
		if reason := UnreachableFamilyHint(reachable); reason != "" {
			problems = slices.Insert(problems, 0, reason)
		}
		return "not all candidates agree: " + strings.Join(problems, "; ")
	}
	if eligible < o.self.Expect {
		advice := "add the remaining nodes to --join"
		if len(o.foreign) > 0 {
			advice = strings.Join(o.foreign, "; ") + "; set the same --cluster-name on all nodes, or correct --join"
		}
		reason := fmt.Sprintf("%d of %d nodes found; %s", eligible, o.self.Expect, advice)
		if others := len(o.nodes) - eligible; others > 0 {
			reason += fmt.Sprintf("; %d more waiting for an existing cluster (--cluster-state existing or --role proxy)", others)
		}
		return reason
	}
	return ""
}

// disagreement explains why n disagrees with this node, or returns "" if it agrees.
func (o *observations) disagreement(n Status) string {
	switch {
	case n.Phase == Joining:
		return describeBinding(n)
	case n.Incomplete != "":
		return n.Incomplete
	case !n.JoinOnly && (n.Expect != o.self.Expect || n.Voters != o.self.Voters):
		return fmt.Sprintf("has --bootstrap-expect %d and %d voters, but this node has %d and %d; use the same values on all nodes",
			n.Expect, n.Voters, o.self.Expect, o.self.Voters)
	case n.Phase == Writing:
		return "is writing a promise"
	case !slices.Equal(n.Union, o.self.Union):
		return "has a different candidate list: " + strings.Join(n.Union, ", ")
	}
	return ""
}

// describeNode formats a node's ID, name and address for messages.
func (o *observations) describeNode(id string) string {
	l, ok := o.labels[id]
	switch {
	case id == o.self.ID:
		return "this node"
	case !ok:
		return id
	}
	return fmt.Sprintf("%s (%s at %s)", id, l.Name, l.Address)
}
