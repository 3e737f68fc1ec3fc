package autopilot

import (
	"cmp"
	"slices"
)

// compare orders members by their suitability as voters: first those with a persistent disk, then those in the zone
// with the fewest eligible voters.
func (g clusterState) compare(a, b Member) int {
	return cmp.Or(compareBool(a.Ephemeral, b.Ephemeral), cmp.Compare(g.votersInZone(a.Zone), g.votersInZone(b.Zone)))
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

// best returns the most preferred member that matches filter, or the zero Member if none does.
func (g clusterState) best(filter func(Member) bool) (best Member) {
	for _, m := range g.members {
		if filter(m) && (best.ID == "" || g.compare(m, best) < 0) {
			best = m
		}
	}
	return best
}

func (g clusterState) votersInZone(zone string) int { return g.countInZone(zone, isEligibleVoter) }

// countInZone counts the members in a zone that match f. A node without a zone is in a zone of its own.
func (g clusterState) countInZone(zone string, f func(Member) bool) int {
	if zone == "" {
		return 0
	}
	return g.count(func(m Member) bool { return m.Zone == zone && f(m) })
}

// improves reports whether replacing some voter with c would improve the set of voters. It would if one more voter
// had a persistent disk, or if that number stayed the same and the replaced voter's zone has at least two more voters
// than c's. surplusVoter later chooses which voter to demote.
//
// Every swap either reduces the number of voters with an ephemeral disk, or leaves it unchanged and reduces the sum
// of the squared voter counts per zone, so the swaps terminate.
func (g clusterState) improves(c Member) bool {
	return c.ID != "" && slices.ContainsFunc(g.members, func(v Member) bool {
		if !isEligibleVoter(v) || v.Ephemeral != c.Ephemeral {
			return isEligibleVoter(v) && v.Ephemeral
		}
		return !v.Leader && c.Zone != "" && g.votersInZone(v.Zone) >= g.votersInZone(c.Zone)+2
	})
}
