package autopilot

import (
	"cmp"
	"slices"
	"time"
)

// Member is one server in the Raft configuration, as seen by the leader.
type Member struct {
	ID                    string
	Voter                 bool
	Leader                bool
	Healthy               bool          // recently in contact and not far behind
	StableEnoughToPromote bool          // healthy for long enough to have caught up
	StableEnoughToSwap    bool          // healthy for long enough to replace a voter that is itself healthy
	SinceContact          time.Duration // time since the last contact
	SinceCatchUpProgress  time.Duration // for a reachable but lagging member, time since it last made progress
	Zone                  string        // "" if unknown, which counts as a zone of its own

	ProxyOnly         bool // configured never to be a member
	Ephemeral         bool // its disk is lost when it stops
	ConnectedToLeader bool // it can reach the leader, even if the leader cannot reach it
	Leaving           bool // it asked to leave, or an administrator is removing it
	LeaveOverdue      bool // it is leaving and has waited too long for a replacement
	RejoinedWithNewID bool // it lost its data and has come back with the same name but a new ID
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

	DeadVoterTimeout       time.Duration // a voter that is unreachable this long is replaced
	StuckVoterTimeout      time.Duration // a lagging voter that makes no progress for this long is replaced
	DeadNonVoterTimeout    time.Duration // a non-voter that is unreachable this long is removed
	EphemeralRemoveTimeout time.Duration // replaces DeadNonVoterTimeout for a member with an ephemeral disk
}

// Step is the next membership change. It promotes or demotes at most one voter.
type Step struct {
	Promote       string   // non-voter to promote
	Demote        string   // voter to demote
	Remove        []string // non-voters to remove
	AddAsNonVoter string   // proxy to add as a non-voter
	// TransferLeadership means that the leader itself should be demoted, and must first hand leadership to another
	// voter.
	TransferLeadership bool
}

// Decide returns the next step, or the zero Step if nothing needs to change.
func Decide(cfg Config, members []Member, proxies []Proxy) Step {
	s := clusterState{
		cfg: cfg,
		members: slices.SortedFunc(slices.Values(members),
			func(a, b Member) int { return cmp.Compare(a.ID, b.ID) }),
	}
	var step Step
	if !hasQuorum(s.countHealthyVoters(), s.countVoters()) {
		// Make no change without a quorum. hashicorp/raft uses a configuration as soon as it is appended, so the new
		// set of voters could commit the change on its own, without the agreement of the current quorum.
		return step
	}
	if step.Promote = s.pickNonVoterToPromote(); step.Promote == "" { // a voter is only demoted after its replacement has been promoted
		step.Demote, step.TransferLeadership = s.pickVoterToDemote(proxies)
	}
	step.Remove = s.pickNonVotersToRemove()
	step.AddAsNonVoter = s.pickProxyToAdd(proxies)
	return step
}

// clusterState is the input to a decision: the desired state and the current members.
type clusterState struct {
	cfg     Config
	members []Member
}

// isEligibleToVote reports whether a member may vote, now or later.
func isEligibleToVote(m Member) bool {
	return m.Healthy && !m.Leaving && !m.ProxyOnly && !m.RejoinedWithNewID
}

func isPromotable(m Member) bool { return !m.Voter && m.StableEnoughToPromote && isEligibleToVote(m) }

// isEligibleVoter reports whether a member is a voter and should remain one.
func isEligibleVoter(m Member) bool { return m.Voter && isEligibleToVote(m) }

// isFailed reports whether the cluster should stop waiting for a member and replace it.
//
// A voter that is stuck catching up counts as failed, but a stuck non-voter does not. The cause may be a slow
// network link, and a replacement for the non-voter could get stuck in the same way.
func (s clusterState) isFailed(m Member) bool {
	return m.ProxyOnly || m.SinceContact > s.cfg.DeadVoterTimeout || m.Voter && m.SinceCatchUpProgress > s.cfg.StuckVoterTimeout || m.RejoinedWithNewID && !m.Healthy
}

// isStaying reports whether a member is expected to remain: it is not leaving, and is at worst briefly unavailable.
func (s clusterState) isStaying(m Member) bool { return !m.Leaving && !s.isFailed(m) }

// isStayingVoter reports whether a member is a voter that is expected to remain.
func (s clusterState) isStayingVoter(m Member) bool { return m.Voter && s.isStaying(m) }

func (s clusterState) countMembers(f func(Member) bool) (n int) {
	for _, m := range s.members {
		if f(m) {
			n++
		}
	}
	return n
}

func (s clusterState) countVoters() int {
	return s.countMembers(func(m Member) bool { return m.Voter })
}

func (s clusterState) countHealthyVoters() int {
	return s.countMembers(func(m Member) bool { return m.Voter && m.Healthy })
}

func hasQuorum(healthy, voters int) bool { return 2*healthy > voters }

