package autopilot

import (
	"cmp"
	"slices"
	"time"
)

// Member is one server of Raft's configuration, as the Raft leader sees it.
type Member struct {
	ID      string
	Voter   bool
	Leader  bool
	Healthy bool          // heard of lately, and not far behind
	Stable  bool          // healthy for a while: it has caught up
	Lasting bool          // healthy for long: it may take the place of a healthy member
	Silent  time.Duration // since it was last heard of
	Stuck   time.Duration // since its log last came nearer to the leader's, if it is heard of and behind
	Zone    string        // empty: not known, which is a zone of its own

	Agent     bool // configured to stay an agent
	Ephemeral bool // its disk does not outlive it
	Connected bool // it reaches the Raft leader; if it is silent too, the leader does not reach it
	Leaving   bool // it asked to leave, or an administrator removes it
	LeavesNow bool // it has been leaving for so long that it waits for no successor
	Wiped     bool // another node with its name is alive: its disk was wiped, and this is the old identity
}

// Agent is a sidecar that is no member, and could become one. Among equals, the first of a list comes first.
type Agent struct {
	ID        string
	Zone      string
	Ephemeral bool
}

// Want is the wanted state of the group.
type Want struct {
	Voters int // odd
	Spares int

	DeadAfter      time.Duration // silent for so long, a voter is replaced
	StuckAfter     time.Duration // stuck for so long, too
	RemoveAfter    time.Duration // silent for so long, a spare is removed
	EphemeralAfter time.Duration // likewise, if its disk does not outlive it
}

// Step is what to change next. At most one voter comes or goes at a time.
type Step struct {
	Promote string   // spare, to voter
	Demote  string   // voter, to spare
	Remove  []string // spares
	Add     string   // agent, to spare
	// Transfer asks the Raft leader to let another voter lead: it is to be demoted.
	Transfer bool
}

// Decide returns the next step; the zero Step if all is well.
func Decide(w Want, all []Member, agents []Agent) Step {
	g := group{want: w, all: slices.SortedFunc(slices.Values(all),
		func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })}
	var s Step
	if !isMajority(g.alive(), g.voters()) {
		// The new majority commits a change of the configuration, not the old one, because
		// hashicorp/raft uses the configuration as soon as it is appended. A group that has lost its
		// majority must not get a new one in this way.
		return s
	}
	if s.Promote = g.promotion(); s.Promote == "" { // a voter is demoted only after its successor has been promoted
		s.Demote, s.Transfer = g.demotion(agents)
	}
	s.Remove = g.removals()
	s.Add = g.addition(agents)
	return s
}

// group answers questions about the members.
type group struct {
	want Want
	all  []Member
}

// able reports whether a member may vote, now or later.
func able(m Member) bool { return m.Healthy && !m.Leaving && !m.Agent && !m.Wiped }

func candidate(m Member) bool { return !m.Voter && m.Stable && able(m) }

// good reports whether a member is a voter and should stay one.
func good(m Member) bool { return m.Voter && able(m) }

// gone reports whether the group should no longer wait for a member. A spare that is stuck stays one: in its
// place, another one behind the same link could be stuck too.
func (g group) gone(m Member) bool {
	return m.Agent || m.Silent > g.want.DeadAfter || m.Voter && m.Stuck > g.want.StuckAfter || m.Wiped && !m.Healthy
}

// stays reports whether a member is needed further: it is able to vote, or silent for a short time.
func (g group) stays(m Member) bool { return !m.Leaving && !g.gone(m) }

// kept reports whether a member is a voter that stays.
func (g group) kept(m Member) bool { return m.Voter && g.stays(m) }

func (g group) count(f func(Member) bool) (n int) {
	for _, m := range g.all {
		if f(m) {
			n++
		}
	}
	return n
}

func (g group) voters() int { return g.count(func(m Member) bool { return m.Voter }) }

func (g group) alive() int { return g.count(func(m Member) bool { return m.Voter && m.Healthy }) }

func isMajority(alive, voters int) bool { return 2*alive > voters }

// promotion returns the spare to promote, if a voter is missing or the spare is a better one.
func (g group) promotion() string {
	have, more := g.count(g.kept), g.count(candidate)
	if have < oddAtMost(min(g.want.Voters, have+more)) {
		return g.best(candidate).ID
	}
	// An exchange for the sake of a disk waits, so that a rolling update causes only the last one.
	allOnDisks := g.count(func(m Member) bool { return good(m) && m.Ephemeral }) == 0
	ready := func(m Member) bool { return candidate(m) && (m.Lasting || allOnDisks) }
	if best := g.best(ready); g.count(good) == g.want.Voters && g.voters() == g.want.Voters && g.improves(best) {
		return best.ID
	}
	return ""
}

func oddAtMost(n int) int {
	if n%2 == 0 {
		n--
	}
	return max(n, 1)
}

