package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Violation is a safety property that a history breaks, along with the intervals that break it.
type Violation struct {
	Summary   string
	Intervals []Interval
}

// Error returns the summary, followed by one line for each interval.
func (v Violation) Error() string {
	var b strings.Builder
	b.WriteString(v.Summary)
	for _, i := range v.Intervals {
		b.WriteString("\n  " + i.String())
	}
	return b.String()
}

// CheckHolderLimit reports every moment at which a lock had too many concurrent holders. If the holders specified
// different limits, the lowest one applies. It ignores tokens, so it suits semaphores and clients that never see a
// token. It also ignores empty intervals, which occur when a client learns of its grant only after the deadline.
func CheckHolderLimit(intervals []Interval) (found []Violation) {
	var active []Interval
	for _, next := range sorted(intervals, func(a, b Interval) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), a.Start.Compare(b.Start))
	}) {
		if !next.End.After(next.Start) {
			continue
		}
		active = slices.DeleteFunc(active, func(i Interval) bool { return i.Name != next.Name || !i.End.After(next.Start) })
		active = append(active, next)
		strictest := slices.MinFunc(active, func(a, b Interval) int { return cmp.Compare(a.Limit, b.Limit) })
		if limit := max(1, strictest.Limit); len(active) > limit {
			found = append(found, Violation{
				fmt.Sprintf("%s had %d concurrent holders, but the limit is %d", next.Name, len(active), limit),
				slices.Clone(active)})
		}
	}
	return found
}

// CheckExclusive checks exclusive locks for mutual exclusion and increasing tokens. When the intervals of a lock are
// sorted by token, each must start only after all earlier ones are over. This applies to empty intervals too.
//
// Several intervals may share a token only if they have the same holder, as when a client resumes its hold.
func CheckExclusive(intervals []Interval) (found []Violation) {
	ordered := sorted(intervals, func(a, b Interval) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Token, b.Token), a.Start.Compare(b.Start))
	})
	// Among the intervals seen so far for the current lock, latest is the one that ends last. predecessor is the one
	// that ends last among those with a smaller token than the current interval's.
	var latest, predecessor *Interval
	for i := range ordered {
		next := &ordered[i]
		switch {
		case i == 0 || ordered[i-1].Name != next.Name:
			latest, predecessor = next, nil
		case ordered[i-1].Token != next.Token:
			predecessor = latest
		case ordered[i-1].Holder != next.Holder:
			found = append(found, duplicateToken(ordered[i-1], *next))
		}
		if predecessor != nil && next.Start.Before(predecessor.End) {
			found = append(found, Violation{
				fmt.Sprintf(
					"%s had two holders or a decreasing token: token %d was granted %v before the holder of token %d stopped",
					next.Name, next.Token, predecessor.End.Sub(next.Start), predecessor.Token),
				[]Interval{*predecessor, *next}})
		}
		if next.End.After(latest.End) {
			latest = next
		}
	}
	return found
}

// CheckTokenOrder checks that tokens increase in real time across all locks. If grant A was acknowledged before
// grant B was requested, B must have the greater token. Concurrent requests may get their tokens in any order. The
// End of an interval is ignored.
func CheckTokenOrder(intervals []Interval) (found []Violation) {
	acknowledged := sorted(intervals, func(a, b Interval) int { return a.Start.Compare(b.Start) })
	var highest *Interval
	for _, next := range sorted(intervals, func(a, b Interval) int { return a.RequestedAt.Compare(b.RequestedAt) }) {
		if next.RequestedAt.IsZero() { // nothing precedes the zero time, so the check would always pass
			found = append(found, Violation{"the time of the request was not recorded", []Interval{next}})
		}
		for ; len(acknowledged) > 0 && acknowledged[0].Start.Before(next.RequestedAt); acknowledged = acknowledged[1:] {
			if highest == nil || acknowledged[0].Token > highest.Token {
				highest = &acknowledged[0]
			}
		}
		if highest != nil && highest.Token >= next.Token {
			found = append(found, Violation{
				fmt.Sprintf("token %d was requested after token %d had been acknowledged", next.Token, highest.Token),
				[]Interval{*highest, next}})
		}
	}
	return found
}

// CheckUniqueTokens reports each token that occurs in more than one interval, across all locks.
func CheckUniqueTokens(intervals []Interval) (found []Violation) {
	ordered := sorted(intervals, func(a, b Interval) int { return cmp.Compare(a.Token, b.Token) })
	for i := 1; i < len(ordered); i++ {
		if ordered[i-1].Token == ordered[i].Token {
			found = append(found, duplicateToken(ordered[i-1], ordered[i]))
		}
	}
	return found
}

func duplicateToken(a, b Interval) Violation {
	return Violation{fmt.Sprintf("token %d was issued twice", a.Token), []Interval{a, b}}
}

func sorted(intervals []Interval, compare func(a, b Interval) int) []Interval {
	return slices.SortedStableFunc(slices.Values(intervals), compare)
}
