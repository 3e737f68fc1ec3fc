package autopilot

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

var want = Want{Voters: 3, Spares: 2, DeadAfter: 5 * time.Second, StuckAfter: 15 * time.Second, RemoveAfter: 15 * time.Minute,
	EphemeralAfter: time.Minute}

// a word describes a member: its ID, then v for voter, s for spare, and what is special.
func member(word string) Member {
	m := Member{ID: word[:1], Voter: word[1] == 'v', Healthy: true, Stable: true, Lasting: true}
	for _, c := range word[2:] {
		switch c {
		case '*':
			m.Leader = true
		case '?': // silent for a moment
			m.Healthy, m.Stable, m.Lasting, m.Silent = false, false, false, 2*time.Second
		case '!': // dead
			m.Healthy, m.Stable, m.Lasting, m.Silent = false, false, false, 10*time.Second
		case '#': // long dead
			m.Healthy, m.Stable, m.Lasting, m.Silent = false, false, false, time.Hour
		case '|': // it answers, and its log has been behind for a moment
			m.Healthy, m.Stable, m.Lasting, m.Stuck = false, false, false, 10*time.Second
		case '^': // it answers, and its log has come no nearer for long
			m.Healthy, m.Stable, m.Lasting, m.Stuck = false, false, false, 20*time.Second
		case '~': // not caught up
			m.Stable, m.Lasting = false, false
		case '1': // healthy for a second
			m.Lasting = false
		case 'e':
			m.Ephemeral = true
		case '>':
			m.Leaving = true
		case '<':
			m.Leaving, m.LeavesNow = true, true
		case '%':
			m.Wiped = true
		case '-':
			m.Agent = true
		case 'u': // alive, but the Raft leader has not reached it for two minutes
			m.Healthy, m.Stable, m.Lasting, m.Silent, m.Connected = false, false, false, 2*time.Minute, true
		case 'x', 'y', 'z':
			m.Zone = string(c)
		}
	}
	return m
}

func groupOf(words ...string) (all []Member) {
	for _, w := range words {
		all = append(all, member(w))
	}
	return all
}

func agents(words ...string) (all []Agent) {
	for _, w := range words {
		zone, ephemeral := strings.CutSuffix(w[1:], "e")
		all = append(all, Agent{ID: w[:1], Zone: zone, Ephemeral: ephemeral})
	}
	return all
}

