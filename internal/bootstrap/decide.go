package bootstrap

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// findings are the input of decide: all that a node knows after a round of probes. decide changes
// nothing outside findings, does no I/O and reads no clock.
type findings struct {
	self    Status            // this node as it is now
	seen    map[string]answer // by address, this node's own included
	labels  map[string]Label  // by node ID
	lookup  time.Time         // when the latest lookup of addresses began; zero: none has ended
	agreed  agreement         // of the round before
	lasting time.Duration     // how long an agreement must last
	now     time.Time

	nodes  map[string]Status // by node ID, this node included; see gather
	others []string          // addresses of nodes of another cluster name; see gather
	faults []string          // what is wrong with the answers, in the order of addresses; see gather
}

// agreement is the state on which all candidates agree: the addresses, and the node and process at
// each. It must stay unchanged for a while before a node may promise.
type agreement struct {
	on    string // empty: there is no agreement
	since time.Time
}

// step is the next action of a node after a round. At most one of the first five fields is set.
type step struct {
	promise *Promise  // write this promise
	form    bool      // form the group: all on the list have promised it
	unbind  bool      // drop the promise: its list never becomes a group
	met     *Group    // join this group, which is formed already
	waiting string    // wait, for this reason
	agreed  agreement // for the next round
}

// decide returns what this node does next. An error ends the forming.
func (f *findings) decide() (step, error) {
	f.gather()
	if f.self.Promise != nil {
		return f.afterPromise()
	}
	return f.beforePromise()
}

// gather sets nodes and faults from the answers.
func (f *findings) gather() {
	f.nodes = map[string]Status{f.self.ID: f.self}
	for _, addr := range slices.Sorted(maps.Keys(f.seen)) {
		a := f.seen[addr]
		if errors.Is(a.err, ErrOtherName) {
			f.others = append(f.others, fmt.Sprintf("%s %v", addr, a.err))
			continue
		}
		if a.err != nil {
			f.faults = append(f.faults, fmt.Sprintf("%s: %v", addr, a.err))
			continue
		}
		if other, twice := f.nodes[a.status.ID]; twice && other.Instance != a.status.Instance {
			f.faults = append(f.faults,
				fmt.Sprintf("%s: two processes use the identity %s: a data directory was copied; remove the copy", addr,
					a.status.ID))
			continue
		}
		if a.status.ID != f.self.ID {
			f.nodes[a.status.ID] = a.status
		}
	}
}

// afterPromise decides for a node that has promised. It waits until all nodes on its list have
// promised, too, or until one of them belongs to another group. A node of another group never promises
// this list, so the list never becomes a group.
func (f *findings) afterPromise() (step, error) {
	mine := *f.self.Promise
	var s step
	var conflict error
	for _, id := range slices.Sorted(maps.Keys(f.nodes)) {
		n := f.nodes[id]
		same := n.Promise != nil && n.Promise.Equal(mine)
		switch {
		case n.Phase == Joined && n.ClusterID == mine.ClusterID():
			return step{form: true}, nil // all on the list have promised it
		case n.Phase == Joined && mine.Has(id) && !same:
			s.unbind = true
		case n.Phase == Joined && !same:
			s.waiting = fmt.Sprintf("this node has promised to found a group of %s, but %s at %s %s; waiting for a node on "+
				"the list to join that group. If none does, move the data directories of all on the list away and start again",
				list(mine), id, n.Address, describe(n))
		case n.Phase == Joined, n.Promise != nil && !same:
			conflict = &ConflictError{Mine: mine, Theirs: describe(n), ID: id, Address: n.Address}
		}
	}
	if s.unbind || conflict != nil || s.waiting != "" {
		return s, conflict
	}
	var missing []string
	for _, id := range mine.Nodes {
		if n, ok := f.nodes[id]; !ok || n.Promise == nil {
			missing = append(missing, f.name(id))
		}
	}
	if len(missing) == 0 {
		return step{form: true}, nil
	}
	return step{waiting: "this node has promised; waiting for the same promise of " + strings.Join(missing, ", ") +
		". If one of them is gone for good, move the data directories of all away and start again"}, nil
}

