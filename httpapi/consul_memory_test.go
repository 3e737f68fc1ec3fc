package httpapi_test

import (
	"context"
	"net/http/httptest"
	"runtime"
	"strings"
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

// largeValueNode has a key that never changes. Like a follower, it returns a new copy of the value for each read.
type largeValueNode struct{ *fakeNode }

func (largeValueNode) Query(context.Context, lease.Query, locks.Consistency) (lease.QueryResult, locks.ReadInfo, error) {
	value := &lease.LockValue{Data: strings.Repeat("v", lease.MaxLockValueBytes)}
	return lease.QueryResult{Resource: &lease.ResourceInfo{LockValue: value}}, locks.ReadInfo{}, nil
}

func (largeValueNode) BlockingQuery(ctx context.Context, _ lease.Query, _ locks.Consistency, _ uint64,
	_ time.Duration) (lease.QueryResult, locks.ReadInfo, error) {
	<-ctx.Done()
	return lease.QueryResult{}, locks.ReadInfo{}, ctx.Err()
}

func TestConsul_BlockingQuery_DoesNotRetainOwnResult(t *testing.T) {
	const queries = 20
	const session = "00000000-0000-4000-8000-000000000000"
	for path, newNode := range map[string]func() httpapi.Node{
		"/v1/session/info/" + session: func() httpapi.Node { return largeSessionNode{newFakeNode()} },
		"/v1/kv/large":                func() httpapi.Node { return largeValueNode{newFakeNode()} },
	} {
		synctest.Test(t, func(t *testing.T) {
			api := newAPI(httpapi.Config{EnableConsul: true, Node: newNode()})
			handler := api.Handler()
			before := heapInUse()
			for range queries {
				go handler.ServeHTTP(httptest.NewRecorder(), formRequest("GET", path+"?index=1", "").WithContext(t.Context()))
				synctest.Wait()
				runtime.GC() // sharing must survive a collection
			}
			if api.BudgetUsage()["watches"][""] == 0 {
				t.Fatalf("%s: the queries did not block", path)
			}
			if each := (heapInUse() - before) / queries; each > lease.MaxLockValueBytes {
				t.Errorf("%s: each query retains %d KiB", path, each>>10)
			}
		})
	}
}
