// These tests cover the deadline that a plain HTTP client gets from real nodes after it has waited.

package raftnode

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
)

// plainResponse is the response to a request that was sent to a node's HTTP API.
type plainResponse struct {
	api.LockGrant
	age time.Duration // from sending the request to receiving the response
}

// sendPlain returns the zero value if the request fails.
func (h *testHost) sendPlain(ctx context.Context, method, target string) (r plainResponse) {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return h.cluster.net.Host("client").Dial(ctx, h.name+APIPort)
	}}
	req, _ := http.NewRequestWithContext(ctx, method, "http://localhost"+target, nil) // the arguments are constants
	sentAt := time.Now()
	if resp, err := transport.RoundTrip(req); err == nil {
		defer resp.Body.Close()
		_ = json.NewDecoder(resp.Body).Decode(&r.LockGrant)
		r.age = time.Since(sentAt)
	}
	return r
}

// wantUsableGrant checks that the deadline is most of a TTL away, and that at_ms does not exceed the request's age.
func (r plainResponse) wantUsableGrant(t *testing.T) {
	t.Helper()
	left := (r.At + r.ValidFor).Duration() - r.age
	if r.Token == 0 || r.At.Duration() > r.age || left < r.TTL.Duration()/2 || left > r.TTL.Duration() {
		t.Errorf("got %+v after %v, which leaves %v", r.LockGrant, r.age, left)
	}
}

const plainWaiterLease = "lease=lease-of-the-plain-waiter"

func TestDeadline_WaitExceedsTTL_GrantIsUsable(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		ctx, h := tc.t.Context(), tc.follower()
		h.sendPlain(ctx, "POST", "/v1/locks/a?ttl=20s")
		h.sendPlain(ctx, "POST", "/v1/locks/a?ttl=5s&wait=1m").wantUsableGrant(tc.t)

		h.sendPlain(ctx, "POST", "/v1/elections/e?ttl=20s")
		h.sendPlain(ctx, "POST", "/v1/elections/e?ttl=5s&"+plainWaiterLease)
		h.sendPlain(ctx, "PUT", "/v1/elections/e?wait=1m&"+plainWaiterLease).wantUsableGrant(tc.t)
	}, withHTTPAPI)
}

// A retry keeps the position of the first request, but its client counts from when it sent the retry.
func TestDeadline_WaiterRetries_CountsOnlyTheRetry(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		const acquire = "/v1/locks/a?ttl=5s&wait=1m&" + plainWaiterLease
		h := tc.follower()
		h.sendPlain(tc.t.Context(), "POST", "/v1/locks/a?ttl=20s")
		h.sendPlain(timeoutCtx(12*time.Second), "POST", acquire)
		h.sendPlain(tc.t.Context(), "POST", acquire).wantUsableGrant(tc.t)
	}, withHTTPAPI)
}
