package autopilot

import (
	"cmp"
	"slices"
	"time"
)

// Member is one server in the Raft configuration, as seen by the leader.
type Member struct {
	ID            string
	Voter         bool
	Leader        bool
	Healthy       bool          // recently in contact and not far behind
	Stable        bool          // healthy for long enough to have caught up
	LongStable    bool          // healthy for long enough to replace a healthy member
	SinceContact  time.Duration // time since the last contact
	SinceProgress time.Duration // for a reachable but lagging member, time since it last made progress
	Zone          string        // "" if unknown, which counts as a zone of its own

	ProxyOnly    bool // configured never to be a member
	Ephemeral    bool // its disk is lost when it stops
	Connected    bool // it can reach the leader, even if the leader cannot reach it
	Leaving      bool // it asked to leave, or an administrator is removing it
	LeaveOverdue bool // it has been leaving too long to wait for a replacement
	Wiped        bool // a live node has the same name, so this is the old identity of a wiped disk
}

// Proxy is a node that is not a member but could become one. Among equally good proxies, the first in the list is
// preferred.
type Proxy struct {
	ID        string
	Zone      string
	Ephemeral bool
}

// Config is the desired state of the cluster.
type Config struct {
	Voters    int // must be odd
	NonVoters int

	DeadTimeout      time.Duration // a voter that is unreachable this long is replaced
	StuckTimeout     time.Duration // a lagging voter that makes no progress for this long is replaced
	RemoveTimeout    time.Duration // a non-voter that is unreachable this long is removed
	EphemeralTimeout time.Duration // replaces RemoveTimeout for a member with an ephemeral disk
}

// Step is the next membership change. It promotes or demotes at most one voter.
type Step struct {
	Promote string   // non-voter to promote
	Demote  string   // voter to demote
	Remove  []string // non-voters to remove
	Add     string   // proxy to add as a non-voter
	// Transfer asks the leader to transfer leadership to another voter, so that it can be demoted.
	Transfer bool
}

// Decide returns the next step, or the zero Step if nothing needs to change.
func Decide(cfg Config, members []Member, proxies []Proxy) Step {
	g := clusterState{cfg: cfg, members: slices.SortedFunc(slices.Values(members),
		func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })}
	var s Step
	if !hasQuorum(g.healthyVoters(), g.voters()) {
		// hashicorp/raft uses a configuration as soon as it is appended, so a change is committed by the new quorum
		// rather than the old one. A cluster that has lost its quorum must not gain a new one like this.
		return s
	}
	if s.Promote = g.promotion(); s.Promote == "" { // a voter is only demoted after its replacement has been promoted
		s.Demote, s.Transfer = g.demotion(proxies)
	}
	s.Remove = g.removals()
	s.Add = g.addition(proxies)
	return s
}

// clusterState is the input to a decision: the desired state and the current members.
type clusterState struct {
	cfg     Config
	members []Member
}

// isEligible reports whether a member may vote, now or later.
func isEligible(m Member) bool { return m.Healthy && !m.Leaving && !m.ProxyOnly && !m.Wiped }

func isPromotable(m Member) bool { return !m.Voter && m.Stable && isEligible(m) }

// isEligibleVoter reports whether a member is a voter and should remain one.
func isEligibleVoter(m Member) bool { return m.Voter && isEligible(m) }

// isFailed reports whether the cluster should stop waiting for a member. A stuck non-voter does not count as failed,
// because a replacement behind the same network link could get stuck too.
func (g clusterState) isFailed(m Member) bool {
	return m.ProxyOnly || m.SinceContact > g.cfg.DeadTimeout || m.Voter && m.SinceProgress > g.cfg.StuckTimeout || m.Wiped && !m.Healthy
}

// isStaying reports whether a member is expected to remain: it is not leaving, and is at worst briefly unavailable.
func (g clusterState) isStaying(m Member) bool { return !m.Leaving && !g.isFailed(m) }

// isStayingVoter reports whether a member is a voter that is expected to remain.
func (g clusterState) isStayingVoter(m Member) bool { return m.Voter && g.isStaying(m) }

func (g clusterState) count(f func(Member) bool) (n int) {
	for _, m := range g.members {
		if f(m) {
			n++
		}
	}
	return n
}

func (g clusterState) voters() int { return g.count(func(m Member) bool { return m.Voter }) }

func (g clusterState) healthyVoters() int {
	return g.count(func(m Member) bool { return m.Voter && m.Healthy })
}

func hasQuorum(healthy, voters int) bool { return 2*healthy > voters }

