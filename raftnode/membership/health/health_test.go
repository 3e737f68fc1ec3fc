package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/raftnode/peer"
)

// parseMembers builds members from specs of the form name:role, where role is v (voter), s (non-voter) or a (proxy),
// followed by any of these flags:
//
//	!     unreachable
//	.     stopped gracefully
//	e     ephemeral
//	%     lost its data
//	?     needs an operator
//	~     will need an operator soon
//	=     hangs
//	^     lagging
//	<     leaving
//	+     in contact with other nodes
//	|     peer port is closed
//	#     rejects this node
//	x, y  has a different secret
//	@     is in another cluster
//	$     stopped after a fatal error
func parseMembers(specs ...string) (all []MemberStatus) {
	for _, w := range specs {
		name, rest, _ := strings.Cut(w, ":")
		role := map[byte]clusterview.Role{'v': clusterview.Voter, 's': clusterview.NonVoter, 'a': clusterview.Proxy}[rest[0]]
		m := MemberStatus{Node: clusterview.Node{Name: name, Release: "1.0.0", Role: role}, Healthy: true}
		for _, c := range rest[1:] {
			switch c {
			case '!':
				m.Healthy = false
			case '.':
				m.Healthy, m.StoppedGracefully = false, true
			case '=':
				m.Healthy, m.Unresponsive = false, true
			case '|':
				m.Healthy, m.ConnectedToLeader = false, true
			case '^':
				m.Healthy, m.ConnectedToLeader, m.Health = false, true, clusterview.Lagging
			case '+':
				m.ReachableByAnyNode = true
			case '#':
				m.Healthy, m.RejectionMessage = false, "it has another secret"
			case 'x', 'y':
				m.Healthy, m.RejectionMessage, m.UntrustedIssuer = false, "its certificate comes from another secret", string(c)
			case '@':
				m.Healthy, m.RejectionMessage, m.InOtherCluster = false, "it is of cluster b", true
			case '$':
				m.Healthy, m.FatalError = false, "the disk is full"
			case '<':
				m.Leaving = true
			case 'e':
				m.Ephemeral = true
			case '%':
				m.DataDirDeleted = true
			case '?':
				m.Alarms = append(m.Alarms, alarm.Alarm{Type: alarm.DataDirMissing, Message: "the disk is gone"})
			case '~':
				m.Alarms = append(m.Alarms, alarm.Alarm{Type: alarm.CertificateExpiring, Message: "a certificate expires soon"})
			}
		}
		all = append(all, m)
	}
	return all
}

// clusterWithLeader returns the input for a cluster whose Raft leader this node can reach.
func clusterWithLeader(words ...string) Input {
	return Input{LeaderName: "n1", LeaderReachable: true, HasEverCaughtUp: true, TargetVoters: 3, BootstrapExpect: 1, Members: parseMembers(words...)}
}

func modified(g Input, change func(*Input)) Input {
	change(&g)
	return g
}

var dropLeader = func(g *Input) { g.LeaderName, g.LeaderReachable = "", false }

var partitionedVoter = modified(clusterWithLeader("n1:v", "n2:v", "n3:v!"), func(g *Input) { g.Members[2].RelayName = "n2" })

var firewalledVoter = modified(clusterWithLeader("n1:v", "n2:v", "n3:v"), func(g *Input) {
	g.Members[2].Address = "10.0.0.3:5626"
	g.Members[0].UndialableLiveAddresses = "10.0.0.3:5626"
	g.Members[1].UndialableLiveAddresses = g.Members[0].UndialableLiveAddresses
})

// splitBrainInput returns the input for a three-node cluster in which two nodes have discovered another cluster of
// the given size.
func splitBrainInput(size int) Input {
	g := clusterWithLeader("n1:v", "n2:v", "n3:v")
	g.Members[0].ConflictingCluster = peer.ConflictingCluster{ClusterID: "c2", NodeName: "x", Address: "x:1", MemberCount: size}
	g.Members[2].ConflictingCluster = peer.ConflictingCluster{ClusterID: "c2", NodeName: "y", Address: "y:1", MemberCount: size}
	return g
}

