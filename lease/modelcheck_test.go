package lease

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

var largeBounds = flag.Bool("large-bounds", false, "run the model checkers within the large bounds")

// searchBounds limits a search. Time and the number of renewals are never limited.
type searchBounds struct {
	kind ResourceKind
	// connections is how many acquire attempts each client may make. A client with none still competes, but its requests
	// take effect immediately and never fail.
	connections [numClients]uint8
	unary       bool // an attempt may be a unary request instead of a hold
	restarts    bool // a client may reconnect to a sidecar that has restarted
	maxSteps    int  // length of the longest trace; 0 means to continue until there are no new states
}

// TestHoldProtocol_EveryOrder_HasOneHolder is a bounded model checker for the hold protocol (P21). Two clients
// compete for one lock or election through two sidecars. The cluster is the real State, while the sidecars and clients are
// the model in modelcheck_protocol_test.go. The test tries every order of their steps, breadth first, and prints a
// shortest trace if one of these invariants fails:
//
//   - Nobody is granted the resource while another client may still rely on it, nor is it free for the taking. A client
//     relies on a grant until the latest deadline that it has read, unless it has stopped its work. It need never learn
//     of a loss.
//   - The lease of a standby lasts until any deadline that the standby was given; see pickup.go.
//
// The model makes these assumptions:
//
//   - There is one log and one clock, which advances in steps of WaiterTTL. Other tests cover Raft and clock drift.
//   - An acquire, a resume or a withdrawal may be delayed for any time, or lost. A renewal is sent and applied in one
//     step, which yields the latest deadline that it could. It may also be applied after its hold was closed.
//   - Any command may be duplicated. In each state of the cluster, the test applies all commands of the first trace to
//     that state again, and requires that nothing changes. Sessions and tombstones do not expire.
//   - In any step, the sidecars may or may not count as active for a handoff. Its notification may be lost, delayed for any
//     time, or repeated. The sidecar counts the TTL from the grant, which is later than any time that a real one uses.
//   - A client reads the current state of a hold, at any time before the sidecar closes it, or never.
//   - A client that is still working closes a connection only if a newer hold has responded, or if its acquire has had
//     no response. Only these closes are disconnects. A close by the sidecar or an intermediary is a detach.
//   - A sidecar may end a silent hold as soon as the deadlines that were read on its connection have passed. A real
//     sidecar waits at least that long.
//   - Each client uses one implicit lease for an exclusive grant. A hold stream counts as a pipeline whose client accepts
//     every offer.
func TestHoldProtocol_EveryOrder_HasOneHolder(t *testing.T) {
	searches := map[string]searchBounds{
		"election": {kind: KindElection, connections: [...]uint8{2, 0}},
		"lock":     {kind: KindLock, connections: [...]uint8{2, 0}, unary: true, maxSteps: 11},
	}
	if *largeBounds {
		searches = map[string]searchBounds{
			"election 2+0": {kind: KindElection, connections: [...]uint8{2, 0}, unary: true, restarts: true},
			"lock 2+0":     {kind: KindLock, connections: [...]uint8{2, 0}, unary: true, restarts: true},
			"lock 1+1":     {kind: KindLock, connections: [...]uint8{1, 1}, unary: true},
			"election 1+1": {kind: KindElection, connections: [...]uint8{1, 1}, unary: true},
			"election 3+0": {kind: KindElection, connections: [...]uint8{3, 0}, unary: true, restarts: true, maxSteps: 12},
			"election 2+2": {kind: KindElection, connections: [...]uint8{2, 2}, unary: true, restarts: true, maxSteps: 11},
		}
	}
	for _, name := range slices.Sorted(maps.Keys(searches)) {
		t.Run(name, func(t *testing.T) {
			s := newSearch(t, searches[name])
			s.run()
			s.checkCoverage()
		})
	}
}

// Outcomes other than events that a search must reach.
const (
	outcomeOffered         = "the leadership is offered"
	outcomePlaceholder     = "an attempt stays as a placeholder"
	outcomeCutForPickup    = "the grant cuts the lease of a standby"
	outcomeNotCutForPickup = "the grant spares a standby that has renewed its own lease"
)

// checkCoverage fails the test if the search has missed a kind of action or an outcome, because its success would then
// prove little.
func (s *search) checkCoverage() {
	taken := map[*actionKind]bool{}
	for _, a := range s.actions {
		taken[a.actionKind] = taken[a.actionKind] || a.taken
	}
	for kind, wasTaken := range taken {
		if !wasTaken {
			s.t.Errorf("this step never changed a state: %s", kind.description)
		}
	}
	outcomes := []string{outcomePlaceholder}
	events := []EventType{EventQueued, EventDequeued, EventGranted, EventReleased, EventDisconnected, EventExpired,
		EventClientSilent, EventAvailable}
	if s.bounds.kind == KindElection {
		outcomes = append(outcomes, outcomeOffered, outcomeCutForPickup, outcomeNotCutForPickup)
		events = append(events, EventTransferred)
	} else {
		events = append(events, EventForceReleased)
	}
	for _, e := range events {
		outcomes = append(outcomes, eventOutcome(e))
	}
	for _, outcome := range outcomes {
		if !s.graph.reached[outcome] {
			s.t.Errorf("this never happened: %s", outcome)
		}
	}
}

func eventOutcome(e EventType) string { return "the event " + e.String() }

// action is an actionKind with the client and connection that it applies to.
type action struct {
	*actionKind
	subject            string // name of the client or connection, if any
	client, connection uint8
	needsConnection    bool
	sidecarsIdle       bool // only the sidecar that acts is active enough for a handoff
	taken              bool // it has changed at least one state
}

