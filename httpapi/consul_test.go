package httpapi_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/consul"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
	"github.com/sidelock/sidelock/test/support/apitest"
)

const consulSession = "0a0a0a0a-0000-4000-8000-000000000000"

func TestConsul_Disabled_EveryPathNamesTheFlag(t *testing.T) {
	open := httpapi.New(httpapi.Config{Node: newFakeNode()})
	keyed := httpapi.New(httpapi.Config{Node: newFakeNode(), Keys: newKeyring(t, apitest.AuthFile)})
	for _, h := range []http.Handler{open.Handler(), open.UnixSocketHandler(), open.AdminHandler(), keyed.Handler()} {
		for _, path := range []string{"kv", "kv/", "kv/a%2Fb", "txn", "session/info/" + consulSession, "session/list", "catalog/nodes"} {
			for _, method := range []string{"GET", "PUT", "POST", "DELETE"} {
				r := formRequest(method, "/v1/"+path, "")
				r.Header.Set("X-Consul-Token", apitest.ReadKey)
				w := httptest.NewRecorder() // bypass doRequest, because openapi.yaml lists only some of these requests
				h.ServeHTTP(w, r)
				if w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), "--enable-consul-api") {
					t.Errorf("%s %s: %d %s", method, path, w.Code, w.Body)
				}
			}
		}
	}
	if resp := doRequest(t, keyed.Handler(), formRequest("GET", "/v1/kv/a", "")); resp.StatusCode != http.StatusUnauthorized {
		t.Errorf("without a key: status %d", resp.StatusCode)
	}
}

func TestConsul_Keys_MatchOpenAPI(t *testing.T) {
	node := newFakeNode()
	node.query = func(_ context.Context, q lease.Query, _ locks.Consistency) (lease.QueryResult, locks.ReadInfo, error) {
		grant := consul.HolderInfo{Session: consulSession, LockDelay: consul.MinLockDelay}
		holder := lease.Holder{Token: 17, ClaimValue: grant.Encode(), ExpiresIn: time.Minute}
		in := lease.ResourceInfo{Name: "app/lock", Index: 900, Holders: []lease.Holder{holder}, LockValue: &lease.LockValue{Data: "me", CreateIndex: 700}}
		if q.Type == lease.QueryList {
			return lease.QueryResult{LockValuesChangeIndex: 900, Resources: []lease.ResourceInfo{in, {Name: "app/next", Index: 800, LockValue: in.LockValue}}}, locks.ReadInfo{}, nil
		}
		return lease.QueryResult{Resource: &in}, locks.ReadInfo{}, nil
	}
	h := httpapi.New(httpapi.Config{EnableConsul: true, Node: node, Clock: new(manualClock)}).Handler()
	const entry = `{"LockIndex":17,"Key":"app/lock","Flags":0,"Value":"bWU=","Session":"` + consulSession +
		`","CreateIndex":1400,"ModifyIndex":1800}`
	for path, want := range map[string]string{
		"app/lock":     "[" + entry + "]\n",
		"/app/lock":    "[" + entry + "]\n",
		"%2F/app/lock": "[" + entry + "]\n",
		"app/lock?raw": "me",
		"app?keys":     `["app/lock","app/next"]` + "\n",
		"app/?recurse": "[" + entry + `,{"LockIndex":0,"Key":"app/next","Flags":0,"Value":"bWU=","CreateIndex":1400,"ModifyIndex":1600}]` + "\n",
	} {
		resp := doRequest(t, h, formRequest("GET", "/v1/kv/"+path, ""))
		body, _ := io.ReadAll(resp.Body)
		if resp.StatusCode != http.StatusOK || resp.Header.Get("X-Consul-Index") != "1800" || string(body) != want {
			t.Errorf("%s: status %d, header %v, %s", path, resp.StatusCode, resp.Header, body)
		}
	}
}

func TestConsul_StatusCodes_MatchOpenAPI(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newFakeNode()
		node.query = func(ctx context.Context, q lease.Query, _ locks.Consistency) (lease.QueryResult, locks.ReadInfo, error) {
			if q.Name == "cut-off" {
				<-ctx.Done()
				return lease.QueryResult{}, locks.ReadInfo{}, &raftnode.Error{Code: raftnode.CodeNoLeader}
			}
			return lease.QueryResult{Resource: new(lease.ResourceInfo)}, locks.ReadInfo{}, nil
		}
		h := httpapi.New(httpapi.Config{EnableConsul: true, Node: node, Clock: synctestClock{time.Now()}}).Handler()
		for _, c := range []struct {
			method, path, body string
			want               int
		}{
			{"GET", "/v1/status/leader", "", http.StatusOK},
			{"GET", "/v1/kv/cut-off", "", http.StatusServiceUnavailable},
			{"PUT", "/v1/kv/a?dc=elsewhere", "", http.StatusBadRequest},
			{"PUT", "/v1/txn", `[{"KV": {"Verb": "set", "Key": "a"}}]`, http.StatusOK},
			{"PUT", "/v1/txn", `[{"KV": {"Verb": "cas", "Key": "a", "Index": 7}}]`, http.StatusConflict},
		} {
			if resp := doRequest(t, h, formRequest(c.method, c.path, c.body)); resp.StatusCode != c.want {
				t.Errorf("%s %s: status %d, want %d", c.method, c.path, resp.StatusCode, c.want)
			}
		}
	})
}

// synctestClock follows the fake time of a synctest bubble.
type synctestClock struct{ start time.Time }

func (c synctestClock) Monotonic() time.Duration { return time.Since(c.start) }
func (c synctestClock) SinceBoot() time.Duration { return time.Since(c.start) }