func TestTheRule(t *testing.T) {
	for _, c := range []struct {
		what    string
		members []Member
		agents  []Agent
		want    Step
	}{
		{"all is well", groupOf("av*", "bv", "cv", "ds", "es"), agents("f"), Step{}},
		{"one alone takes the next in", groupOf("av*"), agents("b"), Step{Add: "b"}},
		{"two do not vote where one survives as much", groupOf("av*", "bs"), nil, Step{}},
		{"three do", groupOf("av*", "bs", "cs"), nil, Step{Promote: "b"}},
		{"and the second of them at once", groupOf("av*", "bv", "cs"), nil, Step{Promote: "c"}},
		{"not before it has caught up", groupOf("av*", "bs~", "cs~"), nil, Step{}},
		{"a voter that is silent for a moment is waited for", groupOf("av*", "bv", "cv?", "ds", "es"), agents("f"), Step{}},
		{"a dead one is replaced", groupOf("av*", "bv", "cv!", "ds", "es"), nil, Step{Promote: "d"}},
		{"and demoted when its successor votes", groupOf("av*", "bv", "cv!", "dv", "es"), nil, Step{Demote: "c"}},
		{"and its place as a spare is filled", groupOf("av*", "bv", "dv", "cs!", "es"), agents("f"), Step{Add: "f"}},
		{"a voter whose log is behind for a moment is waited for", groupOf("av*", "bv", "cv|", "ds", "es"), nil, Step{}},
		{"one whose log comes no nearer is replaced", groupOf("av*", "bv", "cv^", "ds", "es"), nil, Step{Promote: "d"}},
		{"and demoted when its successor votes", groupOf("av*", "bv", "cv^", "dv", "es"), nil, Step{Demote: "c"}},
		{"and does not vote again before it has caught up", groupOf("av*", "bv!", "dv", "cs^", "es^"), nil, Step{}},
		{"and no agent takes its place as a spare, for it could be stuck too", groupOf("av*", "bv", "dv", "cs^", "es^"),
			agents("f"), Step{}},
		{"one that is stuck stays if no spare has caught up", groupOf("av*", "bv", "cv^", "ds^", "es~"), nil, Step{}},
		{"or if there is none", groupOf("av*", "bv", "cv^"), nil, Step{}},
		{"a majority that is stuck is not replaced", groupOf("av*", "bv^", "cv^", "ds", "es"), nil, Step{}},
		{"a dead one without a spare stays", groupOf("av*", "bv", "cv!"), nil, Step{}},
		{"however long, for two survive no more than three less one", groupOf("av*", "bv", "cv#"), nil, Step{}},
		{"but not if another leaves, which it then can", groupOf("av*", "bv>", "cv#"), nil, Step{Demote: "c"}},
		{"the Raft leader too", groupOf("av*>", "bv", "cv#"), nil, Step{Demote: "c"}},
		{"two long dead of five are better gone", groupOf("av*", "bv", "cv", "dv#", "ev#"), nil, Step{Demote: "d"}},
		{"and the second too", groupOf("av*", "bv", "cv", "ev#"), nil, Step{Demote: "e"}},
		{"nothing is done without a majority", groupOf("av*", "bv!", "cv!", "ds", "es"), nil, Step{}},
		{"a spare that is long dead is removed", groupOf("av*", "bv", "cv", "ds#"), nil, Step{Remove: []string{"d"}}},
		{"one that is dead for a while is not", groupOf("av*", "bv", "cv", "ds!"), nil, Step{}},
		{"who leaves is replaced first", groupOf("av*", "bv", "cv>", "ds"), nil, Step{Promote: "d"}},
		{"then demoted", groupOf("av*", "bv", "dv", "cv>"), nil, Step{Demote: "c"}},
		{"of all who leave at once the Raft leader is the last", groupOf("av*>", "bv>", "cv>"), nil, Step{Demote: "b"}},
		{"and hands over to none who leaves too", groupOf("av*>", "cv>"), nil, Step{Demote: "c"}},
		{"and stays", groupOf("av*>"), nil, Step{}},
		{"then removed", groupOf("av*", "bv", "dv", "cs>"), nil, Step{Remove: []string{"c"}}},
		{"who leaves waits for a spare that catches up", groupOf("av*", "bv", "cv>", "ds~"), nil, Step{}},
		{"but not for long", groupOf("av*", "bv", "cv<", "ds~"), nil, Step{Demote: "c"}},
		{"and for an agent that can become one", groupOf("av*", "bv", "cv>"), agents("d"), Step{Add: "d"}},
		{"but not for nobody", groupOf("av*", "bv", "cv>"), nil, Step{Demote: "c"}},
		{"nor for one that would not vote, for of two nodes only one does", groupOf("av*", "bv>", "cv>", "ds"), nil,
			Step{Demote: "b"}},
		{"be it an agent", groupOf("av*", "bv>"), agents("d"), Step{Demote: "b", Add: "d"}},
		{"a Raft leader that leaves hands over first", groupOf("av*>", "bv", "cv"), nil, Step{Transfer: true}},
		{"the last voter never goes", groupOf("av*>"), nil, Step{}},
		{"nor the last but one that is dead", groupOf("av*>", "bv!"), nil, Step{}},
		{"a wiped node's old self is replaced at once", groupOf("av*", "bv", "cv?%", "ds"), nil, Step{Promote: "d"}},
		{"and removed at once", groupOf("av*", "bv", "dv", "cs?%"), nil, Step{Remove: []string{"c"}}},
		{"too many spares", groupOf("av*", "bv", "cv", "ds", "es~", "fs"), nil, Step{Remove: []string{"e"}}},
		{"too many voters", groupOf("av*", "bv", "cv", "dv", "ev"), nil, Step{Demote: "e"}},
		{"one told never to be a member", groupOf("av*", "bv", "cv", "ds-"), agents("e"), Step{Remove: []string{"d"}, Add: "e"}},
		{"zones: the new voter comes from the emptiest", groupOf("av*x", "bvy", "cv!z", "dsx", "esz"), nil, Step{Promote: "e"}},
		{"zones: a crowded one is relieved", groupOf("av*x", "bvx", "cvy", "dsz"), nil, Step{Promote: "d"}},
		{"zones: by the one too many", groupOf("av*x", "bvx", "cvy", "dvz"), nil, Step{Demote: "b"}},
		{"zones: the agent too", groupOf("av*x", "bvy", "cvy"), agents("dx", "ez"), Step{Add: "e"}},
		{"zones: at once", groupOf("av*x", "bvx", "cvy", "dsz1"), nil, Step{Promote: "d"}},
		{"disks: a spare with one votes in place of a voter without", groupOf("av*", "bv", "cve", "ds"), nil, Step{Promote: "d"}},
		{"disks: which is demoted then", groupOf("av*", "bve", "cv", "dv"), nil, Step{Demote: "b"}},
		{"disks: not while a voter is silent", groupOf("av*", "bv?", "cve", "ds"), nil, Step{}},
		{"disks: not by one that has just come back", groupOf("av*", "bv", "cve", "ds1"), nil, Step{}},
		{"disks: which still replaces a dead voter first", groupOf("av*", "bv", "cv!", "dse", "es1"), nil, Step{Promote: "e"}},
		{"disks: one without replaces a dead voter if there is no other", groupOf("av*", "bv", "cv!", "dse"), nil, Step{Promote: "d"}},
		{"disks: they count more than zones", groupOf("av*x", "bvx", "cvye", "dsx"), nil, Step{Promote: "d"}},
		{"disks: no better zone makes up for one", groupOf("av*x", "bvx", "cvx", "dsye"), nil, Step{}},
		{"disks: zones count among equals", groupOf("av*xe", "bvxe", "cvxe", "dsye"), nil, Step{Promote: "d"}},
		{"disks: a Raft leader without one is replaced too", groupOf("av*e", "bv", "cv", "ds"), nil, Step{Promote: "d"}},
		{"disks: and hands over", groupOf("av*e", "bv", "cv", "dv"), nil, Step{Transfer: true}},
		{"disks: the other voter without one goes before it", groupOf("av*e", "bv", "cve", "dv"), nil, Step{Demote: "c"}},
		{"disks: the spare without one is too many", groupOf("av*", "bv", "cv", "dse", "es", "fs"), nil, Step{Remove: []string{"d"}}},
		{"disks: an agent with one becomes a spare in its place", groupOf("av*", "bv", "cv", "dse", "es"), agents("fe", "g"),
			Step{Add: "g"}},
		{"disks: and is not too many where it can vote", groupOf("av*", "bv", "cve", "ds", "es", "fs1"), agents("g"),
			Step{Promote: "d"}},
		{"one that is alive but not reached is soon an agent again", groupOf("av*", "bv", "cv", "dsu"), nil,
			Step{Remove: []string{"d"}}},
	} {
		w := want
		if c.what == "two long dead of five are better gone" || c.what == "and the second too" {
			w.Voters = 5
		}
		if got := Decide(w, c.members, c.agents); fmt.Sprint(got) != fmt.Sprint(c.want) {
			t.Errorf("%s: %+v, want %+v", c.what, got, c.want)
		}
	}
}

