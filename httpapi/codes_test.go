package httpapi

import (
	"slices"
	"testing"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
)

func allCodes() []lease.Code {
	own := []lease.Code{
		api.InvalidWait, api.InvalidMode, api.InvalidConsistency, api.Unauthenticated, api.Forbidden, api.HostNotAllowed,
		api.CrossOrigin, api.NotFound, api.MethodNotAllowed, api.BodyTooLarge, api.UnsupportedMediaType, api.SidecarFull,
		api.NotLeading, api.Internal, api.NoValue, api.NoSuchMember, api.NotAMember, api.LastVoter,
		api.NoMajorityLeft,
	}
	ofLease := slices.DeleteFunc(CodesIn(LeaseCodes), func(c lease.Code) bool { // package locks handles these itself
		return c == lease.UnknownSession || c == lease.StaleCommand || c == lease.NotBootstrapped
	})
	return slices.Concat(ofLease, CodesIn(ReplicaCodes), own)
}

func TestErrorCodes_HaveDocumentedStatus(t *testing.T) {
	page := map[int][]lease.Code{
		401: {api.Unauthenticated},
		403: {api.Forbidden, api.HostNotAllowed, api.CrossOrigin},
		404: {api.NotFound, api.NoSuchMember, api.NoValue},
		405: {api.MethodNotAllowed},
		409: {lease.RoundDone, lease.RoundFailed, lease.NotHolder, lease.TokenRequired, api.NotAMember, api.LastVoter, api.NoMajorityLeft},
		410: {lease.LeaseEnded},
		412: {lease.StaleToken, lease.ValueChanged},
		413: {api.BodyTooLarge},
		415: {api.UnsupportedMediaType},
		422: {lease.LeaseMismatch},
		423: {lease.LockHeld, lease.WaitTimeout},
		429: {lease.TooManyWaiters, lease.TooManyLeases, lease.QuotaExceeded, lease.ValuesFull, raftnode.Overloaded, api.SidecarFull},
		500: {api.Internal},
		503: {raftnode.NoLeader, raftnode.NoQuorum, raftnode.NotReady, raftnode.Draining, api.NotLeading},
		504: {raftnode.OutcomeUnknown},
	}
	for _, code := range allCodes() {
		c, ok := codeInfos[code]
		if !ok {
			t.Errorf("%s has no status", code)
			continue
		}
		want := 400
		for status, codes := range page {
			if slices.Contains(codes, code) {
				want = status
			}
		}
		if c.status != want {
			t.Errorf("%s is %d, want %d", code, c.status, want)
		}
		if retryable := c.status == 423 || c.status == 429 || c.status > 500; c.retryable() != retryable {
			t.Errorf("%s: retryable is %v", code, c.retryable())
		}
		if c.status != 400 && c.hint == "" {
			t.Errorf("%s does not say what to do", code)
		}
	}
	if len(codeInfos) != len(allCodes()) {
		t.Errorf("the table has %d codes, there are %d", len(codeInfos), len(allCodes()))
	}
}
