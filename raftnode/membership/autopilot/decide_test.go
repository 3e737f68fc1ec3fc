package autopilot

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
	"pgregory.net/rapid"
)

var testConfig = Config{Voters: 3, NonVoters: 2, DeadVoterTimeout: 5 * time.Second, StuckVoterTimeout: 15 * time.Second, DeadNonVoterTimeout: 15 * time.Minute,
	EphemeralRemoveTimeout: time.Minute}

// parseMember builds a Member from a spec: a one-letter ID, then 'v' for a voter or 's' for a non-voter, then any of
// the modifiers below.
func parseMember(spec string) Member {
	m := Member{ID: spec[:1], Voter: spec[1] == 'v', Healthy: true, StableEnoughToPromote: true, StableEnoughToSwap: true}
	for _, c := range spec[2:] {
		switch c {
		case '*':
			m.Leader = true
		case '?': // briefly unreachable
			m.Healthy, m.StableEnoughToPromote, m.StableEnoughToSwap, m.SinceContact = false, false, false, 2*time.Second
		case '!': // dead
			m.Healthy, m.StableEnoughToPromote, m.StableEnoughToSwap, m.SinceContact = false, false, false, 10*time.Second
		case '#': // long dead
			m.Healthy, m.StableEnoughToPromote, m.StableEnoughToSwap, m.SinceContact = false, false, false, time.Hour
		case '|': // reachable, but briefly lagging
			m.Healthy, m.StableEnoughToPromote, m.StableEnoughToSwap, m.SinceCatchUpProgress = false, false, false, 10*time.Second
		case '^': // reachable, but without progress for a long time
			m.Healthy, m.StableEnoughToPromote, m.StableEnoughToSwap, m.SinceCatchUpProgress = false, false, false, 20*time.Second
		case '~': // not caught up
			m.StableEnoughToPromote, m.StableEnoughToSwap = false, false
		case '1': // healthy for a second
			m.StableEnoughToSwap = false
		case 'e':
			m.Ephemeral = true
		case '>':
			m.Leaving = true
		case '<':
			m.Leaving, m.LeaveOverdue = true, true
		case '%':
			m.RejoinedWithNewID = true
		case '-':
			m.ProxyOnly = true
		case 'u': // running, but unreachable from the leader for two minutes
			m.Healthy, m.StableEnoughToPromote, m.StableEnoughToSwap, m.SinceContact, m.ConnectedToLeader = false, false, false, 2*time.Minute, true
		case 'x', 'y', 'z':
			m.Zone = string(c)
		}
	}
	return m
}

func parseMembers(specs ...string) (members []Member) {
	for _, w := range specs {
		members = append(members, parseMember(w))
	}
	return members
}

func parseProxies(specs ...string) (proxies []Proxy) {
	for _, w := range specs {
		zone, ephemeral := strings.CutSuffix(w[1:], "e")
		proxies = append(proxies, Proxy{ID: w[:1], Zone: zone, Ephemeral: ephemeral})
	}
	return proxies
}