// TestEveryStepLeavesAMajority: whatever the group is like, if its voters have a healthy majority
// before a step then they have one after it; the Raft leader is never demoted or removed, no voter
// is removed, and there is always a voter.
func TestEveryStepLeavesAMajority(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := drawGroup(t)
		if !majority(all) {
			if s := Decide(drawWant(t), all, nil); s.Demote != "" {
				t.Fatalf("demotes %s without a majority: %+v", s.Demote, all)
			}
			return
		}
		s := Decide(drawWant(t), all, drawAgents(t))
		for _, m := range all {
			if m.Leader && (m.ID == s.Demote || slices.Contains(s.Remove, m.ID)) {
				t.Fatalf("the Raft leader is put out: %+v", s)
			}
			if m.Voter && slices.Contains(s.Remove, m.ID) {
				t.Fatalf("a voter is removed: %+v", s)
			}
		}
		// One after the other, in either order, for the two may be applied so.
		for _, steps := range [][]Step{{{Promote: s.Promote}, {Demote: s.Demote}},
			{{Demote: s.Demote}, {Promote: s.Promote}}} {
			now := slices.Clone(all)
			for _, one := range steps {
				if now = apply(now, one); !majority(now) {
					t.Fatalf("%+v leaves no majority: %+v of %+v", one, now, all)
				}
			}
		}
	})
}

