package httpapi_test

import (
	"context"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// largeSessionNode has a session that holds as many keys as it can.
type largeSessionNode struct{ *fakeNode }

func (largeSessionNode) Query(context.Context, lease.Query, locks.Consistency) (lease.QueryResult, locks.ReadInfo, error) {
	session := &lease.Result{RemainingTTL: 10 * 365 * 24 * time.Hour}
	for range lease.MaxClaimsPerLease {
		session.Claims = append(session.Claims, lease.Claim{Name: string(make([]byte, lease.MaxNameLen))})
	}
	return lease.QueryResult{Lease: session}, locks.ReadInfo{}, nil
}

func TestConsulSession_BlockingQuery_DoesNotRetainKeys(t *testing.T) {
	const queries = 50
	synctest.Test(t, func(t *testing.T) {
		api := newAPI(httpapi.Config{Node: largeSessionNode{newFakeNode()}})
		handler := api.Handler()
		before := heapInUse()
		for range queries {
			r := formRequest("GET", "/v1/session/info/00000000-0000-4000-8000-000000000000?index=1", "")
			go handler.ServeHTTP(httptest.NewRecorder(), r.WithContext(t.Context()))
		}
		synctest.Wait()
		if api.BudgetUsage()["watches"][""] == 0 {
			t.Fatal("the queries did not block")
		}
		if each := (heapInUse() - before) / queries; each > 40<<10 {
			t.Errorf("each query retains %d KiB", each>>10)
		}
	})
}