// pickNonVoterToPromote returns the non-voter to promote, if the cluster is short of voters or the non-voter is better
// than a current voter.
func (s clusterState) pickNonVoterToPromote() string {
	have := s.countMembers(s.isStayingVoter)
	more := s.countMembers(isPromotable)
	if have < roundDownToOdd(min(s.cfg.Voters, have+more)) {
		return s.mostPreferredMember(isPromotable).ID
	}
	// If some voter has an ephemeral disk, a non-voter replaces it only after being healthy for a long time. A rolling
	// update then causes one swap at its end, instead of one after every restart.
	allPersistent := s.countMembers(func(m Member) bool { return isEligibleVoter(m) && m.Ephemeral }) == 0
	ready := func(m Member) bool { return isPromotable(m) && (m.StableEnoughToSwap || allPersistent) }
	if best := s.mostPreferredMember(ready); s.countMembers(isEligibleVoter) == s.cfg.Voters &&
		s.countVoters() == s.cfg.Voters && s.wouldImproveVoterSet(best) {
		return best.ID
	}
	return ""
}

func roundDownToOdd(n int) int {
	if n%2 == 0 {
		n--
	}
	return max(n, 1)
}

// pickVoterToDemote returns the voter to demote: one that is leaving, one that has failed and been replaced, or one in
// excess of the configured number.
func (s clusterState) pickVoterToDemote(proxies []Proxy) (id string, transfer bool) {
	replaced := s.countMembers(isEligibleVoter) >= roundDownToOdd(s.cfg.Voters)
	for _, m := range s.members {
		switch {
		case !m.Voter, !s.canDemote(m):
		case m.Leaving && m.Healthy && s.replacementPending(proxies) && !m.LeaveOverdue: // promote its replacement first
		case m.Leaving, !isEligibleToVote(m) && s.isFailed(m) && (replaced || s.shouldDemoteWithoutReplacement(m)):
			if !m.Leader {
				return m.ID, false
			}
			transfer = s.countMembers(isEligibleVoter) > 0 // otherwise no other node can lead
		}
	}
	if transfer {
		return "", true
	}
	if s.countMembers(isEligibleVoter) > s.cfg.Voters {
		return s.pickSurplusVoter()
	}
	return "", false
}

// canDemote reports whether the cluster can continue without the voter m. The remaining voters must include a healthy
// quorum and at least one voter that is staying. If m is leaving, or has failed and has an ephemeral disk, any other
// healthy voter is enough, even one that is leaving. This lets all voters but the last leave together.
func (s clusterState) canDemote(m Member) bool {
	departs := m.Leaving || m.Ephemeral && s.isFailed(m)
	rest := s.countMembers(func(o Member) bool {
		return o.ID != m.ID && (isEligibleVoter(o) || departs && o.Voter && o.Healthy)
	})
	alive := s.countHealthyVoters()
	if m.Healthy {
		alive--
	}
	return rest > 0 && hasQuorum(alive, s.countVoters()-1)
}

// replacementPending reports whether a non-voter, or a proxy that can become one, will be promoted to replace a
// leaving voter.
func (s clusterState) replacementPending(proxies []Proxy) bool {
	have := s.countMembers(s.isStayingVoter)
	more := s.countMembers(func(m Member) bool { return !m.Voter && s.isStaying(m) }) + len(proxies)
	return more > 0 && have < roundDownToOdd(min(s.cfg.Voters, have+more))
}

// shouldDemoteWithoutReplacement reports whether the dead voter m should be demoted even though no other member can
// replace it.
//
// The voter must have been dead for longer than its removal timeout. In addition, demoting all such voters must either
// increase the number of failures that the cluster tolerates or allow a healthy voter to leave. While a healthy voter
// is waiting to leave, the timeout is waived for failed voters with an ephemeral disk.
func (s clusterState) shouldDemoteWithoutReplacement(m Member) bool {
	leaves := s.countMembers(func(v Member) bool { return v.Voter && v.Healthy && v.Leaving }) > 0
	longDead := func(v Member) bool {
		return v.Voter && !v.Healthy && (v.SinceContact > s.removeTimeout(v) || leaves && v.Ephemeral && s.isFailed(v))
	}
	if !longDead(m) {
		return false
	}
	without := s.countVoters() - s.countMembers(longDead)
	return (leaves || without/2 < s.countVoters()/2) && hasQuorum(s.countHealthyVoters(), without)
}

// pickSurplusVoter returns the least preferred eligible voter other than the leader. If the leader is the only voter
// with an ephemeral disk, the leader should be demoted instead, so the result asks for a leadership transfer.
func (s clusterState) pickSurplusVoter() (id string, transfer bool) {
	var worst Member
	for _, m := range s.members {
		if isEligibleVoter(m) && !m.Leader && s.canDemote(m) && (worst.ID == "" || s.compareAsVoters(m, worst) >= 0) {
			worst = m
		}
	}
	if worst.ID != "" && !worst.Ephemeral &&
		s.countMembers(func(m Member) bool { return m.Leader && isEligibleVoter(m) && m.Ephemeral }) > 0 {
		return "", true
	}
	return worst.ID, false
}