// scenarios lists the first line that `sidelock status` prints in each situation.
var scenarios = []struct {
	name    string
	state   State
	message string
	input   Input
}{
	{"all three voters respond", Healthy,
		"healthy: 3 voters; survives the loss of 1 voter", clusterWithLeader("n1:v", "n2:v", "n3:v")},
	{"a single-node cluster", Healthy,
		"healthy: single-node cluster; shares locks with no other node and has no fault tolerance", clusterWithLeader("n1:v")},
	{"two voters, and `--bootstrap-expect` is at most 2", Healthy,
		"healthy: 2 voters; no fault tolerance", clusterWithLeader("n1:v", "n2:v")},
	{"one node of two was replaced, and its successor does not vote", Healthy,
		"healthy: 1 voter, 1 non-voter; no fault tolerance",
		modified(clusterWithLeader("n1:v", "n2:s"), func(g *Input) { g.BootstrapExpect = 2 })},
	{"one of five voters is dead", Healthy,
		"healthy: 4 of 5 voters; survives the loss of 1 voter", clusterWithLeader("n1:v", "n2:v", "n3:v", "n4:v", "n5:v!")},
	{"a non-voter or a voter of five was shut down gracefully", Healthy,
		"healthy: 3 voters; survives the loss of 1 voter", clusterWithLeader("n1:v", "n2:v", "n3:v", "n4:s.")},
	{"a non-voter is dead", Healthy,
		"healthy: 3 voters, 0 of 1 non-voter; survives the loss of 1 voter", clusterWithLeader("n1:v", "n2:v", "n3:v", "n4:s!")},
	{"a certificate expires within 14 days: a note names it", Healthy,
		"healthy: 3 voters; survives the loss of 1 voter", clusterWithLeader("n1:v", "n2:v", "n3:v~")},
	{"a firewall blocks new connections to a sidecar: a note names it", Healthy,
		"healthy: 3 voters; survives the loss of 1 voter", firewalledVoter},
	{"one of three voters is dead", Degraded,
		"degraded: one more voter failure will cause quorum loss", clusterWithLeader("n1:v", "n2:v", "n3:v!")},
	{"the link between a voter and the Raft leader is broken", Degraded,
		"degraded: one more voter failure will cause quorum loss", partitionedVoter},
	{"a voter responds but lags behind the log", Degraded,
		"degraded: one more voter failure will cause quorum loss", clusterWithLeader("n1:v", "n2:v", "n3:v^")},
	{"one of three voters lost its data", Degraded,
		"degraded: one more voter failure will cause quorum loss", clusterWithLeader("n1:v", "n2:v", "n3:v!%")},
	{"a non-voter is about to replace a voter that was lost", Degraded,
		"degraded: one more voter failure will cause quorum loss", clusterWithLeader("n1:v", "n2:v", "n3:s")},
	{"fewer voters than `--bootstrap-expect` are left", Degraded,
		"degraded: one more voter failure will cause quorum loss",
		modified(clusterWithLeader("n1:v", "n2:v"), func(g *Input) { g.BootstrapExpect = 3 })},
	{"a sidecar reports a problem, such as a deleted data directory", Degraded,
		"degraded: locks are available, but a node needs attention", clusterWithLeader("n1:v", "n2:v", "n3:v%?")},
	{"a certificate has expired", Degraded,
		"degraded: locks are available, but a node needs attention", clusterWithLeader("n1:v?", "n2:v?", "n3:v?")},
	{"the cluster has reached one of its limits", LimitReached,
		"full: new locks are rejected; held locks can still be renewed",
		modified(clusterWithLeader("n1:v", "n2:v", "n3:v!"), func(g *Input) { g.LimitReached = "40000 leases" })},
	{"another cluster was discovered, such as a node reinstalled without `--join`", Degraded,
		"degraded: split brain: another cluster grants the same locks", splitBrainInput(1)},
	{"no quorum responds", Unavailable,
		"unavailable: 1 of 3 voters reachable; quorum requires 2", modified(clusterWithLeader("n1:v", "n2:v!", "n3:v!"), dropLeader)},
	{"the log does not reach a majority", Unavailable,
		"unavailable: the log is replicated to 1 of 3 voters; quorum requires 2", clusterWithLeader("n1:v", "n2:v^", "n3:v!")},
	{"secrets or certificates differ: the causes say whose", Unavailable,
		"unavailable: the other voters are running but reject this node", modified(clusterWithLeader("n1:v", "n2:v#", "n3:v#"), dropLeader)},
	{"most voters belong to another cluster", Unavailable,
		"unavailable: n2 and n3 are running in another cluster", modified(clusterWithLeader("n1:v", "n2:v@", "n3:v@"), dropLeader)},
	{"most voters lost their data", Unavailable,
		"unavailable: n1 and n2 have lost their data, so quorum is lost",
		modified(clusterWithLeader("n1:v!%", "n2:v!%", "n3:v"), dropLeader)},
	{"an election runs", Unavailable,
		"interrupted: the cluster has no Raft leader", modified(clusterWithLeader("n1:v", "n2:v", "n3:v!"), dropLeader)},
	{"the Raft leader cannot be reached from here", Unavailable,
		"interrupted: this node cannot reach the Raft leader, n1",
		modified(clusterWithLeader("n1:v", "n2:v", "n3:v"), func(g *Input) { g.LeaderReachable = false })},
	{"the Raft leader was just elected", Unavailable,
		"interrupted: the new Raft leader, n1, has not reported the cluster's health yet",
		modified(clusterWithLeader("n1:v", "n2:v", "n3:v"), func(g *Input) { g.ViewOutdated = true })},
	{"log entries reach no majority, and this sidecar is the Raft leader", Unavailable,
		"interrupted: this node is the Raft leader but cannot commit log entries",
		modified(clusterWithLeader("n1:v", "n2:v", "n3:v"), func(g *Input) { g.OldestUncommittedAge = time.Minute })},
	{"the Raft leader cannot serve, and is this sidecar", Unavailable,
		"unavailable: this node was elected Raft leader but cannot serve: REASON",
		modified(clusterWithLeader("n1:v"), func(g *Input) { g.LeaderInitError = "REASON" })},
	{"the cluster rejects this sidecar", Unavailable,
		"unavailable: the cluster rejects this node: REASON",
		modified(clusterWithLeader("n1:v", "n2:v"), func(g *Input) { g.RejectionReason = "REASON" })},
	{"this sidecar has just started", Unavailable,
		"starting: this node has not caught up with the cluster yet",
		modified(clusterWithLeader("n1:v", "n2:v", "n3:v"), func(g *Input) { g.HasEverCaughtUp = false })},
	{"this sidecar has just started, and others have not responded yet", Unavailable,
		"starting: 1 of 3 voters reachable so far", modified(clusterWithLeader("n1:v", "n2:v!", "n3:v!"), func(g *Input) {
			dropLeader(g)
			g.JustStarted = true
		})},
	{"this sidecar knows no voter, because its cluster has no Raft leader", Unavailable,
		"starting: this node has discovered its cluster and is waiting for a Raft leader", modified(clusterWithLeader("n4:a"), dropLeader)},
	{"this sidecar has no cluster yet", Unavailable,
		"starting: REASON", Input{NotJoinedReason: "REASON"}},
	{"this sidecar stops", Unavailable,
		"stopping: this node is shutting down",
		modified(clusterWithLeader("n1:v", "n2:v", "n3:v"), func(g *Input) { g.Draining = true })},
}