func TestDecide_Scenarios(t *testing.T) {
	for _, c := range []struct {
		what    string
		members []Member
		agents  []Proxy
		want    Step
	}{
		{"all is well", parseMembers("av*", "bv", "cv", "ds", "es"), parseProxies("f"), Step{}},
		{"one alone takes the next in", parseMembers("av*"), parseProxies("b"), Step{AddAsNonVoter: "b"}},
		{"two do not vote where one survives as much", parseMembers("av*", "bs"), nil, Step{}},
		{"three do", parseMembers("av*", "bs", "cs"), nil, Step{Promote: "b"}},
		{"the second non-voter is promoted immediately", parseMembers("av*", "bv", "cs"), nil, Step{Promote: "c"}},
		{"not before it has caught up", parseMembers("av*", "bs~", "cs~"), nil, Step{}},
		{"a voter that is silent for a moment is waited for", parseMembers("av*", "bv", "cv?", "ds", "es"), parseProxies("f"), Step{}},
		{"a dead one is replaced", parseMembers("av*", "bv", "cv!", "ds", "es"), nil, Step{Promote: "d"}},
		{"and demoted when its successor votes", parseMembers("av*", "bv", "cv!", "dv", "es"), nil, Step{Demote: "c"}},
		{"a dead non-voter is replaced by a proxy", parseMembers("av*", "bv", "dv", "cs!", "es"), parseProxies("f"), Step{AddAsNonVoter: "f"}},
		{"a voter whose log is behind for a moment is waited for", parseMembers("av*", "bv", "cv|", "ds", "es"), nil, Step{}},
		{"one whose log comes no nearer is replaced", parseMembers("av*", "bv", "cv^", "ds", "es"), nil, Step{Promote: "d"}},
		{"and demoted when its successor votes", parseMembers("av*", "bv", "cv^", "dv", "es"), nil, Step{Demote: "c"}},
		{"and does not vote again before it has caught up", parseMembers("av*", "bv!", "dv", "cs^", "es^"), nil, Step{}},
		{"a stuck non-voter is not replaced by a proxy, which could get stuck too", parseMembers("av*", "bv", "dv", "cs^", "es^"),
			parseProxies("f"), Step{}},
		{"a stuck voter stays if no non-voter has caught up", parseMembers("av*", "bv", "cv^", "ds^", "es~"), nil, Step{}},
		{"or if there is none", parseMembers("av*", "bv", "cv^"), nil, Step{}},
		{"a majority that is stuck is not replaced", parseMembers("av*", "bv^", "cv^", "ds", "es"), nil, Step{}},
		{"a dead voter stays if there is no non-voter", parseMembers("av*", "bv", "cv!"), nil, Step{}},
		{"however long, for two survive no more than three less one", parseMembers("av*", "bv", "cv#"), nil, Step{}},
		{"but not if another leaves, which it then can", parseMembers("av*", "bv>", "cv#"), nil, Step{Demote: "c"}},
		{"the Raft leader too", parseMembers("av*>", "bv", "cv#"), nil, Step{Demote: "c"}},
		{"two long dead of five are better gone", parseMembers("av*", "bv", "cv", "dv#", "ev#"), nil, Step{Demote: "d"}},
		{"and the second too", parseMembers("av*", "bv", "cv", "ev#"), nil, Step{Demote: "e"}},
		{"nothing is done without a majority", parseMembers("av*", "bv!", "cv!", "ds", "es"), nil, Step{}},
		{"a long-dead non-voter is removed", parseMembers("av*", "bv", "cv", "ds#"), nil, Step{Remove: []string{"d"}}},
		{"one that is dead for a while is not", parseMembers("av*", "bv", "cv", "ds!"), nil, Step{}},
		{"who leaves is replaced first", parseMembers("av*", "bv", "cv>", "ds"), nil, Step{Promote: "d"}},
		{"then demoted", parseMembers("av*", "bv", "dv", "cv>"), nil, Step{Demote: "c"}},
		{"if all voters leave concurrently, the Raft leader is last", parseMembers("av*>", "bv>", "cv>"), nil, Step{Demote: "b"}},
		{"and hands over to none who leaves too", parseMembers("av*>", "cv>"), nil, Step{Demote: "c"}},
		{"a dead ephemeral voter does not block them", parseMembers("av*e>", "bve>", "cve!"), nil, Step{Demote: "c"}},
		{"but one with the only persistent disk keeps its vote", parseMembers("av*e>", "bve>", "cv#"), nil, Step{}},
		{"and stays", parseMembers("av*>"), nil, Step{}},
		{"then removed", parseMembers("av*", "bv", "dv", "cs>"), nil, Step{Remove: []string{"c"}}},
		{"a leaving voter waits for a non-voter to catch up", parseMembers("av*", "bv", "cv>", "ds~"), nil, Step{}},
		{"but not for long", parseMembers("av*", "bv", "cv<", "ds~"), nil, Step{Demote: "c"}},
		{"and for a proxy that can become one", parseMembers("av*", "bv", "cv>"), parseProxies("d"), Step{AddAsNonVoter: "d"}},
		{"a leaving voter does not wait if there is no replacement", parseMembers("av*", "bv", "cv>"), nil, Step{Demote: "c"}},
		{"nor for one that would not vote, for of two nodes only one does", parseMembers("av*", "bv>", "cv>", "ds"), nil,
			Step{Demote: "b"}},
		{"be it a proxy", parseMembers("av*", "bv>"), parseProxies("d"), Step{Demote: "b", AddAsNonVoter: "d"}},
		{"a Raft leader that leaves hands over first", parseMembers("av*>", "bv", "cv"), nil, Step{TransferLeadership: true}},
		{"the last voter never goes", parseMembers("av*>"), nil, Step{}},
		{"nor the last but one that is dead", parseMembers("av*>", "bv!"), nil, Step{}},
		{"a wiped node's old ID is replaced immediately", parseMembers("av*", "bv", "cv?%", "ds"), nil, Step{Promote: "d"}},
		{"a wiped node's old ID is removed immediately", parseMembers("av*", "bv", "dv", "cs?%"), nil, Step{Remove: []string{"c"}}},
		{"too many non-voters", parseMembers("av*", "bv", "cv", "ds", "es~", "fs"), nil, Step{Remove: []string{"e"}}},
		{"too many voters", parseMembers("av*", "bv", "cv", "dv", "ev"), nil, Step{Demote: "e"}},
		{"a node configured never to be a member is removed", parseMembers("av*", "bv", "cv", "ds-"), parseProxies("e"), Step{Remove: []string{"d"}, AddAsNonVoter: "e"}},
		{"zones: the new voter comes from the emptiest", parseMembers("av*x", "bvy", "cv!z", "dsx", "esz"), nil, Step{Promote: "e"}},
		{"zones: a crowded one is relieved", parseMembers("av*x", "bvx", "cvy", "dsz"), nil, Step{Promote: "d"}},
		{"zones: by the one too many", parseMembers("av*x", "bvx", "cvy", "dvz"), nil, Step{Demote: "b"}},
		{"zones: the proxy too", parseMembers("av*x", "bvy", "cvy"), parseProxies("dx", "ez"), Step{AddAsNonVoter: "e"}},
		{"zones: rebalancing is immediate", parseMembers("av*x", "bvx", "cvy", "dsz1"), nil, Step{Promote: "d"}},
		{"disks: a non-voter with a disk replaces a voter without one", parseMembers("av*", "bv", "cve", "ds"), nil, Step{Promote: "d"}},
		{"disks: which is demoted then", parseMembers("av*", "bve", "cv", "dv"), nil, Step{Demote: "b"}},
		{"disks: not while a voter is silent", parseMembers("av*", "bv?", "cve", "ds"), nil, Step{}},
		{"disks: not by one that has just come back", parseMembers("av*", "bv", "cve", "ds1"), nil, Step{}},
		{"disks: which still replaces a dead voter first", parseMembers("av*", "bv", "cv!", "dse", "es1"), nil, Step{Promote: "e"}},
		{"disks: one without replaces a dead voter if there is no other", parseMembers("av*", "bv", "cv!", "dse"), nil, Step{Promote: "d"}},
		{"disks: they count more than zones", parseMembers("av*x", "bvx", "cvye", "dsx"), nil, Step{Promote: "d"}},
		{"disks: no better zone makes up for one", parseMembers("av*x", "bvx", "cvx", "dsye"), nil, Step{}},
		{"disks: zones count among equals", parseMembers("av*xe", "bvxe", "cvxe", "dsye"), nil, Step{Promote: "d"}},
		{"disks: a Raft leader without one is replaced too", parseMembers("av*e", "bv", "cv", "ds"), nil, Step{Promote: "d"}},
		{"disks: and hands over", parseMembers("av*e", "bv", "cv", "dv"), nil, Step{TransferLeadership: true}},
		{"disks: the other voter without one goes before it", parseMembers("av*e", "bv", "cve", "dv"), nil, Step{Demote: "c"}},
		{"disks: the surplus non-voter without a disk is removed", parseMembers("av*", "bv", "cv", "dse", "es", "fs"), nil, Step{Remove: []string{"d"}}},
		{"disks: a proxy with a disk replaces a non-voter without one", parseMembers("av*", "bv", "cv", "dse", "es"), parseProxies("fe", "g"),
			Step{AddAsNonVoter: "g"}},
		{"disks: and is not too many where it can vote", parseMembers("av*", "bv", "cve", "ds", "es", "fs1"), parseProxies("g"),
			Step{Promote: "d"}},
		{"one that is alive but not reached is soon a proxy again", parseMembers("av*", "bv", "cv", "dsu"), nil,
			Step{Remove: []string{"d"}}},
	} {
		w := testConfig
		if c.what == "two long dead of five are better gone" || c.what == "and the second too" {
			w.Voters = 5
		}
		if got := Decide(w, c.members, c.agents); fmt.Sprint(got) != fmt.Sprint(c.want) {
			t.Errorf("%s: %+v, want %+v", c.what, got, c.want)
		}
	}
}