// demotion returns the voter to demote: one that leaves, one that is dead and replaced, or one too
// many.
func (g group) demotion(agents []Agent) (id string, transfer bool) {
	replaced := g.count(good) >= oddAtMost(g.want.Voters)
	for _, m := range g.all {
		switch {
		case !m.Voter, !g.mayGo(m):
		case m.Leaving && m.Healthy && g.successorComes(agents) && !m.LeavesNow: // its successor is promoted first
		case m.Leaving, !able(m) && g.gone(m) && (replaced || g.better(m)):
			if !m.Leader {
				return m.ID, false
			}
			transfer = g.count(good) > 0 // otherwise no other node can lead
		}
	}
	if transfer {
		return "", true
	}
	if g.count(good) > g.want.Voters {
		return g.surplus()
	}
	return "", false
}

// mayGo reports whether the group can continue without a voter. The last voter stays. If all voters
// leave at once, all but the last may go.
func (g group) mayGo(m Member) bool {
	rest := g.count(func(o Member) bool {
		return o.ID != m.ID && (good(o) || m.Leaving && o.Voter && o.Healthy)
	})
	alive := g.alive()
	if m.Healthy {
		alive--
	}
	return rest > 0 && isMajority(alive, g.voters()-1)
}

// successorComes reports whether a spare, or an agent that can become one, will be promoted in place
// of a leaving voter.
func (g group) successorComes(agents []Agent) bool {
	have, more := g.count(g.kept), g.count(func(m Member) bool { return !m.Voter && g.stays(m) })+len(agents)
	return more > 0 && have < oddAtMost(min(g.want.Voters, have+more))
}

// better reports whether the group is better off without all voters that have been dead for long: it
// survives more failures then, or a healthy voter can leave. If one leaves, a dead voter without a
// permanent disk is not waited for.
func (g group) better(m Member) bool {
	leaves := g.count(func(v Member) bool { return v.Voter && v.Healthy && v.Leaving }) > 0
	long := func(v Member) bool {
		return v.Voter && !v.Healthy && (v.Silent > g.removeAfter(v) || leaves && v.Ephemeral && g.gone(v))
	}
	if !long(m) {
		return false
	}
	without := g.voters() - g.count(long)
	return (leaves || without/2 < g.voters()/2) && isMajority(g.alive(), without)
}

// surplus returns the good voter that is preferred least, but not the Raft leader. If only the leader
// has no permanent disk, another voter is to lead first.
func (g group) surplus() (id string, transfer bool) {
	var worst Member
	for _, m := range g.all {
		if good(m) && !m.Leader && g.mayGo(m) && (worst.ID == "" || g.compare(m, worst) >= 0) {
			worst = m
		}
	}
	if worst.ID != "" && !worst.Ephemeral && g.count(func(m Member) bool { return m.Leader && good(m) && m.Ephemeral }) > 0 {
		return "", true
	}
	return worst.ID, false
}

// removeAfter returns how long the group waits for a silent member. A member that is alive, or has lost
// its data, can as well return as an agent.
func (g group) removeAfter(m Member) time.Duration {
	if m.Ephemeral || m.Connected {
		return g.want.EphemeralAfter
	}
	return g.want.RemoveAfter
}

// removals returns the spares that are of no use any more, and those beyond the wanted number. A
// spare with a permanent disk stays if it can take the place of a voter without one.
func (g group) removals() (ids []string) {
	var spares []Member
	for _, m := range g.all {
		switch {
		case m.Voter:
		case m.Leaving, m.Agent, m.Wiped && !m.Healthy, m.Silent > g.removeAfter(m):
			ids = append(ids, m.ID)
		case able(m):
			spares = append(spares, m)
		}
	}
	slices.SortStableFunc(spares, func(a, b Member) int {
		return cmp.Or(last(a.Ephemeral, b.Ephemeral), last(!a.Stable, !b.Stable))
	})
	// Keep spares that will soon be needed as voters.
	keep := g.want.Spares + max(0, g.want.Voters-g.count(good))
	replaceable := g.count(func(m Member) bool { return good(m) && m.Ephemeral })
	for i, m := range spares {
		if i >= keep && (m.Ephemeral || i >= keep+replaceable) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// addition returns the agent to add as a spare, if members are missing, or if it has a permanent disk
// and a member has none. The member without a disk is removed later.
func (g group) addition(agents []Agent) string {
	missing := g.want.Voters + g.want.Spares - g.count(g.stays)
	if missing == 0 && g.count(func(m Member) bool { return able(m) && m.Ephemeral }) > 0 {
		agents = slices.DeleteFunc(slices.Clone(agents), func(a Agent) bool { return a.Ephemeral })
	} else if missing <= 0 {
		return ""
	}
	if len(agents) == 0 {
		return ""
	}
	return slices.MinFunc(agents, func(a, b Agent) int {
		return cmp.Or(last(a.Ephemeral, b.Ephemeral), cmp.Compare(g.inZone(a.Zone, able), g.inZone(b.Zone, able)))
	}).ID
}
