package httpapi_test

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
)

func TestBudgets_RejectedByNode_IsCountedUnderLimitAndKey(t *testing.T) {
	for name, want := range map[string]string{"": "raft_leader team", "withdrawal_backlog": "withdrawal_backlog team"} {
		synctest.Test(t, func(t *testing.T) {
			node := newFakeNode()
			node.hold = func(context.Context, *lease.Acquire, time.Duration) (locks.Hold, locks.TimedResult, error) {
				return nil, locks.TimedResult{}, &raftnode.Error{Code: raftnode.CodeOverloaded, Budget: name}
			}
			s := newSharedSidecar(t, node, 0)
			w := s.do(greedyKey, formRequest("POST", "/v1/locks/team-a.x/hold", ""))
			if _, counted := s.rejected.Load(want); w.Code != http.StatusTooManyRequests || !counted {
				t.Errorf("%s: status %d, counted %v", want, w.Code, counted)
			}
		})
	}
}