// For any cluster with a healthy quorum, every step preserves that quorum. The leader is never demoted or removed,
// and a voter is never removed without being demoted first.
func TestDecide_AnyCluster_PreservesQuorum(t *testing.T) {
	testenv.ConfigureRapid(t, 100)
	rapid.Check(t, func(t *rapid.T) {
		members := drawMembers(t)
		if !hasHealthyQuorum(members) {
			if s := Decide(drawConfig(t), members, nil); s.Demote != "" {
				t.Fatalf("demotes %s without a majority: %+v", s.Demote, members)
			}
			return
		}
		s := Decide(drawConfig(t), members, drawProxies(t))
		for _, m := range members {
			if m.Leader && (m.ID == s.Demote || slices.Contains(s.Remove, m.ID)) {
				t.Fatalf("the change demotes or removes the Raft leader: %+v", s)
			}
			if m.Voter && slices.Contains(s.Remove, m.ID) {
				t.Fatalf("the change removes a voter without demoting it first: %+v", s)
			}
		}
		// The promotion and the demotion may be applied in either order.
		for _, steps := range [][]Step{{{Promote: s.Promote}, {Demote: s.Demote}},
			{{Demote: s.Demote}, {Promote: s.Promote}}} {
			now := slices.Clone(members)
			for _, step := range steps {
				if now = applyStep(now, step); !hasHealthyQuorum(now) {
					t.Fatalf("%+v leaves no majority: %+v of %+v", step, now, members)
				}
			}
		}
	})
}