func TestEvaluate_EachScenario_ReportsStateAndMessage(t *testing.T) {
	for _, s := range scenarios {
		r := Evaluate(s.input)
		if r.Message != s.message || r.State != s.state {
			t.Errorf("%s: %s, %q, want %s, %q", s.name, r.State, r.Message, s.state, s.message)
		}
		if r.Available != (r.State == Healthy || r.State == Degraded) {
			t.Errorf("%s: Available is %v in the state %s", s.name, r.Available, r.State)
		}
	}
}

func TestEvaluate_QuorumAtRisk_IsReportedInEveryStateWithQuorum(t *testing.T) {
	expect := func(n int, in Input) Input { return modified(in, func(g *Input) { g.BootstrapExpect = n }) }
	shrunk := expect(3, clusterWithLeader("n1:v", "n2:v"))
	fill := func(g *Input) { g.LimitReached = "40000 leases" }
	for name, c := range map[string]struct {
		input Input
		want  bool
	}{
		"three voters":            {clusterWithLeader("n1:v", "n2:v", "n3:v"), false},
		"one voter on purpose":    {clusterWithLeader("n1:v", "n2:a", "n3:a", "n4:a"), false},
		"two voters on purpose":   {expect(2, clusterWithLeader("n1:v", "n2:v", "n3:a", "n4:a")), false},
		"full":                    {modified(clusterWithLeader("n1:v", "n2:v", "n3:v"), fill), false},
		"split brain":             {splitBrainInput(1), false},
		"dead voter":              {clusterWithLeader("n1:v", "n2:v", "n3:v!"), true},
		"shrunk":                  {shrunk, true},
		"shrunk and full":         {modified(shrunk, fill), true},
		"split brain, dead voter": {modified(splitBrainInput(1), func(g *Input) { g.Members[1].Healthy = false }), true},
		"no Raft leader":          {modified(shrunk, dropLeader), false},
	} {
		r := Evaluate(c.input)
		if r.QuorumAtRisk != c.want || (strings.Count(r.Text(), quorumAtRiskProblem) == 1) != c.want {
			t.Errorf("%s: QuorumAtRisk is %v and the status is %q, want %v in both", name, r.QuorumAtRisk, r.Text(), c.want)
		}
	}
}

