package httpapi_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

func TestListLeases_KeyWithPrefix_SeesNoIDsOrOtherNames(t *testing.T) {
	state := newSharedGrantFixture(t).state
	node := newFakeNode()
	node.query = func(_ context.Context, q lease.Query, _ locks.Consistency) (lease.QueryResult, locks.ReadInfo, error) {
		return state.Query(q), locks.ReadInfo{}, nil
	}
	handler := httpapi.New(httpapi.Config{Node: node,
		Keys: newKeyring(t, "keys: [{name: web, key: "+webAdminKey+", verbs: [read], prefixes: [web]}]")}).Handler()
	resp := doRequest(t, handler, withKey(formRequest("GET", "/v1/leases?page_size=1", ""), webAdminKey))
	data, err := io.ReadAll(resp.Body)
	if body := string(data); err != nil || !strings.Contains(body, "web.shared") || !strings.Contains(body, `"ttl_ms":3600000`) ||
		strings.Contains(body, "pay") || strings.Contains(body, clientLeaseID) {
		t.Errorf("got %s, %v", body, err)
	}
	wantRejection(t, doRequest(t, handler, withKey(formRequest("GET", "/v1/leases?prefix=pay", ""), webAdminKey)), 403, "forbidden")
	wantRejection(t, doRequest(t, handler, withKey(formRequest("GET", "/v1/leases?after=web", ""), webAdminKey)), 400, "invalid_request")
}

func TestCreateLease_InvalidID_IsRejectedWithExample(t *testing.T) {
	handler := httpapi.New(httpapi.Config{Node: newFakeNode()}).Handler()
	random := func(n int) string { return strings.Repeat("a", n) }
	for id, valid := range map[string]bool{
		"batch":                           false,
		random(40):                        false,
		"sl_" + random(26):                false,
		"sl_other-" + random(36):          false,
		"sl_explicit-" + random(21):       false,
		"sl_explicit-" + random(22):       true,
		"sl_explicit-" + random(52):       true,
		"sl_explicit-" + random(53):       false,
		"sl_explicit-" + random(22) + ".": false,
	} {
		inHeader := formRequest("POST", "/v1/leases", "")
		inHeader.Header.Set("Sidelock-Lease", id)
		for _, r := range []*http.Request{formRequest("POST", "/v1/leases", "lease="+id), inHeader} {
			resp := doRequest(t, handler, r)
			body, _ := io.ReadAll(resp.Body)
			explained := strings.Contains(string(body), `"param":"lease"`) && strings.Contains(string(body), "sl_explicit-$(uuidgen)")
			if valid && resp.StatusCode != 201 || !valid && (resp.StatusCode != 400 || !explained) {
				t.Errorf("%s: got %d %s", id, resp.StatusCode, body)
			}
		}
	}
}