// Without outside changes, a cluster converges within a few steps to a state in which as many members vote as
// possible and no voter is waiting to leave. Once all healthy members are StableEnoughToSwap it converges again, and
// then no swap would improve its voters.
func TestDecide_AnyCluster_Converges(t *testing.T) {
	testenv.ConfigureRapid(t, 100)
	rapid.Check(t, func(t *rapid.T) {
		w := drawConfig(t)
		members := slices.DeleteFunc(drawMembers(t), func(m Member) bool { return m.Leader && (m.Leaving || m.ProxyOnly) })
		if !hasHealthyQuorum(members) || !slices.ContainsFunc(members, func(m Member) bool { return m.Leader }) {
			return
		}
		members, proxies := converge(t, w, members, drawProxies(t))
		checkConverged(t, w, members, proxies)
		for i := range members {
			members[i].StableEnoughToPromote, members[i].StableEnoughToSwap = members[i].Healthy, members[i].Healthy
		}
		members, proxies = converge(t, w, members, proxies)
		checkConverged(t, w, members, proxies)
		checkOptimal(t, w, members, proxies)
	})
}

// converge applies steps until Decide returns the zero Step.
func converge(t *rapid.T, w Config, members []Member, proxies []Proxy) ([]Member, []Proxy) {
	for range 100 {
		s := Decide(w, members, proxies)
		if fmt.Sprint(s) == fmt.Sprint(Step{}) {
			return members, proxies
		}
		members = applyStep(members, s)
		if s.AddAsNonVoter != "" {
			i := slices.IndexFunc(proxies, func(a Proxy) bool { return a.ID == s.AddAsNonVoter })
			members = append(members, Member{ID: s.AddAsNonVoter, Zone: proxies[i].Zone, Ephemeral: proxies[i].Ephemeral, Healthy: true,
				StableEnoughToPromote: true, StableEnoughToSwap: true})
			proxies = slices.Delete(proxies, i, i+1)
		}
		for _, id := range s.Remove {
			i := slices.IndexFunc(members, func(m Member) bool { return m.ID == id })
			if isEligibleToVote(members[i]) {
				proxies = append(proxies, Proxy{ID: id, Zone: members[i].Zone, Ephemeral: members[i].Ephemeral})
			}
			members = slices.Delete(members, i, i+1)
		}
	}
	t.Fatalf("the membership does not converge: %+v for %+v, proxies %+v",
		Decide(w, members, proxies), members, proxies)
	return nil, nil
}

// checkOptimal checks that a converged cluster with all its voters uses no ephemeral member where a persistent one is
// available.
func checkOptimal(t *rapid.T, w Config, members []Member, proxies []Proxy) {
	g := clusterState{cfg: w, members: members}
	if g.countMembers(isEligibleVoter) != w.Voters || g.countVoters() != w.Voters {
		return
	}
	for _, m := range members {
		if !isEligibleToVote(m) || !m.Ephemeral {
			continue
		}
		if m.Voter && g.countMembers(func(m Member) bool { return isPromotable(m) && !m.Ephemeral }) > 0 {
			t.Fatalf("%s votes in place of one with a permanent disk: %+v", m.ID, members)
		}
		if g.countMembers(g.isStaying) <= w.Voters+w.NonVoters && slices.ContainsFunc(proxies, func(a Proxy) bool { return !a.Ephemeral }) {
			t.Fatalf("%s is a member in place of one with a permanent disk: %+v, proxies %+v", m.ID, members, proxies)
		}
	}
}

