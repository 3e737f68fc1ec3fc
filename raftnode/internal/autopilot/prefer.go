package autopilot

import (
	"cmp"
	"slices"
)

// compare orders members by preference for a vote: a permanent disk first, then the zone with the
// fewest good voters.
func (g group) compare(a, b Member) int {
	return cmp.Or(last(a.Ephemeral, b.Ephemeral), cmp.Compare(g.crowd(a.Zone), g.crowd(b.Zone)))
}

// last orders those for which something holds behind the others.
func last(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// best returns the preferred one of some members; the zero Member if there is none.
func (g group) best(of func(Member) bool) (best Member) {
	for _, m := range g.all {
		if of(m) && (best.ID == "" || g.compare(m, best) < 0) {
			best = m
		}
	}
	return best
}

func (g group) crowd(zone string) int { return g.inZone(zone, good) }

// inZone counts members of a zone. A node without a zone is in a zone of its own.
func (g group) inZone(zone string, f func(Member) bool) int {
	if zone == "" {
		return 0
	}
	return g.count(func(m Member) bool { return m.Zone == zone && f(m) })
}

// improves reports whether the voters are better with a candidate in place of one of them: one more
// has a permanent disk, or as many have one, and a zone with at least two voters more than the
// candidate's is relieved. surplus then chooses the voter that goes. So each exchange lowers the number
// of voters without a permanent disk, or keeps it and lowers the sum of the squares of the zones'
// voters, and exchanges come to an end.
func (g group) improves(c Member) bool {
	return c.ID != "" && slices.ContainsFunc(g.all, func(v Member) bool {
		if !good(v) || v.Ephemeral != c.Ephemeral {
			return good(v) && v.Ephemeral
		}
		return !v.Leader && c.Zone != "" && g.crowd(v.Zone) >= g.crowd(c.Zone)+2
	})
}