// beforePromise decides for a node without a promise. It joins a formed group, follows the promise
// of another node, or draws up a list.
func (f *findings) beforePromise() (step, error) {
	bound, conflict, err := f.bound()
	if err != nil || conflict != "" {
		return step{waiting: conflict}, err
	}
	switch {
	case bound == nil:
	case bound.Phase == Joined && !f.askedAll():
		return step{waiting: fmt.Sprintf("cluster %s at %s is formed; asking the other addresses whether there is another",
			bound.ClusterID, bound.Address)}, nil
	case bound.Phase == Joined:
		return step{met: f.group(*bound)}, nil
	case !bound.Promise.Has(f.self.ID):
		return step{waiting: fmt.Sprintf("a group of %s is forming without this node; waiting to be taken in",
			list(*bound.Promise))}, nil
	}
	if f.self.Existing {
		return step{waiting: f.whyNoGroup()}, nil
	}
	if bound != nil && f.askedAll() && f.mayFollow(*bound.Promise) {
		return step{promise: bound.Promise}, nil
	}
	if why := f.obstacle(); why != "" {
		return step{waiting: why}, nil
	}
	if bound != nil {
		return step{waiting: "another node has promised to found a group of " + list(*bound.Promise) +
			", which does not fit this node"}, nil
	}
	return f.propose(), nil
}

// propose draws up a list, and promises it once the agreement of all candidates has lasted.
func (f *findings) propose() step {
	s := step{agreed: f.agreed}
	if on := f.agreement(); s.agreed.on != on {
		s.agreed = agreement{on: on, since: f.now}
	}
	mine := lowest(f.nodes, f.self.ClusterSize, f.self.Voters)
	switch {
	case f.now.Sub(s.agreed.since) < f.lasting:
		s.waiting = "all candidates agree; waiting for that to last " + f.lasting.String()
	case !f.lookup.After(s.agreed.since):
		s.waiting = "all candidates agree; waiting for --join to be looked up once more"
	case !mine.Has(f.self.ID):
		s.waiting = fmt.Sprintf("%s are enough for cluster size %d; this node is one more and waits to be taken in",
			strings.Join(mine.Nodes, ", "), f.self.ClusterSize)
	default:
		s.promise = &mine
	}
	return s
}

// agreement returns the union as text, with the node and the process at each address.
func (f *findings) agreement() string {
	var b strings.Builder
	for _, addr := range f.self.Union {
		fmt.Fprintf(&b, "%q %q %q\n", addr, f.seen[addr].status.ID, f.seen[addr].status.Instance)
	}
	return b.String()
}

// bound returns a node that has joined a group; without one, a node that has promised; nil if there
// is neither. If such nodes belong to different groups, it returns a text that says so. A promise that
// lists this node does not count beside a group: it cannot become one without this node.
func (f *findings) bound() (first *Status, conflict string, err error) {
	met := slices.ContainsFunc(slices.Collect(maps.Values(f.nodes)), func(n Status) bool { return n.Phase == Joined })
	for _, id := range slices.Sorted(maps.Keys(f.nodes)) {
		n := f.nodes[id]
		switch {
		case n.Phase != Promised && n.Phase != Joined, met && n.Phase == Promised && n.Promise.Has(f.self.ID):
		case n.Phase == Joined && n.Promise != nil && n.Promise.Has(f.self.ID):
			return nil, "", &ForgottenError{ID: f.self.ID, ClusterID: n.ClusterID, Address: n.Address}
		case first != nil && cluster(n) != cluster(*first):
			return nil, fmt.Sprintf(
				"the join addresses lead to different groups: %s at %s %s, but %s at %s %s; remove the wrong one from --join",
				first.ID, first.Address, describe(*first), n.ID, n.Address, describe(n)), nil
		case first == nil || first.Phase == Promised:
			first = &n
		}
	}
	return first, "", nil
}

// cluster returns the ID of the group that a promised or joined node is bound to.
func cluster(s Status) string {
	if s.Phase == Joined {
		return s.ClusterID
	}
	return s.Promise.ClusterID()
}

