package history

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func at(seconds int) time.Time { return time.Unix(int64(seconds), 0) }

// held returns an interval of the lock "a". Each token has its own holder.
func held(token uint64, start, end int) Interval {
	return Interval{Name: "a", Holder: fmt.Sprint("client-", token), Token: token, Start: at(start), End: at(end)}
}

func (i Interval) of(name string) Interval        { i.Name = name; return i }
func (i Interval) by(holder string) Interval      { i.Holder = holder; return i }
func (i Interval) limit(n int) Interval           { i.Limit = n; return i }
func (i Interval) requested(seconds int) Interval { i.RequestedAt = at(seconds); return i }

type checkCase struct {
	name       string
	violations int
	intervals  []Interval
}

// runCases also checks each history in reverse, because the order of recording must not matter.
func runCases(t *testing.T, check func([]Interval) []Violation, cases []checkCase) {
	t.Helper()
	for _, c := range cases {
		for range 2 {
			if found := check(c.intervals); len(found) != c.violations {
				t.Errorf("%s: got %d violations, want %d: %v", c.name, len(found), c.violations, found)
			}
			slices.Reverse(c.intervals)
		}
	}
}

func TestCheckHolderLimit_TooManyHolders_IsViolation(t *testing.T) {
	runCases(t, CheckHolderLimit, []checkCase{
		{"overlap", 1, []Interval{held(1, 0, 10), held(2, 4, 20)}},
		{"overlap with an earlier interval", 2, []Interval{held(1, 0, 10), held(2, 1, 2), held(3, 3, 4)}},
		{"same token", 1, []Interval{held(0, 0, 10), held(0, 4, 20)}},
		{"adjacent", 0, []Interval{held(1, 0, 10), held(2, 10, 20)}},
		{"different locks", 0, []Interval{held(1, 0, 10), held(2, 4, 20).of("b")}},
		{"empty intervals", 0, []Interval{held(1, 0, 10), held(2, 0, 0), held(3, 4, 4), held(4, 6, 5)}},
		{"at the limit", 0, []Interval{held(1, 0, 10).limit(2), held(2, 1, 3).limit(2), held(3, 3, 9).limit(2)}},
		{"above the limit", 1, []Interval{held(1, 0, 10).limit(2), held(2, 1, 4).limit(2), held(3, 3, 9).limit(2)}},
		{"limit of an earlier holder", 1, []Interval{held(1, 0, 10).limit(2), held(2, 1, 4).limit(9), held(3, 3, 9).limit(9)}},
		{"limit of a later holder", 1, []Interval{held(1, 0, 10).limit(9), held(2, 1, 4).limit(1)}},
	})
}

func TestCheckExclusive_OverlapOrDecreasingToken_IsViolation(t *testing.T) {
	runCases(t, CheckExclusive, []checkCase{
		{"overlap", 1, []Interval{held(1, 0, 10), held(2, 4, 20)}},
		{"overlap with an earlier interval", 2, []Interval{held(1, 0, 10), held(2, 1, 2), held(3, 3, 4)}},
		{"empty interval inside another", 1, []Interval{held(1, 0, 10), held(2, 4, 4)}},
		{"decreasing token", 1, []Interval{held(2, 0, 10), held(1, 11, 20)}},
		{"token shared by two holders", 1, []Interval{held(1, 0, 10), held(1, 11, 20).by("other")}},
		{"resumed after the next grant", 1, []Interval{held(1, 0, 1), held(2, 2, 3), held(1, 4, 5)}},
		{"resumed", 0, []Interval{held(1, 0, 10), held(1, 5, 20), held(2, 20, 30)}},
		{"adjacent", 0, []Interval{held(1, 0, 10), held(2, 10, 20)}},
		{"different locks", 0, []Interval{held(1, 0, 10), held(2, 4, 20).of("b"), held(3, 20, 30).of("b"), held(3, 0, 1).of("c")}},
	})
}

func TestCheckTokenOrder_LaterGrantWithSmallerToken_IsViolation(t *testing.T) {
	first := held(7, 1, 1).requested(0)
	runCases(t, CheckTokenOrder, []checkCase{
		{"increasing", 0, []Interval{first, held(8, 3, 3).requested(2).of("b")}},
		{"decreasing", 1, []Interval{first, held(6, 3, 3).requested(2).of("b")}},
		{"repeated", 1, []Interval{first, held(7, 3, 3).requested(2).of("b")}},
		{"concurrent", 0, []Interval{first, held(6, 3, 3).requested(1).of("b")}},
		{"below an earlier token", 1, []Interval{first, held(5, 2, 2).requested(0), held(6, 4, 4).requested(3)}},
		{"request time missing", 1, []Interval{first, held(6, 3, 3)}},
	})
}

func TestCheckUniqueTokens_RepeatedToken_IsViolation(t *testing.T) {
	runCases(t, CheckUniqueTokens, []checkCase{
		{"unique", 0, []Interval{held(2, 0, 1), held(1, 0, 1)}},
		{"repeated", 1, []Interval{held(1, 0, 1), held(2, 0, 1), held(1, 0, 1).of("b")}},
	})
}