// removeTimeout returns how long the cluster waits for an unreachable member before removing it. The timeout is shorter
// for a member with an ephemeral disk, which has no data to come back with. It is also shorter for a member that can
// still connect to the leader, because that member can keep serving as a proxy after its removal.
func (s clusterState) removeTimeout(m Member) time.Duration {
	if m.Ephemeral || m.ConnectedToLeader {
		return s.cfg.EphemeralRemoveTimeout
	}
	return s.cfg.DeadNonVoterTimeout
}

// pickNonVotersToRemove returns the non-voters that are no longer useful or exceed the configured number. A non-voter
// with a persistent disk is retained if it could replace a voter with an ephemeral one.
func (s clusterState) pickNonVotersToRemove() (ids []string) {
	var nonVoters []Member
	for _, m := range s.members {
		switch {
		case m.Voter:
		case m.Leaving, m.ProxyOnly, m.RejoinedWithNewID && !m.Healthy, m.SinceContact > s.removeTimeout(m):
			ids = append(ids, m.ID)
		case isEligibleToVote(m):
			nonVoters = append(nonVoters, m)
		}
	}
	slices.SortStableFunc(nonVoters, func(a, b Member) int {
		return cmp.Or(compareBool(a.Ephemeral, b.Ephemeral), compareBool(!a.StableEnoughToPromote, !b.StableEnoughToPromote))
	})
	// Retain non-voters that will soon be needed as voters.
	keep := s.cfg.NonVoters + max(0, s.cfg.Voters-s.countMembers(isEligibleVoter))
	replaceable := s.countMembers(func(m Member) bool { return isEligibleVoter(m) && m.Ephemeral })
	for i, m := range nonVoters {
		if i >= keep && (m.Ephemeral || i >= keep+replaceable) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// pickProxyToAdd returns the ID of the proxy to add as a non-voter, or "" if none should be added.
//
// A proxy is added if the cluster has too few members. A proxy with a persistent disk is also added if some
// member has an ephemeral disk. A later step then removes that member.
func (s clusterState) pickProxyToAdd(proxies []Proxy) string {
	missing := s.cfg.Voters + s.cfg.NonVoters - s.countMembers(s.isStaying)
	if missing == 0 && s.countMembers(func(m Member) bool { return isEligibleToVote(m) && m.Ephemeral }) > 0 {
		proxies = slices.DeleteFunc(slices.Clone(proxies), func(a Proxy) bool { return a.Ephemeral })
	} else if missing <= 0 {
		return ""
	}
	if len(proxies) == 0 {
		return ""
	}
	return slices.MinFunc(proxies, func(a, b Proxy) int {
		return cmp.Or(compareBool(a.Ephemeral, b.Ephemeral), cmp.Compare(s.countInZone(a.Zone, isEligibleToVote), s.countInZone(b.Zone, isEligibleToVote)))
	}).ID
}

// compareAsVoters orders members by their suitability as voters: first those with a persistent disk, then those in the
// zone with the fewest eligible voters.
func (s clusterState) compareAsVoters(a, b Member) int {
	return cmp.Or(compareBool(a.Ephemeral, b.Ephemeral), cmp.Compare(s.countVotersInZone(a.Zone), s.countVotersInZone(b.Zone)))
}

// compareBool orders false before true.
func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// mostPreferredMember returns the most preferred member that matches filter, or the zero Member if none does.
func (s clusterState) mostPreferredMember(filter func(Member) bool) (best Member) {
	for _, m := range s.members {
		if filter(m) && (best.ID == "" || s.compareAsVoters(m, best) < 0) {
			best = m
		}
	}
	return best
}

func (s clusterState) countVotersInZone(zone string) int { return s.countInZone(zone, isEligibleVoter) }

// countInZone counts the members in a zone that match f. A node without a zone is in a zone of its own.
func (s clusterState) countInZone(zone string, f func(Member) bool) int {
	if zone == "" {
		return 0
	}
	return s.countMembers(func(m Member) bool { return m.Zone == zone && f(m) })
}

// wouldImproveVoterSet reports whether the non-voter c would be a better voter than one of the current voters. That is
// the case if c has a persistent disk and some voter does not. It is also the case if a voter with the same kind of
// disk is in a zone that has at least two more voters than the zone of c. pickSurplusVoter later chooses which voter to
// demote.
//
// Such swaps cannot continue forever. Each one either reduces the number of voters with an ephemeral disk, or
// keeps that number and spreads the voters more evenly (it reduces the sum of the squared voter counts per
// zone).
func (s clusterState) wouldImproveVoterSet(c Member) bool {
	return c.ID != "" && slices.ContainsFunc(s.members, func(v Member) bool {
		if !isEligibleVoter(v) || v.Ephemeral != c.Ephemeral {
			return isEligibleVoter(v) && v.Ephemeral
		}
		return !v.Leader && c.Zone != "" && s.countVotersInZone(v.Zone) >= s.countVotersInZone(c.Zone)+2
	})
}
