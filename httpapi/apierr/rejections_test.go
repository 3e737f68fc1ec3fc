package apierr

import (
	"testing"

	"github.com/sidelock/sidelock/lease"
)

// The state machine stores numeric details rather than messages, because all replicas must agree on its results and a
// stored message could never be corrected.
func TestRejectionMessage_EveryDetail_HasMessage(t *testing.T) {
	seen := map[string]lease.RejectionDetail{}
	for d := lease.DetailLeaseForOtherResource; d <= lease.DetailAPIKeyValueQuota; d++ {
		text := rejectionMessage(&Problem{Result: &lease.Result{
			Rejection: lease.Rejection{Detail: d, ExceededLimit: 1},
		}})
		if before, again := seen[text]; text == "" || again {
			t.Errorf("details %d and %d have the sentence %q", before, d, text)
		}
		seen[text] = d
	}
}

func TestRejectionMessage_MultiLock_NamesHeldLock(t *testing.T) {
	p := &Problem{Result: &lease.Result{Code: lease.LockHeld, Rejection: lease.Rejection{UnavailableNameIndex: 1}}, LockNames: []string{"a", "b"}}
	if got, want := rejectionMessage(p), "b is free, but an earlier multi-lock request is queued for it"; got != want {
		t.Errorf("%q", got)
	}
	p.Result.Holders = make([]lease.Holder, 1)
	if got, want := rejectionMessage(p), "b is held, and the request must acquire all of its locks atomically"; got != want {
		t.Errorf("%q", got)
	}
}

func TestRejectionMessage_MultiLockWithLimit_NamesParameter(t *testing.T) {
	p := &Problem{Result: &lease.Result{
		Code:      lease.InvalidRequest,
		Rejection: lease.Rejection{InvalidParam: "limit"},
	}, LockNames: []string{"a", "b"}}
	if got, want := rejectionMessage(p), "multi-lock requests are always exclusive; omit limit"; got != want {
		t.Errorf("%q", got)
	}
}
