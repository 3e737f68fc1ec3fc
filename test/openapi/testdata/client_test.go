// These tests compile only next to the generated client. Run them with `go test -tags e2e ./test/openapi`.
package sidelock

import (
	"encoding/json"
	"flag"
	"net/http"
	"testing"

	// These imports keep the generated client's dependencies in go.mod.
	_ "github.com/oapi-codegen/runtime"
	_ "go.yaml.in/yaml/v3"
)

var server = flag.String("server", "", "the URL of a running node")

var longTTL = new("1h")

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func want[T comparable](t *testing.T, what string, got, expected T) {
	t.Helper()
	if got != expected {
		t.Fatalf("%s = %v, want %v", what, got, expected)
	}
}

// statusLogger logs each status, which explains the failure if the response that a test expects is nil.
type statusLogger struct{ t *testing.T }

func (l statusLogger) Do(req *http.Request) (*http.Response, error) {
	resp, err := http.DefaultClient.Do(req)
	if err == nil {
		l.t.Log(req.Method, req.URL.RequestURI(), resp.Status)
	}
	return resp, err
}

func newTestClient(t *testing.T) *ClientWithResponses {
	return must(NewClientWithResponses(*server, WithHTTPClient(statusLogger{t})))
}

func TestLease(t *testing.T) {
	c, ctx := newTestClient(t), t.Context()
	id := must(c.LeaseCreateWithResponse(ctx, nil, CreateLeaseRequest{Ttl: longTTL})).JSON201.Lease
	grant := must(c.LockAcquireWithResponse(ctx, "leased", nil, AcquireRequest{Lease: &id})).JSON201
	leader := must(c.ElectionCampaignWithResponse(ctx, "leased", nil, CampaignRequest{Lease: &id})).JSON201
	want(t, "valid after a renewal", must(c.LeaseRenewWithResponse(ctx, id, RenewLeaseRequest{})).JSON200.ValidForMs > 0, true)

	lease := must(c.LeaseGetWithResponse(ctx, id, nil)).JSON200
	want(t, "lock token", lease.Locks[0].Token, grant.Token)
	want(t, "election token", lease.Elections[0].Token, *leader.Token)

	want(t, "state", must(c.LeaseReleaseWithResponse(ctx, id)).JSON200.State, "released")
	want(t, "code", must(c.LeaseRenewWithResponse(ctx, id, RenewLeaseRequest{})).ApplicationproblemJSON410.Code, "lease_ended")
}

func TestLock(t *testing.T) {
	c, ctx := newTestClient(t), t.Context()
	const name = "jobs/nightly report"
	request := AcquireRequest{Owner: new("web-0"), Ttl: longTTL, Metadata: &Metadata{"zone": "a"}}
	grant := must(c.LockAcquireWithResponse(ctx, name, nil, request)).JSON201
	want(t, "name", grant.Name, name)
	want(t, "holder", must(c.LockHolderWithResponse(ctx, name, grant.Token, nil)).JSON200.Owner, "web-0")
	renewed := must(c.LockRenewWithResponse(ctx, name, &LockRenewParams{SidelockLease: &grant.Lease}, RenewRequest{})).JSON200
	want[int64](t, "token", renewed.Token, grant.Token)

	held := must(c.LockAcquireWithResponse(ctx, name, nil, AcquireRequest{})).ApplicationproblemJSON423
	want(t, "code", held.Code, "lock_held")
	want(t, "holder in the error", (*held.Holders)[0].Owner, "web-0")

	write := PutValueRequest{Token: &grant.Token, ValueBase64: new([]byte("\xff\x00"))}
	want(t, "state", must(c.ValuePutWithResponse(ctx, name, write)).JSON200.State, "stored")
	want(t, "value", string(must(c.ValueGetWithResponse(ctx, name, &ValueGetParams{Raw: new(true)})).Body), "\xff\x00")

	want(t, "state", must(c.LockReleaseWithResponse(ctx, name, nil, ReleaseRequest{Lease: &grant.Lease})).JSON200.State, "released")
	want(t, "code", must(c.ValuePutWithResponse(ctx, name, write)).ApplicationproblemJSON412.Code, "stale_token")
	list := must(c.LockListWithResponse(ctx, &LockListParams{Prefix: new("jobs/"), All: new(true)})).JSON200
	want(t, "listed lock", list.Locks[0].Name, name)
}

func TestSharedLock(t *testing.T) {
	c, ctx := newTestClient(t), t.Context()
	request := AcquireRequest{Mode: new(AcquireRequestMode("shared")), Ttl: longTTL}
	for range 2 {
		want(t, "limit", must(c.LockAcquireWithResponse(ctx, "shared", nil, request)).JSON201.Limit, nil)
	}
	want(t, "holders", len(must(c.LockGetWithResponse(ctx, "shared", nil)).JSON200.Holders), 2)
}

func TestElection(t *testing.T) {
	c, ctx := newTestClient(t), t.Context()
	want(t, "leader", must(c.ElectionGetWithResponse(ctx, "db", nil)).JSON200.Leader, nil)
	first := must(c.ElectionCampaignWithResponse(ctx, "db", nil, CampaignRequest{Ttl: longTTL})).JSON201
	second := must(c.ElectionCampaignWithResponse(ctx, "db", nil, CampaignRequest{Ttl: longTTL, Value: new("b:80")})).JSON201
	want(t, "first candidate", first.State, "leading")
	want(t, "token of the standby", second.Token, nil)

	want(t, "state", must(c.ElectionReleaseWithResponse(ctx, "db", nil, ReleaseRequest{Lease: &first.Lease})).JSON200.State, "released")
	second = must(c.ElectionRenewWithResponse(ctx, "db", nil, RenewCandidacyRequest{Lease: &second.Lease})).JSON200
	want(t, "token increased", *second.Token > *first.Token, true)
	want(t, "value", must(c.ElectionGetWithResponse(ctx, "db", nil)).JSON200.Leader.Value, "b:80")
}

func TestHoldStream(t *testing.T) {
	resp := must(newTestClient(t).LockHold(t.Context(), "streamed", nil, AcquireRequest{Ttl: longTTL}))
	defer resp.Body.Close()
	var event struct{ Event string }
	want(t, "error", json.NewDecoder(resp.Body).Decode(&event), nil)
	want(t, "event", event.Event, "held")
}

func TestErrors(t *testing.T) {
	c, ctx := newTestClient(t), t.Context()
	invalid := must(c.LockAcquireWithResponse(ctx, "unused", nil, AcquireRequest{Ttl: new("soon")})).ApplicationproblemJSON400
	want(t, "code", invalid.Code, "invalid_request")
	want(t, "param", *invalid.Param, "ttl")
	want(t, "code", must(c.ValueGetWithResponse(ctx, "unused", nil)).ApplicationproblemJSON404.Code, "no_value")
	forced := must(c.LockForceReleaseWithResponse(ctx, "unused", 1, ForceReleaseRequest{Message: "stuck"}))
	want(t, "code", forced.ApplicationproblemJSON403.Code, "forbidden")
}