// promotion returns the non-voter to promote, if the cluster is short of voters or the non-voter is better than a
// current voter.
func (g clusterState) promotion() string {
	have, more := g.count(g.isStayingVoter), g.count(isPromotable)
	if have < oddAtMost(min(g.cfg.Voters, have+more)) {
		return g.best(isPromotable).ID
	}
	// A swap to gain a persistent disk waits until the non-voter is LongStable, so that a rolling update causes only
	// one swap, at the end.
	allPersistent := g.count(func(m Member) bool { return isEligibleVoter(m) && m.Ephemeral }) == 0
	ready := func(m Member) bool { return isPromotable(m) && (m.LongStable || allPersistent) }
	if best := g.best(ready); g.count(isEligibleVoter) == g.cfg.Voters && g.voters() == g.cfg.Voters && g.improves(best) {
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

// demotion returns the voter to demote: one that is leaving, one that has failed and been replaced, or one in excess
// of the configured number.
func (g clusterState) demotion(proxies []Proxy) (id string, transfer bool) {
	replaced := g.count(isEligibleVoter) >= oddAtMost(g.cfg.Voters)
	for _, m := range g.members {
		switch {
		case !m.Voter, !g.canDemote(m):
		case m.Leaving && m.Healthy && g.replacementPending(proxies) && !m.LeaveOverdue: // promote its replacement first
		case m.Leaving, !isEligible(m) && g.isFailed(m) && (replaced || g.shouldShrink(m)):
			if !m.Leader {
				return m.ID, false
			}
			transfer = g.count(isEligibleVoter) > 0 // otherwise no other node can lead
		}
	}
	if transfer {
		return "", true
	}
	if g.count(isEligibleVoter) > g.cfg.Voters {
		return g.surplusVoter()
	}
	return "", false
}

// canDemote reports whether the cluster can continue without a voter. The last voter is never demoted. If all voters
// leave at the same time, all but the last may be demoted.
func (g clusterState) canDemote(m Member) bool {
	rest := g.count(func(o Member) bool {
		return o.ID != m.ID && (isEligibleVoter(o) || m.Leaving && o.Voter && o.Healthy)
	})
	alive := g.healthyVoters()
	if m.Healthy {
		alive--
	}
	return rest > 0 && hasQuorum(alive, g.voters()-1)
}

// replacementPending reports whether a non-voter, or a proxy that can become one, will be promoted to replace a
// leaving voter.
func (g clusterState) replacementPending(proxies []Proxy) bool {
	have, more := g.count(g.isStayingVoter), g.count(func(m Member) bool { return !m.Voter && g.isStaying(m) })+len(proxies)
	return more > 0 && have < oddAtMost(min(g.cfg.Voters, have+more))
}

// shouldShrink reports whether m is a long-dead voter and the cluster is better off without all such voters, because
// it then tolerates more failures or a healthy voter can leave. While a healthy voter is leaving, a failed voter with
// an ephemeral disk counts as long dead immediately.
func (g clusterState) shouldShrink(m Member) bool {
	leaves := g.count(func(v Member) bool { return v.Voter && v.Healthy && v.Leaving }) > 0
	longDead := func(v Member) bool {
		return v.Voter && !v.Healthy && (v.SinceContact > g.removeTimeout(v) || leaves && v.Ephemeral && g.isFailed(v))
	}
	if !longDead(m) {
		return false
	}
	without := g.voters() - g.count(longDead)
	return (leaves || without/2 < g.voters()/2) && hasQuorum(g.healthyVoters(), without)
}

// surplusVoter returns the least preferred eligible voter other than the leader. If the leader is the only voter with
// an ephemeral disk, it requests a leadership transfer instead.
func (g clusterState) surplusVoter() (id string, transfer bool) {
	var worst Member
	for _, m := range g.members {
		if isEligibleVoter(m) && !m.Leader && g.canDemote(m) && (worst.ID == "" || g.compare(m, worst) >= 0) {
			worst = m
		}
	}
	if worst.ID != "" && !worst.Ephemeral && g.count(func(m Member) bool { return m.Leader && isEligibleVoter(m) && m.Ephemeral }) > 0 {
		return "", true
	}
	return worst.ID, false
}

// removeTimeout returns how long the cluster waits for an unreachable member. The shorter timeout applies to a member
// that is still running or has lost its data, since it can just as well return as a proxy.
func (g clusterState) removeTimeout(m Member) time.Duration {
	if m.Ephemeral || m.Connected {
		return g.cfg.EphemeralTimeout
	}
	return g.cfg.RemoveTimeout
}

// removals returns the non-voters that are no longer useful or exceed the configured number. A non-voter with a
// persistent disk is retained if it could replace a voter with an ephemeral one.
func (g clusterState) removals() (ids []string) {
	var nonVoters []Member
	for _, m := range g.members {
		switch {
		case m.Voter:
		case m.Leaving, m.ProxyOnly, m.Wiped && !m.Healthy, m.SinceContact > g.removeTimeout(m):
			ids = append(ids, m.ID)
		case isEligible(m):
			nonVoters = append(nonVoters, m)
		}
	}
	slices.SortStableFunc(nonVoters, func(a, b Member) int {
		return cmp.Or(compareBool(a.Ephemeral, b.Ephemeral), compareBool(!a.Stable, !b.Stable))
	})
	// Retain non-voters that will soon be needed as voters.
	keep := g.cfg.NonVoters + max(0, g.cfg.Voters-g.count(isEligibleVoter))
	replaceable := g.count(func(m Member) bool { return isEligibleVoter(m) && m.Ephemeral })
	for i, m := range nonVoters {
		if i >= keep && (m.Ephemeral || i >= keep+replaceable) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// addition returns the proxy to add as a non-voter, if the cluster is short of members, or if the proxy has a
// persistent disk and some member does not. That member is removed later.
func (g clusterState) addition(proxies []Proxy) string {
	missing := g.cfg.Voters + g.cfg.NonVoters - g.count(g.isStaying)
	if missing == 0 && g.count(func(m Member) bool { return isEligible(m) && m.Ephemeral }) > 0 {
		proxies = slices.DeleteFunc(slices.Clone(proxies), func(a Proxy) bool { return a.Ephemeral })
	} else if missing <= 0 {
		return ""
	}
	if len(proxies) == 0 {
		return ""
	}
	return slices.MinFunc(proxies, func(a, b Proxy) int {
		return cmp.Or(compareBool(a.Ephemeral, b.Ephemeral), cmp.Compare(g.countInZone(a.Zone, isEligible), g.countInZone(b.Zone, isEligible)))
	}).ID
}
