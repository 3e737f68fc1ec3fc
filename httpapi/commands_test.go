package httpapi_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

const clientLeaseID = "0123456789abcdefABCDEF"

func formRequest(method, target, body string) *http.Request {
	r := httptest.NewRequest(method, "http://localhost:5625"+target, strings.NewReader(body))
	if body != "" {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	return r
}

func TestRequests_MapToCommands(t *testing.T) {
	pairs := []lease.Pair{{Key: "a", Value: "1"}, {Key: "b", Value: "2"}}
	for _, tc := range []struct {
		method, target, body string
		want                 lease.Command // a generated Lease and the Attempt are checked separately
	}{
		{"POST", "/v1/locks/deploy", "", lease.Command{Op: lease.OpAcquire, Space: lease.Locks, Name: "deploy", Owner: "n1", TTL: 15 * time.Second, Limit: 1}},
		{"POST", "/v1/locks/deploy", "owner=web-0&ttl=1m&limit=1&round=mon&max_attempts=2&metadata.b=2&metadata.a=1&lease=" + clientLeaseID, lease.Command{Op: lease.OpAcquire, Space: lease.Locks,
			Name: "deploy", Lease: clientLeaseID, Owner: "web-0", TTL: time.Minute, Limit: 1, Round: &lease.RoundRequest{Name: "mon", MaxRuns: 2}, Metadata: pairs,
			Fields: lease.FieldLease | lease.FieldOwner | lease.FieldTTL | lease.FieldLimit | lease.FieldRound | lease.FieldMetadata}},
		{"POST", "/v1/locks/deploy", "mode=shared", lease.Command{Op: lease.OpAcquire, Space: lease.Locks, Name: "deploy", Owner: "n1", TTL: 15 * time.Second, Fields: lease.FieldLimit}},
		{"POST", "/v1/locks/deploy", "mode=exclusive", lease.Command{Op: lease.OpAcquire, Space: lease.Locks, Name: "deploy", Owner: "n1", TTL: 15 * time.Second, Limit: 1, Fields: lease.FieldLimit}},
		{"POST", "/v1/locks/deploy", "wait=30s", lease.Command{Op: lease.OpAcquire, Space: lease.Locks, Name: "deploy", Owner: "n1", TTL: 15 * time.Second, Limit: 1, Wait: true}},
		{"PUT", "/v1/locks/deploy", "lease=" + clientLeaseID, lease.Command{Op: lease.OpRenew, Space: lease.Locks, Name: "deploy", Lease: clientLeaseID}},
		{"DELETE", "/v1/locks/deploy", "lease=" + clientLeaseID, lease.Command{Op: lease.OpRelease, Space: lease.Locks, Name: "deploy", Lease: clientLeaseID}},
		{"DELETE", "/v1/locks/deploy?token=42", "lease=" + clientLeaseID, lease.Command{Op: lease.OpRelease, Space: lease.Locks, Name: "deploy", Lease: clientLeaseID, Token: 42}},
		{"DELETE", "/v1/locks/deploy?not_started=true", "lease=" + clientLeaseID, lease.Command{Op: lease.OpRelease, Space: lease.Locks, Name: "deploy", Lease: clientLeaseID, NotStarted: true}},
		{"DELETE", "/v1/locks/deploy?exit_code=0", "lease=" + clientLeaseID, lease.Command{Op: lease.OpRelease, Space: lease.Locks, Name: "deploy", Lease: clientLeaseID, ExitCode: new(uint8(0))}},
		{"PUT", "/v1/values/deploy", "value=row+4%0A", lease.Command{Op: lease.OpStore, Name: "deploy", Write: &lease.Write{Data: "row 4\n"}}},
		{"PUT", "/v1/values/deploy?token=42&version=0", "value=", lease.Command{Op: lease.OpStore, Name: "deploy", Token: 42, IfVersion: new(lease.Version(0)), Write: &lease.Write{}}},
		{"DELETE", "/v1/values/deploy?version=7", "", lease.Command{Op: lease.OpStore, Name: "deploy", IfVersion: new(lease.Version(7))}},
		{"POST", "/v1/leases", "", lease.Command{Op: lease.OpCreateLease, Owner: "n1", TTL: 15 * time.Second}},
		{"POST", "/v1/leases", "ttl=1h&owner=x&lease=" + clientLeaseID, lease.Command{Op: lease.OpCreateLease, Lease: clientLeaseID, Owner: "x", TTL: time.Hour,
			Fields: lease.FieldLease | lease.FieldOwner | lease.FieldTTL}},
		{"PUT", "/v1/leases/" + clientLeaseID, "", lease.Command{Op: lease.OpRenewLease, Lease: clientLeaseID}},
		{"DELETE", "/v1/leases/" + clientLeaseID, "", lease.Command{Op: lease.OpRevokeLease, Lease: clientLeaseID}},
		{"POST", "/v1/elections/boss", "", lease.Command{Op: lease.OpAcquire, Space: lease.Elections, Name: "boss", Owner: "n1", TTL: 15 * time.Second, Limit: 1, Wait: true}},
		{"POST", "/v1/elections/boss", "value=", lease.Command{Op: lease.OpAcquire, Space: lease.Elections, Name: "boss", Owner: "n1", TTL: 15 * time.Second, Limit: 1, Wait: true,
			Fields: lease.FieldValue}},
		{"PUT", "/v1/elections/boss", "lease=" + clientLeaseID, lease.Command{Op: lease.OpRenew, Space: lease.Elections, Name: "boss", Lease: clientLeaseID}},
		{"PUT", "/v1/elections/boss", "value=v2&lease=" + clientLeaseID, lease.Command{Op: lease.OpRenew, Space: lease.Elections, Name: "boss", Lease: clientLeaseID, Value: "v2", Fields: lease.FieldValue}},
		{"DELETE", "/v1/elections/boss", "lease=" + clientLeaseID, lease.Command{Op: lease.OpRelease, Space: lease.Elections, Name: "boss", Lease: clientLeaseID}},
	} {
		t.Run(tc.method+" "+tc.target+" "+tc.body, func(t *testing.T) {
			node := newFakeNode()
			resp := doRequest(t, httpapi.New(httpapi.Config{Node: node}).Handler(), formRequest(tc.method, tc.target, tc.body))
			if resp.StatusCode >= 300 {
				t.Fatalf("status %d", resp.StatusCode)
			}
			got := node.lastCommand(t)
			if got.Op == lease.OpAcquire && got.Attempt == 0 {
				t.Error("the attempt has no number")
			}
			got.Attempt = 0
			if tc.want.Lease == "" && got.Op != lease.OpStore {
				if !regexp.MustCompile(`^sl_[A-Z2-7]{26}$`).MatchString(string(got.Lease)) || lease.ValidateLeaseID(got.Lease) != nil {
					t.Errorf("drawn lease ID: %q", got.Lease)
				}
				got.Lease = ""
			}
			if !reflect.DeepEqual(got, tc.want) {
				t.Errorf("\n got %+v\nwant %+v", got, tc.want)
			}
		})
	}
}

func TestRequestDeadline_IsTimeoutPlusWait(t *testing.T) {
	node := newFakeNode()
	var left, wait time.Duration
	see := func(ctx context.Context) {
		deadline, ok := ctx.Deadline()
		if !ok {
			t.Error("no deadline")
		}
		left = time.Until(deadline)
	}
	node.do = func(ctx context.Context, c lease.Command) (locks.TimedResult, error) {
		see(ctx)
		return grantedResult(c), nil
	}
	node.acquire = func(ctx context.Context, c lease.Command, w time.Duration) (locks.TimedResult, error) {
		see(ctx)
		wait = max(wait, w)
		return grantedResult(c), nil
	}
	h := httpapi.New(httpapi.Config{Node: node}).Handler()
	for body, want := range map[string]time.Duration{"": 5 * time.Second, "wait=0": 5 * time.Second,
		"wait=1m": 65 * time.Second} {
		doRequest(t, h, formRequest("POST", "/v1/locks/a", body))
		if left > want || left < want-4*time.Second {
			t.Errorf("%q: %v left, want %v", body, left, want)
		}
	}
	if wait != time.Minute {
		t.Errorf("node got wait = %v, want 1m", wait)
	}
}

func TestRequests_MapToQueries(t *testing.T) {
	for target, want := range map[string]lease.Query{
		"/v1/locks/a":                 {Kind: lease.QueryResource, Space: lease.Locks, Name: "a"},
		"/v1/locks/a/holders/7":       {Kind: lease.QueryResource, Space: lease.Locks, Name: "a", Token: 7},
		"/v1/locks":                   {Kind: lease.QueryList, Space: lease.Locks, Limit: lease.DefaultListLimit, InUse: true},
		"/v1/locks?all=1":             {Kind: lease.QueryList, Space: lease.Locks, Limit: lease.DefaultListLimit},
		"/v1/values?prefix=a":         {Kind: lease.QueryList, Space: lease.Locks, Limit: lease.DefaultListLimit, Prefix: "a", Values: true},
		"/v1/elections/a":             {Kind: lease.QueryResource, Space: lease.Elections, Name: "a"},
		"/v1/leases/" + clientLeaseID: {Kind: lease.QueryLease, Lease: clientLeaseID},
		"/v1/elections?page_size=2":   {Kind: lease.QueryList, Space: lease.Elections, Limit: 2, InUse: true},
		"/v1/locks?prefix=app.&after=app.b&page_size=1000": {Kind: lease.QueryList, Space: lease.Locks, Prefix: "app.", After: "app.b", Limit: 1000, InUse: true},
	} {
		for _, local := range []bool{false, true} {
			node := newFakeNode()
			var got lease.Query
			var how locks.Consistency
			status := node.status
			node.query = func(ctx context.Context, q lease.Query, c locks.Consistency) (lease.QueryResult, locks.ReadInfo,
				error) {
				got, how = q, c
				return (&fakeNode{status: status}).Query(ctx, q, c)
			}
			full := target
			if local {
				full += map[bool]string{true: "&", false: "?"}[strings.Contains(target, "?")] + "consistency=local"
			}
			resp := doRequest(t, httpapi.New(httpapi.Config{Node: node}).Handler(), formRequest("GET", full, ""))
			if got != want || (how == locks.Local) != local {
				t.Errorf("%s: %+v, local %v", full, got, how == locks.Local)
			}
			if resp.Header.Get("Sidelock-Index") != "913" || resp.Header.Get("Sidelock-Node") != "n1" {
				t.Errorf("%s: headers %v", full, resp.Header)
			}
			if got := resp.Header.Get("Sidelock-Staleness-Ms"); (got == "7") != local {
				t.Errorf("%s: staleness %q", full, got)
			}
		}
	}
}
