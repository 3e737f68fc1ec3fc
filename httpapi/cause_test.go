package httpapi

import (
	"testing"

	"github.com/sidelock/sidelock/lease"
)

// TestCause_EveryDetail_HasSentence: the state machine stores numbers, because all replicas must agree on its results, and
// a sentence could never be corrected.
func TestCause_EveryDetail_HasSentence(t *testing.T) {
	seen := map[string]lease.Detail{}
	for d := lease.DetailOtherName; d <= lease.DetailValuesOfKey; d++ {
		text := (&problem{result: &lease.Result{Detail: d, Max: 1}}).cause()
		if before, again := seen[text]; text == "" || again {
			t.Errorf("details %d and %d have the sentence %q", before, d, text)
		}
		seen[text] = d
	}
}

func TestCause_SeveralLocks_NamesTheOneThatIsTaken(t *testing.T) {
	p := &problem{result: &lease.Result{Code: lease.LockHeld, NameIndex: 1}, names: []string{"a", "b"}}
	if got, want := p.cause(), "b is free, but an earlier request waits for it and another lock at once"; got != want {
		t.Errorf("%q", got)
	}
	p.result.Holders = make([]lease.Holder, 1)
	if got, want := p.cause(), "b is taken, and the request needs all its locks at once"; got != want {
		t.Errorf("%q", got)
	}
}

func TestCause_SeveralLocksWithLimit_SaysWhatToLeaveOut(t *testing.T) {
	p := &problem{result: &lease.Result{Code: lease.InvalidLimit, Param: "limit"}, names: []string{"a", "b"}}
	if got, want := p.cause(), "several locks at once are exclusive: leave out limit"; got != want {
		t.Errorf("%q", got)
	}
}
