package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/golden"
)

// listed returns the calls that the index lists.
func listed(t *testing.T, handler http.Handler) []api.Call {
	t.Helper()
	var index api.Index
	if err := json.NewDecoder(ask(t, handler, formRequest("GET", "/", "")).Body).Decode(&index); err != nil {
		t.Fatal(err)
	}
	return index.Calls
}

// TestFeatureLevel_CallsAndParameters_StayTheSame: what has no entry in since would be used before all
// sidecars know it. Until the release of a level, -update may change its file.
func TestFeatureLevel_CallsAndParameters_StayTheSame(t *testing.T) {
	node := newFakeNode()
	handler := httpapi.New(httpapi.Config{Node: node}).Handler()
	for level := lease.Level(1); level <= lease.NewestLevel(); level++ {
		node.status.Level = level
		var calls []string
		for _, c := range listed(t, handler) {
			slices.Sort(c.Params)
			calls = append(calls, strings.TrimSpace(c.Method+" "+c.Path+" "+strings.Join(c.Params, " ")))
		}
		slices.Sort(calls)
		file := fmt.Sprintf("calls-%d.txt", level)
		if !slices.Equal(golden.Lines(t, file, calls), calls) {
			t.Errorf("%s differs: if %s is released, new calls and parameters need a later level in since: see docs/design.md",
				file, level.Release())
		}
	}
}

// TestFeatureLevel_LaterParameterOrCall_IsRefused: older sidecars would end at the log entry.
func TestFeatureLevel_LaterParameterOrCall_IsRefused(t *testing.T) {
	httpapi.Since["round"], httpapi.Since["lock_renew"] = 2, 2
	defer func() {
		delete(httpapi.Since, "round")
		delete(httpapi.Since, "lock_renew")
	}()
	node := newFakeNode()
	handler := httpapi.New(httpapi.Config{Node: node}).Handler()
	pipe := openPipeline(t, serve(t, httpapi.Config{Node: node}))
	defer pipe.end()
	const line = `{"id":1,"do":"acquire","name":"a","round":"x"}`
	later := func(want int) {
		t.Helper()
		for param, r := range map[string]struct{ method, body string }{
			"round": {"POST", "round=x"}, "lock_renew": {"PUT", "lease=" + chosen}} {
			resp := ask(t, handler, formRequest(r.method, "/v1/locks/a", r.body))
			if resp.StatusCode/100 != want/100 || want == 400 && problemOf(t, resp).Param != param {
				t.Errorf("%s: %d", param, resp.StatusCode)
			}
		}
		calls := listed(t, handler)
		lists := func(method, param string) bool {
			return slices.ContainsFunc(calls, func(c api.Call) bool {
				return c.Method == method && c.Path == "/v1/locks/{name}" && slices.Contains(c.Params, param)
			})
		}
		if !lists("POST", "ttl") || lists("POST", "round") != (want == 200) || lists("PUT", "lease") != (want == 200) {
			t.Errorf("%d, and the index lists %+v", want, calls)
		}
	}
	node.status.Level = 1
	later(400)
	pipe.send(line)
	pipe.wantAnswer(1, 400, "code", "invalid_request", "param", "round")
	if node.proposed() != 0 {
		t.Error("a refused call was proposed")
	}
	if resp := ask(t, handler, formRequest("POST", "/v1/locks/a", "")); resp.StatusCode != 201 {
		t.Errorf("without the parameter: %d", resp.StatusCode)
	}
	node.status.Level = 2
	later(200)
	pipe.send(line)
	pipe.wantAnswer(1, 201)
}
