package httpapi_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/consul"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
	"github.com/sidelock/sidelock/test/support/testca"
)

// A Consul client gives up its lock if the query that monitors it fails.

// heldKeyNode has one key, which a Consul session holds. Its Consul index is always 10.
type heldKeyNode struct{ *fakeNode }

func (heldKeyNode) Query(ctx context.Context, _ lease.Query, _ locks.Consistency) (lease.QueryResult, locks.ReadInfo, error) {
	session := consul.HolderInfo{Session: "00000000-0000-4000-8000-000000000000"}
	holder := lease.Holder{ClaimValue: session.Encode(), ExpiresIn: 10 * 365 * 24 * time.Hour}
	key := lease.ResourceInfo{Name: "web", Index: 5, Holders: []lease.Holder{holder}}
	result := lease.QueryResult{Resource: &key, Resources: []lease.ResourceInfo{key}, LockValuesChangeIndex: 5}
	return result, locks.ReadInfo{}, ctx.Err()
}

func (n heldKeyNode) BlockingQuery(ctx context.Context, q lease.Query, c locks.Consistency, _ uint64,
	wait time.Duration) (lease.QueryResult, locks.ReadInfo, error) {
	select {
	case <-time.After(wait):
	case <-ctx.Done():
	}
	return n.Query(ctx, q, c)
}

func TestConsulMonitor_BudgetExhausted_ReturnsEarly(t *testing.T) {
	for _, exhausted := range []string{"watches", "requests"} {
		for target, want := range map[string]time.Duration{
			"/v1/kv/web?consistent":       0,
			"/v1/kv/web?index=10":         time.Second,
			"/v1/kv/web?recurse&index=10": time.Second,
		} {
			synctest.Test(t, func(t *testing.T) {
				api := newAPI(httpapi.Config{EnableConsul: true, Node: heldKeyNode{newFakeNode()}})
				api.ExhaustBudgets(exhausted, "reads")
				began := time.Now()
				resp := doRequest(t, api.Handler(), formRequest("GET", target, ""))
				if took := time.Since(began); resp.StatusCode != 200 || took != want {
					t.Errorf("%s without %s: status %d after %v, want 200 after %v", target, exhausted, resp.StatusCode, took, want)
				}
			})
		}
	}
}

// stalledWriter is a client that reads nothing until it is disconnected.
type stalledWriter struct {
	*httptest.ResponseRecorder
	disconnected <-chan struct{}
	disconnect   func()
}

func (w stalledWriter) Write([]byte) (int, error) {
	<-w.disconnected
	return 0, http.ErrHandlerTimeout
}

func (w stalledWriter) SetWriteDeadline(at time.Time) error {
	if !at.IsZero() && !at.After(time.Now()) {
		w.disconnect()
	}
	return nil
}

func TestConsulMonitor_AnotherKeyStallsLargeLists_IsServed(t *testing.T) {
	for _, target := range []string{"/v1/kv/other/0?consistent", "/v1/kv/other/?recurse&consistent"} {
		synctest.Test(t, func(t *testing.T) {
			s := newSharedSidecar(t, newStateNode(25, func(context.Context, *lease.QueryResult) {}), 0)
			for range 6 {
				ctx, cancel := context.WithCancel(t.Context())
				w := stalledWriter{httptest.NewRecorder(), ctx.Done(), cancel}
				go s.handler.ServeHTTP(w, withKey(formRequest("GET", "/v1/kv/?recurse", "").WithContext(ctx), greedyKey))
				synctest.Wait()
			}
			if used := s.api.BudgetUsage()["reads"]["team"]; used != 0.75 {
				t.Errorf("the lists use %v of the budget", used)
			}
			if w := s.do(victimKey, formRequest("GET", target, "")); w.Code != 200 {
				t.Errorf("%s: status %d", target, w.Code)
			}
		})
	}
}

func TestConsulMonitor_CertificateExpires_ReconnectsWithoutError(t *testing.T) {
	for _, target := range []string{"/v1/kv/web?index=10", "/v1/kv/web?recurse&index=10"} {
		synctest.Test(t, func(t *testing.T) {
			s := serveMutualTLS(t, httpapi.Config{EnableConsul: true, Node: heldKeyNode{newFakeNode()}})
			conn := s.dialerWith(s.issue(webURI, testca.ExpiresAt(time.Now().Add(4*time.Second))))()
			for closed := false; !closed && !t.Failed(); {
				closed = wantResponseOn(t, conn, getRequest(target), 200, "Session").Close
			}
		})
	}
}
