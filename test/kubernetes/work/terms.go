package work

import (
	"cmp"
	"slices"
	"time"

	"github.com/sidelock/sidelock/test/support/history"
)

// A Term is the time from the first to the last record of a program with one token.
type Term struct {
	Program     string
	Token       uint64
	First, Last time.Time
	Lost        bool
}

// Terms returns the terms of the records in the order of their tokens.
func Terms(records []Record) []Term {
	type key struct {
		program string
		token   uint64
	}
	terms := map[key]*Term{}
	for _, r := range records {
		t := terms[key{r.Program, r.Token}]
		if t == nil {
			t = &Term{Program: r.Program, Token: r.Token, First: r.Time, Last: r.Time}
			terms[key{r.Program, r.Token}] = t
		}
		if r.Time.Before(t.First) {
			t.First = r.Time
		}
		if r.Time.After(t.Last) {
			t.Last = r.Time
		}
		t.Lost = t.Lost || r.Lost
	}
	var sorted []Term
	for _, t := range terms {
		sorted = append(sorted, *t)
	}
	slices.SortFunc(sorted, func(a, b Term) int { return cmp.Compare(a.Token, b.Token) })
	return sorted
}

// Check returns an error if a term began before the end of one with a smaller token. Otherwise there was
// one holder at a time, and tokens rose. It also returns the shortest time from a noticed loss to the
// next term, or 0 if there was none.
func Check(terms []Term) (warned time.Duration, err error) {
	intervals := make([]history.Interval, len(terms))
	for i, t := range terms {
		// The program still worked at t.Last, whereas an interval excludes its end.
		intervals[i] = history.Interval{Name: "the lock", Holder: t.Program, Token: t.Token, Start: t.First,
			End: t.Last.Add(time.Nanosecond)}
	}
	if violations := history.CheckExclusive(intervals); len(violations) > 0 {
		return 0, violations[0]
	}
	for i := 1; i < len(terms); i++ {
		if gap := terms[i].First.Sub(terms[i-1].Last); terms[i-1].Lost && (warned == 0 || gap < warned) {
			warned = gap
		}
	}
	return warned, nil
}
