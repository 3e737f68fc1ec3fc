package httpapi_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
	"github.com/sidelock/sidelock/test/support/apitest"
)

func TestListClients_SortsJeopardyFirst(t *testing.T) {
	node := newFakeNode()
	node.clients = []locks.ActiveClient{
		{ResourceKind: lease.KindLock, Name: "job.a", Owner: "web-0", HoldState: locks.HoldState{ClaimState: lease.ClaimHolding, Token: 7, TTL: 10 * time.Second, ValidFor: 8 * time.Second}},
		{ResourceKind: lease.KindLock, Name: "job.b", Owner: "web-1", IsWaitingRequest: true, HoldState: locks.HoldState{ClaimState: lease.ClaimWaiting, QueuePosition: 2, TTL: 10 * time.Second}},
		{ResourceKind: lease.KindElection, Name: "job.c", Owner: "web-2", HoldState: locks.HoldState{ClaimState: lease.ClaimHolding, Token: 8, TTL: 10 * time.Second, ValidFor: 4 * time.Second}},
		{ResourceKind: lease.KindLock, Name: "other", Owner: "web-3", HoldState: locks.HoldState{ClaimState: lease.ClaimHolding, Token: 9, TTL: 10 * time.Second, ValidFor: time.Second, LastRenewalCode: raftnode.CodeNoLeader}},
	}
	node.losses = []locks.LostGrant{
		{ResourceKind: lease.KindLock, Name: "job.d", Owner: "web-4", Token: 6, Reason: "expired", LastRenewalCode: raftnode.CodeNoQuorum, SinceLoss: 1500 * time.Millisecond},
		{ResourceKind: lease.KindElection, Name: "other.2", Owner: "web-5", Token: 5, Reason: "force_released", Message: "it hung", SinceLoss: time.Minute},
	}
	ring := newKeyring(t, "keys:\n  - {name: job, key: "+apitest.TeamReadWriteKey+", verbs: [read], prefixes: [job]}\n")
	for _, tc := range []struct {
		target, order string
		keyed         bool
		status        int
	}{
		{"/v1/clients", "job.c other job.a job.b job.d other.2", false, 200},
		{"/v1/clients?page_size=1", "job.c job.d other.2", false, 200},
		{"/v1/clients?prefix=job.", "job.c job.a job.b job.d", false, 200},
		{"/v1/clients?prefix=none", "", false, 200},
		{"/v1/clients", "job.c job.a job.b job.d", true, 200},
		{"/v1/clients?prefix=other", "", true, 403},
	} {
		c := httpapi.Config{Node: node}
		r := formRequest("GET", tc.target, "")
		if tc.keyed {
			c.Keys = ring
			r.Header.Set("Authorization", "Bearer "+apitest.TeamReadWriteKey)
		}
		resp := doRequest(t, httpapi.New(c).Handler(), r)
		body, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != tc.status {
			t.Errorf("%s: %d %s %v", tc.target, resp.StatusCode, body, err)
			continue
		}
		var order []string
		for _, part := range strings.Split(string(body), `"name":"`)[1:] {
			name, _, _ := strings.Cut(part, `"`)
			order = append(order, name)
		}
		if got := strings.Join(order, " "); got != tc.order {
			t.Errorf("%s: %s, want %s", tc.target, got, tc.order)
		}
	}
	resp := doRequest(t, httpapi.New(httpapi.Config{Node: node}).Handler(), formRequest(http.MethodGet, "/v1/clients", ""))
	body, _ := io.ReadAll(resp.Body)
	for _, part := range []string{
		`{"kind":"election","name":"job.c","owner":"web-2","state":"leading","stream":true,"position":0,"token":8,"ttl_ms":10000,"valid_for_ms":4000,"jeopardy":true,"reason":"no_quorum"}`,
		`"state":"held","stream":true,"position":0,"token":9,"ttl_ms":10000,"valid_for_ms":1000,"jeopardy":true,"reason":"no_leader"}`,
		`"state":"queued","stream":false,"position":2,"token":null,"ttl_ms":10000,"valid_for_ms":null,"jeopardy":false,"reason":null}`,
		`"total":4,"in_jeopardy":2,"lost":[{"kind":"lock","name":"job.d","owner":"web-4","token":6,"reason":"expired","message":null,"renew_error":"no_quorum","lost_ago_ms":1500},` +
			`{"kind":"election","name":"other.2","owner":"web-5","token":5,"reason":"force_released","message":"it hung","renew_error":null,"lost_ago_ms":60000}]}`,
	} {
		if !strings.Contains(string(body), part) {
			t.Errorf("%s\nis not in\n%s", part, body)
		}
	}
}

// This test is not parallel, because it counts the allocations of the whole process.
func TestListClients_ManyClients_StaysWithinReservation(t *testing.T) {
	const count, reservedBytes = 50_000, 4 << 20
	node := newFakeNode()
	for i := range count {
		name := fmt.Sprintf("%05d", i*7919%count) // a permutation
		node.clients = append(node.clients, locks.ActiveClient{ResourceKind: lease.KindLock, Name: name})
	}
	handler := httpapi.New(httpapi.Config{Node: node}).Handler()
	resp := httptest.NewRecorder()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	handler.ServeHTTP(resp, formRequest(http.MethodGet, "/v1/clients?page_size=10", ""))
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; got > reservedBytes {
		t.Errorf("the request allocated %d bytes, want at most %d", got, reservedBytes)
	}
	var list api.ClientList
	if err := json.Unmarshal(resp.Body.Bytes(), &list); err != nil || list.Total != count || len(list.Clients) != 10 {
		t.Fatalf("got %s, %v; want 10 of %d clients", resp.Body, err, count)
	}
	for i, c := range list.Clients {
		if want := fmt.Sprintf("%05d", i); c.Name != want {
			t.Errorf("client %d is %s, want %s", i, c.Name, want)
		}
	}
}
