package lease

import "testing"

// One log entry can resume the same lease a thousand times.
func TestResume_MultiLockOnSameNode_DoesNotRewriteOtherClaims(t *testing.T) {
	allocations := func(names []string) float64 {
		r := newFixture(t)
		r.wantHeld(r.do(acquire(names[0], "x", extraNames(names[1:]...), attempt(1))))
		k := ResumedHold{Renewal: renewal(names[0], "x", heldBy(2)), ExtraNames: names[1:]}
		return testing.AllocsPerRun(100, func() {
			if got := r.s.resumeHold(r.session, &k); got.Code != OK {
				t.Fatalf("got %+v", got)
			}
		})
	}
	if two, many := allocations(maxMultiLockNames[:2]), allocations(maxMultiLockNames); many > two+5 {
		t.Errorf("%v allocations with %d names, %v with two", many, len(maxMultiLockNames), two)
	}
}
