package lease

import "testing"

// One log entry can resume the same lease a thousand times.
func TestResume_MultiLockOnSameNode_DoesNotRewriteOtherClaims(t *testing.T) {
	allocations := func(names []string) float64 {
		r := newFixture(t)
		r.wantHeld(r.do(acquire(names[0], "x", extraNames(names[1:]...), attempt(1))))
		k := Renewal{Kind: KindLock, Name: names[0], ExtraNames: names[1:], Lease: id("x"), AcquireAttemptID: 2, IsHold: true}
		c := r.assignID(Command{Op: OpResume, Renewals: []Renewal{k}})
		return testing.AllocsPerRun(100, func() {
			if got := r.s.resumeHold(&c, &k); got.Code != OK {
				t.Fatalf("got %+v", got)
			}
		})
	}
	if two, many := allocations(maxMultiLockNames[:2]), allocations(maxMultiLockNames); many > two+5 {
		t.Errorf("%v allocations with %d names, %v with two", many, len(maxMultiLockNames), two)
	}
}