// group describes the formed group to which first belongs.
func (f *findings) group(first Status) *Group {
	g := &Group{Met: true, ClusterID: first.ClusterID, Address: first.Address, Members: map[string]Label{}}
	for _, id := range slices.Sorted(maps.Keys(f.nodes)) {
		n := f.nodes[id]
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

// askedAll reports whether this node has probed each address of the union in this round, and has
// looked up --join.
func (f *findings) askedAll() bool {
	return !f.lookup.IsZero() && !slices.ContainsFunc(f.self.Union, func(addr string) bool {
		_, asked := f.seen[addr]
		return !asked
	})
}

// whyNoGroup returns why a node that founds no group has to wait.
func (f *findings) whyNoGroup() string {
	why := fmt.Sprintf(
		"this node founds no group (--cluster-state existing, or --member never) and looks for one: %d other nodes found, none belongs to one", len(f.nodes)-1)
	faults := append(f.faults, f.others...)
	if f.self.Incomplete != "" {
		faults = append(faults, "this node "+f.self.Incomplete)
	}
	if len(faults) > 0 {
		why += "; " + strings.Join(faults, "; ")
	}
	if len(f.nodes) > 1 {
		why += "; if the data of the whole group is lost, and no disk is only unmounted: wait for the longest TTL in use, and " +
			"start all with --cluster-state new"
	}
	return why
}

// mayFollow reports whether this node may make the promise of another node, which lists this node.
// Both must have the same cluster size and number of voters, and this one must know the level. All
// nodes on the list must be present, and fresh or bound to this list. bound has checked that there is no
// other promise.
func (f *findings) mayFollow(p Promise) bool {
	absent := func(id string) bool {
		n, found := f.nodes[id]
		return !found || n.Phase != Fresh && n.Promise == nil
	}
	return len(p.Nodes) == f.self.ClusterSize && p.Voters == f.self.Voters && p.Level <= f.self.Level &&
		!slices.ContainsFunc(p.Nodes, absent)
}

// obstacle returns why the candidates do not agree; empty if they do.
func (f *findings) obstacle() string {
	faults := f.faults
	for _, addr := range f.self.Union {
		if _, ok := f.seen[addr]; !ok {
			faults = append(faults, addr+": just heard of")
		}
	}
	founders, named := 0, map[string]string{} // named has a founder's ID by name
	for _, id := range slices.Sorted(maps.Keys(f.nodes)) {
		n := f.nodes[id]
		if !n.Existing {
			founders++
			if other, taken := named[n.Name]; taken {
				faults = append(faults, fmt.Sprintf("%s and %s have the same name; give each its own --node", f.name(other),
					f.name(id)))
			}
			named[n.Name] = id
		}
		if why := f.disagreement(n); why != "" {
			faults = append(faults, f.name(id)+": "+why)
		}
	}
	if len(faults) > 0 {
		answers := map[string]bool{}
		for addr, a := range f.seen {
			answers[addr] = a.err == nil
		}
		if why := SilentFamily(answers); why != "" {
			faults = slices.Insert(faults, 0, why)
		}
		return "not all candidates agree: " + strings.Join(faults, "; ")
	}
	if founders < f.self.ClusterSize {
		advice := "add the others to --join"
		if len(f.others) > 0 {
			advice = strings.Join(f.others, "; ") + ": give all the same --cluster-name, or correct --join"
		}
		why := fmt.Sprintf("%d of %d nodes found; %s", founders, f.self.ClusterSize, advice)
		if others := len(f.nodes) - founders; others > 0 {
			why += fmt.Sprintf("; %d more wait for a group that exists (--cluster-state existing, or --member never)", others)
		}
		return why
	}
	return ""
}

// disagreement returns why a node does not agree with this one; empty if it does.
func (f *findings) disagreement(n Status) string {
	switch {
	case n.Phase == Joining:
		return describe(n)
	case n.Incomplete != "":
		return n.Incomplete
	case !n.Existing && (n.ClusterSize != f.self.ClusterSize || n.Voters != f.self.Voters):
		return fmt.Sprintf("has --cluster-size %d and %d voters, this node has %d and %d; make them equal", n.ClusterSize,
			n.Voters, f.self.ClusterSize, f.self.Voters)
	case n.Phase == Writing:
		return "is writing a promise"
	case !slices.Equal(n.Union, f.self.Union):
		return "knows of other candidates: " + strings.Join(n.Union, ", ")
	}
	return ""
}

// name returns a node's ID, name and address, for messages.
func (f *findings) name(id string) string {
	l, ok := f.labels[id]
	switch {
	case id == f.self.ID:
		return "this node"
	case !ok:
		return id
	}
	return fmt.Sprintf("%s (%s at %s)", id, l.Name, l.Address)
}