func (a *action) String() string {
	text := strings.ReplaceAll(a.description, "%s", a.subject)
	if a.sidecarsIdle {
		text += ", after the sidecars were idle"
	}
	return text
}

func listActions(bounds *searchBounds) []action {
	var actions []action
	for i := range globalActions {
		actions = append(actions, action{actionKind: &globalActions[i]})
	}
	for client := range uint8(numClients) {
		name := clientNames[client]
		for i := range clientActions {
			actions = append(actions, action{actionKind: &clientActions[i], subject: name, client: client})
		}
		for conn := range bounds.connections[client] {
			for i := range connectionActions {
				actions = append(actions, action{actionKind: &connectionActions[i], subject: fmt.Sprint(name, conn+1),
					client: client, connection: conn, needsConnection: true})
			}
		}
	}
	if inLocks(bounds) {
		for _, a := range actions {
			a.sidecarsIdle = true
			actions = append(actions, a)
		}
	}
	return slices.DeleteFunc(actions, func(a action) bool { return a.allowedBy != nil && !a.allowedBy(bounds) })
}

// packedWorld is a world in which the states of the clients are replaced by their indexes in search.clientStates.
type packedWorld struct {
	cluster clusterID
	clients [numClients]uint32
}

// searchNode is a state that the search has found, and the step that first led to it.
type searchNode struct {
	world  packedWorld
	parent uint32 // index in search.nodes
	action uint16 // index in search.actions
}

// search is a breadth-first search of all states within the bounds. It compares whole states rather than hashes.
type search struct {
	t       *testing.T
	bounds  searchBounds
	graph   *clusterGraph
	actions []action

	nodes        []searchNode // in the order in which they were found, which makes this the queue too
	seen         map[packedWorld]struct{}
	clientStates []clientState
	clientIDs    map[clientState]uint32
}

func newSearch(t *testing.T, bounds searchBounds) *search {
	return &search{
		t:            t,
		bounds:       bounds,
		graph:        newClusterGraph(t, bounds.kind),
		actions:      listActions(&bounds),
		nodes:        []searchNode{{}},
		seen:         map[packedWorld]struct{}{{}: {}},
		clientStates: []clientState{{}},
		clientIDs:    map[clientState]uint32{{}: 0},
	}
}

// run fails the test with a shortest trace if a state within the bounds violates an invariant.
func (s *search) run() {
	next, steps := 0, 0
	for ; next < len(s.nodes) && (s.bounds.maxSteps == 0 || steps < s.bounds.maxSteps); steps++ {
		for end := len(s.nodes); next < end; next++ {
			s.expand(uint32(next))
		}
	}
	s.t.Logf("%d states after %d steps, of which %d are unexplored; %d states and %d transitions of the state machine",
		len(s.nodes), steps, len(s.nodes)-next, len(s.graph.states), len(s.graph.transitions))
}

// expand adds the states that follow a node.
func (s *search) expand(index uint32) {
	packed := s.nodes[index].world
	from := s.unpack(packed)
	m := &mover{bounds: &s.bounds, graph: s.graph}
	for i := range s.actions {
		a := &s.actions[i]
		if a.needsConnection && a.connection >= from.clients[a.client].opened {
			continue
		}
		m.world = from
		m.sidecarsIdle = a.sidecarsIdle
		m.clientIndex = a.client
		m.connIndex = a.connection
		m.client = &m.clients[a.client]
		m.conn = &m.client.connections[a.connection]
		if !a.run(m) {
			continue
		}
		m.client.forgetIrrelevant()
		if m.world == from {
			continue
		}
		a.taken = true
		to := packed
		to.cluster = m.cluster
		for c := range m.clients {
			if m.clients[c] != from.clients[c] {
				to.clients[c] = s.internClient(&m.clients[c])
			}
		}
		if _, seen := s.seen[to]; seen {
			continue
		}
		s.seen[to] = struct{}{}
		s.nodes = append(s.nodes, searchNode{world: to, parent: index, action: uint16(i)})
		if violation := findViolation(&m.world, s.graph); violation != "" {
			s.t.Fatalf("%s:\n%s", violation, s.formatTrace(len(s.nodes)-1))
		}
	}
}

func (s *search) internClient(c *clientState) uint32 {
	id, known := s.clientIDs[*c]
	if !known {
		id = uint32(len(s.clientStates))
		s.clientIDs[*c] = id
		s.clientStates = append(s.clientStates, *c)
	}
	return id
}

func (s *search) unpack(packed packedWorld) world {
	w := world{cluster: packed.cluster}
	for i, id := range packed.clients {
		w.clients[i] = s.clientStates[id]
	}
	return w
}

// formatTrace lists the steps that lead to a node, each with what it changed. Placeholders are in parentheses.
func (s *search) formatTrace(index int) string {
	var path []searchNode
	for ; index != 0; index = int(s.nodes[index].parent) {
		path = append(path, s.nodes[index])
	}
	slices.Reverse(path)
	var trace strings.Builder
	var before world
	for i, node := range path {
		after := s.unpack(node.world)
		fmt.Fprintf(&trace, "%2d. %v\n", i+1, &s.actions[node.action])
		if after.cluster != before.cluster {
			fmt.Fprintf(&trace, "      cluster: %s\n", s.graph.describe(after.cluster))
		}
		for c, client := range after.clients {
			if client.validFor > before.clients[c].validFor {
				fmt.Fprintf(&trace, "      %s has a deadline in %v\n", clientNames[c], client.validFor.duration())
			}
		}
		before = after
	}
	return trace.String()
}