func TestEvaluate_Causes_IncludeRemedy(t *testing.T) {
	for name, c := range map[string]struct {
		input         Input
		causes, notes []string
	}{
		"dead":          {clusterWithLeader("n1:v", "n2:v", "n3:v!"), []string{"n3 is unreachable; check that it is running"}, nil},
		"a broken link": {partitionedVoter, []string{"n3 reaches the Raft leader only through n2; fix the network between n3 and n1"}, nil},
		"a relay after a restart": {modified(partitionedVoter, func(g *Input) {
			g.Members = slices.Clone(g.Members)
			g.Members[2].RelayIsRecent = true
		}), nil, nil},
		"just elected": {modified(clusterWithLeader("n1:v", "n2:v", "n3:v"), func(g *Input) { g.IsLeader, g.LeaderReachable = true, false }),
			[]string{"an election takes a second or two"}, nil},
		"just started": {modified(clusterWithLeader("n1:v", "n2:v!", "n3:v!"), func(g *Input) {
			dropLeader(g)
			g.JustStarted = true
		}), nil, nil},
		"a link breaks again and again": {modified(clusterWithLeader("n1:v", "n2:v", "n3:v"), func(g *Input) { g.Members[2].FlapCount = 40 }),
			[]string{"n3 became unreachable 40 times in the last 15 minutes; fix the network between n3 and n1"}, nil},
		"several dead": {clusterWithLeader("n1:v", "n2:v", "n3:v", "n4:v!", "n5:v!"),
			[]string{"n4 and n5 are unreachable; check that they are running"}, nil},
		"shut down gracefully":      {clusterWithLeader("n1:v", "n2:v", "n3:v."), nil, []string{"n3 was shut down gracefully"}},
		"paused":                    {clusterWithLeader("n1:v", "n2:v", "n3:v="), []string{"n3 accepts connections but does not respond: it is paused"}, nil},
		"paused for this one alone": {clusterWithLeader("n1:v", "n2:v", "n3:v=+"), []string{"n3 responds to other nodes but not to this one; fix"}, nil},
		"log behind": {clusterWithLeader("n1:v", "n2:v", "n3:v^"),
			[]string{"n3 responds but lags behind the log: wait if it has just started. Otherwise check its CPU and the network between n3 and n1"}, nil},
		"disk hangs":    {clusterWithLeader("n1:v", "n2:v", "n3:v^?"), []string{"n3: the disk is gone"}, nil},
		"dead, not ill": {clusterWithLeader("n1:v", "n2:v", "n3:v!?"), []string{"n3 is unreachable"}, nil},
		"port closed": {clusterWithLeader("n1:v", "n2:v", "n3:v|"),
			[]string{"n3 is running, but the Raft leader gets no response on its peer port; wait if it has just"}, nil},
		"disk full": {clusterWithLeader("n1:v", "n2:v", "n3:v$"), []string{"n3 stopped with a fatal error: the disk is full"}, nil},
		"returned with another secret": {clusterWithLeader("n1:v", "n2:v", "n3:v.#"),
			[]string{"n3 is running, but the peer handshake with this node was rejected: it has another secret"}, nil},
		"one has another secret": {clusterWithLeader("n1:v", "n2:v", "n3:vx"),
			[]string{"most voters use the same secret or CA as this node; copy it from here to n3", "n3 is running"}, nil},
		"this one has another secret": {modified(clusterWithLeader("n1:v", "n2:vx", "n3:vx"), dropLeader),
			[]string{"n2 and n3 share a secret or CA that differs from this node's", "n2 is running", "n3 is running"}, nil},
		"three secrets": {modified(clusterWithLeader("n1:v", "n2:vx", "n3:vy"), dropLeader),
			[]string{"cannot determine which node has the wrong secret or CA", "n2 is running", "n3 is running"}, nil},
		"one in another cluster": {clusterWithLeader("n1:v", "n2:v", "n3:v@"),
			[]string{"n3 is running in another cluster; to join this cluster, stop that node, move its data directory away"}, nil},
		"most in another cluster": {modified(clusterWithLeader("n1:v", "n2:v@", "n3:v@"), dropLeader),
			[]string{"n2 and n3 are running in another cluster; to join that cluster, stop this node"}, nil},
		"a non-voter comes": {clusterWithLeader("n1:v", "n2:v", "n3:s"), []string{"a non-voter will be promoted to voter in a few seconds"}, nil},
		"voter gone": {modified(clusterWithLeader("n1:v", "n2:v"), func(g *Input) { g.BootstrapExpect = 3 }),
			[]string{"the cluster has 2 voters, down from 3; start the missing nodes"}, nil},
		"voters left": {modified(clusterWithLeader("n1:v<", "n2:a<", "n3:a<"), func(g *Input) { g.BootstrapExpect = 3 }),
			[]string{"the cluster has 1 voter, down from 3; restart the nodes that have left"}, []string{"n2 and n3 have left", "n1 is leaving"}},
		"data lost": {clusterWithLeader("n1:v", "n2:v", "n3:v!%"), []string{"n3 has lost its data"}, nil},
		"data of most lost": {modified(clusterWithLeader("n1:v!%", "n2:v!%", "n3:v"), func(g *Input) { dropLeader(g); g.DataDir = "/data" }),
			[]string{"is the data disk mounted on n1 and n2? If not, stop the node",
				"only if the disks are permanently lost, use `sidelock recover` with the data of n3: (1) stop all nodes; " +
					"(2) compare the remaining data using `sidelock recover --show --data-dir /data`"}, nil},
		"data of all voters lost": {modified(clusterWithLeader("n1:v!%", "n2:v!%", "n3:v!%", "n4:a"), dropLeader),
			[]string{"is the data disk mounted on n1, n2 and n3? If not, stop the node",
				"only if the disks are permanently lost, follow " + recoveryGuideURL}, nil},
		"no quorum": {modified(clusterWithLeader("n1:v", "n2:v!", "n3:v."), dropLeader), []string{"n2 is unreachable",
			"bring the missing voters back first; the cluster then resumes with all of its data. Only if their data is " +
				"permanently lost, follow https://github.com/sidelock/sidelock/blob/main/docs/operations/quorum-loss.md"},
			[]string{"n3 was shut down gracefully"}},
		"no quorum of ephemeral voters": {modified(clusterWithLeader("n1:ve", "n2:ve!", "n3:ve!"), dropLeader),
			[]string{"n2 and n3 are unreachable", "the cluster resumes if the missing voters return, but they are ephemeral"}, nil},
		"no quorum because of lag": {clusterWithLeader("n1:v", "n2:v^", "n3:v!"), []string{"n2 responds but lags", "n3 is unreachable"}, nil},
		"deleted while it runs":    {clusterWithLeader("n1:v", "n2:v%?", "n3:v%?"), []string{"n2: the disk is gone", "n3: the disk is gone"}, nil},
		"deleted, then stopped":    {clusterWithLeader("n1:v", "n2:v", "n3:v.%?"), []string{"n3 has lost its data"}, nil},
		"dead non-voter":           {clusterWithLeader("n1:v", "n2:v", "n3:v", "n4:s!"), []string{"n4 is unreachable; check that it is running"}, nil},
		"a certificate expires":    {clusterWithLeader("n1:v~"), nil, []string{"n1: a certificate expires soon"}},
		"a closed port": {firewalledVoter, nil, []string{"n3 is not accepting new connections from n1 and n2; open port 5626 in its firewall, " +
			"correct its --peer-advertise, or restart it if it has a new address"}},
		"just bootstrapped": {modified(clusterWithLeader("n1:v", "n2:v", "n3:v"), func(g *Input) { g.BootstrapExpect, g.SinceBootstrap = 3, 40*time.Second }), nil,
			[]string{"this cluster was bootstrapped 40s ago and has no earlier locks"}},
		"just bootstrapped, and a voter is dead": {modified(clusterWithLeader("n1:v", "n2:v", "n3:v!"), func(g *Input) { g.BootstrapExpect, g.SinceBootstrap = 3, 40*time.Second }),
			[]string{"n3 is unreachable"}, nil},
		"just bootstrapped, and a non-voter is dead": {modified(clusterWithLeader("n1:v", "n2:v", "n3:v", "n4:s!"), func(g *Input) { g.BootstrapExpect, g.SinceBootstrap = 3, 40*time.Second }),
			[]string{"n4 is unreachable"}, nil},
		"bootstrapped long ago": {modified(clusterWithLeader("n1:v", "n2:v", "n3:v"), func(g *Input) { g.BootstrapExpect, g.SinceBootstrap = 3, newClusterWarningPeriod }), nil, nil},
		"two voters":            {clusterWithLeader("n1:v", "n2:v"), nil, []string{"losing either of the two voters will cause quorum loss"}},
		"full": {modified(clusterWithLeader("n1:v", "n2:v", "n3:v!"), func(g *Input) { g.LimitReached = "40000 leases" }),
			[]string{"the cluster has reached its limit of 40000 leases; `sidelock locks` shows who holds the most", "n3 is unreachable",
				"one more voter failure will cause quorum loss"}, nil},
		"a smaller cluster": {splitBrainInput(1), []string{"x at x:1 is in another cluster. Abandon the smaller cluster, which contains x: stop"}, nil},
		"a larger cluster":  {splitBrainInput(5), []string{"x at x:1 is in another cluster. Abandon the smaller cluster, which contains n1, n2 and n3: stop"}, nil},
		"a member that runs there": {modified(splitBrainInput(1), func(g *Input) {
			g.Members = append(g.Members, parseMembers("x:s@")...)
			g.Members[3].Address = "x:1"
		}), []string{"x at x:1 is in another cluster."}, nil},
		"a cluster of equal size": {splitBrainInput(3), []string{"x at x:1 is in another cluster. Abandon the cluster with fewer locks (`sidelock locks`): stop"}, nil},
		"upgraded today":          {modified(clusterWithLeader("n1:v"), func(g *Input) { g.UpgradeBlocker = "feature level 1" }), nil, []string{"feature level 1"}},
	} {
		t.Run(name, func(t *testing.T) {
			r := Evaluate(c.input)
			for _, list := range []struct {
				what      string
				got, want []string
			}{{"causes", r.Problems, c.causes}, {"notes", r.Notes, c.notes}} {
				if len(list.got) != len(list.want) {
					t.Fatalf("%s: %q, want %q", list.what, list.got, list.want)
				}
				for i, want := range list.want {
					if !strings.HasPrefix(list.got[i], want) {
						t.Errorf("%s: %q, want %q", list.what, list.got, list.want)
					}
				}
			}
		})
	}
}
