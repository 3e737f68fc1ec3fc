package httpapi_test

import (
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

func TestHistory_ReportsOwnerTimeAndReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode()
		n.query = func(_ context.Context, q lease.Query,
			_ locks.Consistency) (lease.QueryResult, locks.ReadInfo, error) {
			past := []lease.Event{
				{Type: lease.EventGranted, Owner: "web-0", Token: 17, ViaNode: "n1", WallMicros: time.Now().Add(-time.Hour).UnixMicro()},
				{Type: lease.EventForceReleased, Owner: "web-0", Token: 17, ViaNode: "n1", WaitedFor: 2 * time.Second, HeldFor: 59 * time.Second, LastRenewedAgo: 4 * time.Second, Message: "stuck"},
			}
			if q.Type != lease.QueryHistory || q.Kind != lease.KindElection || q.Name != "boss" {
				t.Errorf("asked %+v", q)
			}
			return lease.QueryResult{Index: 913, Resource: &lease.ResourceInfo{Name: q.Name, Index: 912}, History: past, AbnormalEvents: past[1:]},
				locks.ReadInfo{Index: 913}, nil
		}
		resp := doRequest(t, httpapi.New(httpapi.Config{Node: n}).Handler(), formRequest("GET", "/v1/elections/boss/history", ""))
		body, _ := io.ReadAll(resp.Body)
		var first struct {
			Events []struct {
				Ago int64 `json:"ago_ms"`
			}
		}
		// The event was an hour ago, although cluster time has stood still since then.
		if err := json.Unmarshal(body, &first); err != nil || len(first.Events) != 2 ||
			first.Events[0].Ago != 3_600_000 {
			t.Errorf("%v %s", err, body)
		}
		for _, part := range []string{`"name":"boss"`, `"waited_ms":2000,"held_ms":59000,"last_renewed_ago_ms":4000,"message":"stuck"`,
			`"abnormal_events":[{"event":"force_released"`, `"index":912`} {
			if !strings.Contains(string(body), part) {
				t.Errorf("%s is not in %s", part, body)
			}
		}
	})
}

func TestBlockingQuery_PassesWaitAndIndex(t *testing.T) {
	n := newFakeNode()
	h := httpapi.New(httpapi.Config{Node: n}).Handler()
	for _, path := range []string{"/v1/locks/a", "/v1/elections/a"} {
		n.after, n.waited = 0, 0
		if resp := doRequest(t, h, formRequest("GET", path+"?index=912&wait=30s", "")); resp.StatusCode != 200 || n.after != 912 ||
			n.waited != 30*time.Second {
			t.Errorf("%s: status %d, after %d, for %v", path, resp.StatusCode, n.after, n.waited)
		}
	}
	n.waited = 0
	if resp := doRequest(t, h, formRequest("PUT", "/v1/elections/a", "wait=5s&lease="+clientLeaseID)); resp.StatusCode != 200 ||
		n.waited != 5*time.Second {
		t.Errorf("a renewal: status %d, for %v", resp.StatusCode, n.waited)
	}
}