// TestTheGroupComesToRest: with no further change a group reaches, in few steps, a state in which
// nothing is done; then as many vote as can, and no voter waits to leave. When all that are healthy have
// been so for long, it rests again, and no exchange would make its voters better.
func TestTheGroupComesToRest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := drawWant(t)
		all := slices.DeleteFunc(drawGroup(t), func(m Member) bool { return m.Leader && (m.Leaving || m.Agent) })
		if !majority(all) || !slices.ContainsFunc(all, func(m Member) bool { return m.Leader }) {
			return
		}
		all, free := rest(t, w, all, drawAgents(t))
		checkRest(t, w, all, free)
		for i := range all {
			all[i].Stable, all[i].Lasting = all[i].Healthy, all[i].Healthy
		}
		all, free = rest(t, w, all, free)
		checkRest(t, w, all, free)
		checkBest(t, w, all, free)
	})
}

// rest takes all steps until there is none.
func rest(t *rapid.T, w Want, all []Member, free []Agent) ([]Member, []Agent) {
	for range 100 {
		s := Decide(w, all, free)
		if fmt.Sprint(s) == fmt.Sprint(Step{}) {
			return all, free
		}
		all = apply(all, s)
		if s.Add != "" {
			i := slices.IndexFunc(free, func(a Agent) bool { return a.ID == s.Add })
			all = append(all, Member{ID: s.Add, Zone: free[i].Zone, Ephemeral: free[i].Ephemeral, Healthy: true,
				Stable: true, Lasting: true})
			free = slices.Delete(free, i, i+1)
		}
		for _, id := range s.Remove {
			i := slices.IndexFunc(all, func(m Member) bool { return m.ID == id })
			if able(all[i]) {
				free = append(free, Agent{ID: id, Zone: all[i].Zone, Ephemeral: all[i].Ephemeral})
			}
			all = slices.Delete(all, i, i+1)
		}
	}
	t.Fatalf("does not come to rest: %+v for %+v, agents %+v", Decide(w, all, free), all, free)
	return nil, nil
}

// checkBest checks the voters of a group at rest, if it is whole.
func checkBest(t *rapid.T, w Want, all []Member, free []Agent) {
	g := group{want: w, all: all}
	if g.count(good) != w.Voters || g.voters() != w.Voters {
		return
	}
	for _, m := range all {
		if !able(m) || !m.Ephemeral {
			continue
		}
		if m.Voter && g.count(func(m Member) bool { return candidate(m) && !m.Ephemeral }) > 0 {
			t.Fatalf("%s votes in place of one with a permanent disk: %+v", m.ID, all)
		}
		if g.count(g.stays) <= w.Voters+w.Spares && slices.ContainsFunc(free, func(a Agent) bool { return !a.Ephemeral }) {
			t.Fatalf("%s is a member in place of one with a permanent disk: %+v, agents %+v", m.ID, all, free)
		}
	}
}