func checkConverged(t *rapid.T, w Config, members []Member, proxies []Proxy) {
	g := clusterState{cfg: w, members: members}
	have, can := g.countMembers(isEligibleVoter), g.countMembers(isEligibleVoter)+g.countMembers(isPromotable)
	if g.countMembers(func(m Member) bool { return m.Voter && !isEligibleVoter(m) }) == 0 && have < roundDownToOdd(min(w.Voters, can)) {
		t.Fatalf("%d vote, %d could of %d wanted: %+v", have, can, w.Voters, members)
	}
	if g.countMembers(func(m Member) bool { return !m.Healthy && m.SinceContact <= w.DeadVoterTimeout }) > 0 {
		return // the cluster waits for a briefly unreachable member
	}
	waits := func(m Member) bool { return m.Voter && m.Leaving && m.Healthy }
	pending := func(m Member) bool {
		return m.Healthy && !m.StableEnoughToPromote || !m.Healthy && m.SinceContact <= g.removeTimeout(m)
	}
	if g.countMembers(waits) > 0 && g.countMembers(pending) == 0 {
		t.Fatalf("a leaving voter is waiting although no replacement is pending: %+v", members)
	}
	if have > w.Voters {
		t.Fatalf("%d vote, %d are wanted: %+v", have, w.Voters, members)
	}
	if nonVoters := g.countMembers(func(m Member) bool { return !m.Voter && isEligibleToVote(m) }); nonVoters < w.NonVoters && len(proxies) > 0 &&
		have >= w.Voters {
		t.Fatalf("%d of %d non-voters, and %d proxies: %+v", nonVoters, w.NonVoters, len(proxies), members)
	}
}

func applyStep(members []Member, s Step) []Member {
	members = slices.Clone(members)
	if to := slices.IndexFunc(members, func(m Member) bool { return isEligibleVoter(m) && !m.Leader }); s.TransferLeadership && to >= 0 {
		for i := range members {
			members[i].Leader = i == to
		}
	}
	for i := range members {
		switch members[i].ID {
		case s.Promote:
			members[i].Voter = true
		case s.Demote:
			members[i].Voter = false
		}
	}
	return members
}

func hasHealthyQuorum(members []Member) bool {
	voters, healthy := 0, 0
	for _, m := range members {
		if m.Voter {
			voters++
			if m.Healthy {
				healthy++
			}
		}
	}
	return 2*healthy > voters
}

func drawConfig(t *rapid.T) Config {
	w := testConfig
	w.Voters = rapid.SampledFrom([]int{1, 3, 5, 7}).Draw(t, "voters")
	w.NonVoters = rapid.IntRange(0, 3).Draw(t, "non-voters")
	return w
}

func drawMembers(t *rapid.T) (members []Member) {
	zone := rapid.SampledFrom([]string{"", "x", "y", "z"})
	leads := false
	for i := range rapid.IntRange(1, 9).Draw(t, "members") {
		m := Member{ID: string(rune('a' + i)), Voter: i == 0 || rapid.Bool().Draw(t, "voter"), Zone: zone.Draw(t, "zone")}
		m.SinceContact = rapid.SampledFrom([]time.Duration{0, 0, 0, 2 * time.Second, 10 * time.Second, 2 * time.Minute,
			time.Hour}).Draw(t, "silent")
		if m.SinceContact == 0 {
			m.SinceCatchUpProgress = rapid.SampledFrom([]time.Duration{0, 0, 0, 10 * time.Second, time.Hour}).Draw(t, "stuck")
		}
		m.Healthy = m.SinceContact == 0 && m.SinceCatchUpProgress == 0
		m.StableEnoughToPromote = m.Healthy && rapid.IntRange(0, 3).Draw(t, "stable") > 0
		m.StableEnoughToSwap = m.StableEnoughToPromote && rapid.Bool().Draw(t, "lasting")
		m.ConnectedToLeader = !m.Healthy && rapid.IntRange(0, 3).Draw(t, "connected") == 0
		m.Leaving, m.RejoinedWithNewID = rapid.IntRange(0, 7).Draw(t, "leaving") == 0, !m.Healthy &&
			rapid.IntRange(0, 7).Draw(t, "replaced") == 0
		m.ProxyOnly, m.Ephemeral = rapid.IntRange(0, 15).Draw(t, "proxy") == 0, rapid.Bool().Draw(t, "ephemeral")
		if m.Voter && m.Healthy && !leads {
			m.Leader, leads = true, true
		}
		members = append(members, m)
	}
	return members
}

func drawProxies(t *rapid.T) (proxies []Proxy) {
	for i := range rapid.IntRange(0, 4).Draw(t, "proxies") {
		proxies = append(proxies, Proxy{ID: string(rune('p' + i)), Zone: rapid.SampledFrom([]string{"", "x", "y"}).Draw(t, "zone"),
			Ephemeral: rapid.Bool().Draw(t, "ephemeral")})
	}
	return proxies
}
