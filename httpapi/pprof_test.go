package httpapi_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/test/support/apitest"
)

func TestPprof_RequiresFlagAndAdministrator(t *testing.T) {
	t.Parallel()
	const gzipMagic = "\x1f\x8b"
	disabled := httpapi.New(httpapi.Config{Node: newFakeNode()})
	enabled := httpapi.New(httpapi.Config{Node: newFakeNode(), EnablePprof: true})
	withKeys := httpapi.New(httpapi.Config{Node: newFakeNode(), EnablePprof: true, Keys: newKeyring(t, apitest.AuthFile)})
	for _, c := range []struct {
		name         string
		handler      http.Handler
		key, profile string
		status       int
		body         string
	}{
		{"disabled", disabled.AdminHandler(), "", "heap", 404, "--enable-pprof"},
		{"admin socket", enabled.AdminHandler(), "", "heap", 200, gzipMagic},
		{"CPU", enabled.AdminHandler(), "", "profile?seconds=1", 200, gzipMagic},
		{"text", enabled.AdminHandler(), "", "goroutine?debug=1", 200, "goroutine profile"},
		{"unknown profile", enabled.AdminHandler(), "", "cmdline", 404, "unknown profile"},
		{"invalid parameter", enabled.AdminHandler(), "", "heap?seconds=soon", 400, "seconds"},
		{"API without keys", enabled.Handler(), "", "heap", 403, "only administrators"},
		{"ops address", enabled.OpsHandler(), "", "heap", 404, "not_found"},
		{"missing key", withKeys.Handler(), "", "heap", 401, "missing API key"},
		{"read key", withKeys.Handler(), apitest.ReadKey, "heap", 403, "admin"},
		{"admin key", withKeys.Handler(), apitest.AdminKey, "heap", 200, gzipMagic},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := formRequest("GET", "/debug/pprof/"+c.profile, "")
			if c.key != "" {
				withKey(r, c.key)
			}
			resp := doRequest(t, c.handler, r)
			body, err := io.ReadAll(resp.Body)
			if err != nil || resp.StatusCode != c.status || !strings.Contains(string(body), c.body) {
				t.Errorf("got status %d and body %.200q, want %d and %q: %v", resp.StatusCode, body, c.status, c.body, err)
			}
		})
	}
}