func checkRest(t *rapid.T, w Want, all []Member, free []Agent) {
	g := group{want: w, all: all}
	have, can := g.count(good), g.count(good)+g.count(candidate)
	if g.count(func(m Member) bool { return m.Voter && !good(m) }) == 0 && have < oddAtMost(min(w.Voters, can)) {
		t.Fatalf("%d vote, %d could of %d wanted: %+v", have, can, w.Voters, all)
	}
	if g.count(func(m Member) bool { return !m.Healthy && m.Silent <= w.DeadAfter }) > 0 {
		return // whoever is silent for a moment is waited for
	}
	waits := func(m Member) bool { return m.Voter && m.Leaving && m.Healthy }
	pending := func(m Member) bool { return m.Healthy && !m.Stable || !m.Healthy && m.Silent <= g.removeAfter(m) }
	if g.count(waits) > 0 && g.count(pending) == 0 {
		t.Fatalf("a voter that leaves waits for nothing: %+v", all)
	}
	if have > w.Voters {
		t.Fatalf("%d vote, %d are wanted: %+v", have, w.Voters, all)
	}
	if spares := g.count(func(m Member) bool { return !m.Voter && able(m) }); spares < w.Spares && len(free) > 0 &&
		have >= w.Voters {
		t.Fatalf("%d spares of %d, and %d agents: %+v", spares, w.Spares, len(free), all)
	}
}

func apply(all []Member, s Step) []Member {
	all = slices.Clone(all)
	if to := slices.IndexFunc(all, func(m Member) bool { return good(m) && !m.Leader }); s.Transfer && to >= 0 {
		for i := range all {
			all[i].Leader = i == to
		}
	}
	for i := range all {
		switch all[i].ID {
		case s.Promote:
			all[i].Voter = true
		case s.Demote:
			all[i].Voter = false
		}
	}
	return all
}

func majority(all []Member) bool {
	voters, healthy := 0, 0
	for _, m := range all {
		if m.Voter {
			voters++
			if m.Healthy {
				healthy++
			}
		}
	}
	return 2*healthy > voters
}

func drawWant(t *rapid.T) Want {
	w := want
	w.Voters = rapid.SampledFrom([]int{1, 3, 5, 7}).Draw(t, "voters")
	w.Spares = rapid.IntRange(0, 3).Draw(t, "spares")
	return w
}

func drawGroup(t *rapid.T) (all []Member) {
	zone := rapid.SampledFrom([]string{"", "x", "y", "z"})
	leads := false
	for i := range rapid.IntRange(1, 9).Draw(t, "members") {
		m := Member{ID: string(rune('a' + i)), Voter: i == 0 || rapid.Bool().Draw(t, "voter"), Zone: zone.Draw(t, "zone")}
		m.Silent = rapid.SampledFrom([]time.Duration{0, 0, 0, 2 * time.Second, 10 * time.Second, 2 * time.Minute,
			time.Hour}).Draw(t, "silent")
		if m.Silent == 0 {
			m.Stuck = rapid.SampledFrom([]time.Duration{0, 0, 0, 10 * time.Second, time.Hour}).Draw(t, "stuck")
		}
		m.Healthy = m.Silent == 0 && m.Stuck == 0
		m.Stable = m.Healthy && rapid.IntRange(0, 3).Draw(t, "stable") > 0
		m.Lasting = m.Stable && rapid.Bool().Draw(t, "lasting")
		m.Connected = !m.Healthy && rapid.IntRange(0, 3).Draw(t, "connected") == 0
		m.Leaving, m.Wiped = rapid.IntRange(0, 7).Draw(t, "leaving") == 0, !m.Healthy &&
			rapid.IntRange(0, 7).Draw(t, "replaced") == 0
		m.Agent, m.Ephemeral = rapid.IntRange(0, 15).Draw(t, "agent") == 0, rapid.Bool().Draw(t, "ephemeral")
		if m.Voter && m.Healthy && !leads {
			m.Leader, leads = true, true
		}
		all = append(all, m)
	}
	return all
}

func drawAgents(t *rapid.T) (all []Agent) {
	for i := range rapid.IntRange(0, 4).Draw(t, "agents") {
		all = append(all, Agent{ID: string(rune('p' + i)), Zone: rapid.SampledFrom([]string{"", "x", "y"}).Draw(t, "zone"),
			Ephemeral: rapid.Bool().Draw(t, "ephemeral")})
	}
	return all
}
