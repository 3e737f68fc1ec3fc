// These tests check over HTTP which requests may create a lease.

package raftnode

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// leaseResponse has the fields of API responses that these tests look at.
type leaseResponse struct {
	status              int
	Code, Detail, Lease string
}

// callAPI sends a request of the form "METHOD TARGET[ BODY]", and decodes the first JSON object of the response.
func (tc *testCluster) callAPI(h *testHost, request string) leaseResponse {
	tc.t.Helper()
	words := append(strings.Fields(request), "")
	r, err := http.NewRequest(words[0], "http://localhost"+APIPort+words[1], strings.NewReader(words[2]))
	if err != nil {
		tc.t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return tc.net.Host("client").Dial(ctx, h.name+APIPort)
		},
	}
	resp, err := transport.RoundTrip(r)
	if err != nil {
		tc.t.Fatal(err)
	}
	defer resp.Body.Close()
	got := leaseResponse{status: resp.StatusCode}
	if err := json.NewDecoder(resp.Body).Decode(&got); err != nil {
		tc.t.Fatalf("%s: %v", request, err)
	}
	return got
}

func (tc *testCluster) wantStatus(h *testHost, status int, request string) leaseResponse {
	tc.t.Helper()
	got := tc.callAPI(h, request)
	if got.status != status {
		tc.t.Fatalf("%s: got %+v, want status %d", request, got, status)
	}
	return got
}

// waysToForgetLeases make a cluster lose every record of the leases that have a TTL of up to a minute.
var waysToForgetLeases = map[string]func(*testCluster){
	"expired long ago": func(tc *testCluster) { tc.sleep(2*time.Minute + 2*lease.TombstoneTTL) },
	"data lost": func(tc *testCluster) {
		for _, h := range tc.hosts {
			h.kill()
			if err := os.RemoveAll(h.dir); err != nil {
				tc.t.Fatal(err)
			}
		}
		tc.appliedLog = newAppliedLog(tc.t)
		for _, h := range tc.hosts {
			h.start()
		}
		tc.awaitReady()
	},
}

// If an acquire revived the lease, its renewals would tell the client that it still has the lock that it acquired first.
func TestAcquire_ForgottenExplicitLease_IsNotRevived(t *testing.T) {
	for name, forget := range waysToForgetLeases {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(tc *testCluster) {
				h := tc.hosts[0]
				var ids []string
				for _, choice := range []string{"", "&lease=" + string(leaseIDFor(lease.ExplicitIDPrefix))} {
					id := tc.wantStatus(h, 201, "POST /v1/leases?ttl=1m"+choice).Lease
					tc.wantStatus(h, 201, "POST /v1/locks/first?mode=shared&lease="+id)
					ids = append(ids, id)
				}

				forget(tc)
				tc.wantStatus(tc.hosts[1], 201, "POST /v1/locks/first?ttl=1h")
				for _, id := range ids {
					for _, request := range []string{
						"POST /v1/locks/second?lease=%s",
						"POST /v1/locks/first?wait=1m&lease=%s",
						"POST /v1/locks/second/hold?lease=%s",
						"POST /v1/locks?names=second&names=third&lease=%s",
						"POST /v1/elections/e?lease=%s",
						"POST /v1/elections/e/hold?lease=%s",
						`POST /v1/pipeline {"id":1,"op":"hold","name":"second","lease":"%s"}`,
						`POST /v1/pipeline {"id":1,"op":"hold","kind":"election","name":"e","lease":"%s"}`,
					} {
						got := tc.callAPI(h, fmt.Sprintf(request, id))
						if got.Code != string(lease.LeaseEnded) || !strings.Contains(got.Detail, "POST /v1/leases") {
							t.Errorf("%s: got %+v, want lease_ended with advice", request, got)
						}
						tc.wantStatus(h, 410, "PUT /v1/leases/"+id)
					}
				}
				if leases := tc.leader().runningNode().StateCounts().Leases; leases != 1 {
					t.Errorf("there are %d leases, want only that of the other client", leases)
				}
			}, withHTTPAPI)
		})
	}
}

func TestLease_RetryAfterUnknownOutcome_CreatesOneLease(t *testing.T) {
	for _, c := range []struct {
		name, path string
		chosenID   lease.ID
	}{
		{"generated explicit ID", "/v1/leases", ""},
		{"chosen explicit ID", "/v1/leases", leaseIDFor(lease.ExplicitIDPrefix)},
		{"generated implicit ID", "/v1/locks/l", ""},
		{"chosen implicit ID", "/v1/locks/l", leaseIDFor("a")},
	} {
		for lost, retryStatus := range map[string]int{"request": 201, "response": 200} {
			t.Run(c.name+", "+lost+" lost", func(t *testing.T) {
				runCluster(t, 3, func(tc *testCluster) {
					leader, follower := tc.leader(), tc.follower()
					tc.mustAcquire(follower, lockCommand("warm", "warm", time.Hour, 1)) // opens a session
					for _, other := range tc.otherHostNames(follower) {
						if lost == "request" {
							tc.net.Cut(follower.name, other)
						} else {
							tc.net.Cut(other, follower.name)
						}
					}
					request := "POST " + c.path + "?ttl=1m"
					first := request
					if c.chosenID != "" {
						first += "&lease=" + string(c.chosenID)
					}
					id := tc.wantStatus(follower, 504, first).Lease
					if c.chosenID != "" && id != string(c.chosenID) {
						t.Errorf("the error has the ID %q, want %q", id, c.chosenID)
					}
					tc.wantStatus(leader, retryStatus, request+"&lease="+id)
					tc.wantStatus(leader, 200, request+"&lease="+id)
					tc.wantStatus(leader, 200, "PUT /v1/leases/"+id)
				}, withHTTPAPI)
			})
		}
	}
}

// Each request is applied, but its client disconnects before the response arrives. The checker rejects any error other
// than outcome_unknown (P10), even if another renewal of the same lease could explain the entry in the log.
func TestRenewAndRelease_ResponseLost_OutcomeIsUnknown(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		c := &testClient{cluster: tc, history: newHistory(), name: "client"}
		f, claim := tc.follower(), lockClaim("l", "holder")
		tc.mustAcquire(f, lockCommand("l", "holder", time.Hour, 1))
		tc.net.Delay(tc.leader().name, f.name, 100*time.Millisecond)
		renew := &lease.Renew{ClaimRef: claim}
		for _, cmd := range []lease.Command{renew, renew, &lease.Release{ClaimRef: claim}} {
			if got := c.sendVia(f, f.runningNode(), cmd, 0, 50*time.Millisecond); got.err == nil {
				t.Fatalf("the response to the %v arrived: %+v", got.op, got.out)
			}
		}
		c.history.check(t, tc.appliedLog)
	})
}
