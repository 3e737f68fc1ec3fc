package httpapi_test

import (
	"net/http"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/httpapi"
)

// reusableRequest is a request that can be served repeatedly without allocating.
type reusableRequest struct {
	header http.Header
	r      *http.Request
	body   *strings.Reader
	text   string
}

func newReusableRequest(method, target, body string) *reusableRequest {
	h := &reusableRequest{header: http.Header{}, r: formRequest(method, target, body), text: body, body: strings.NewReader(body)}
	h.r.Body = readCloser{h.body}
	return h
}

type readCloser struct{ *strings.Reader }

func (readCloser) Close() error { return nil }

func (r *reusableRequest) Header() http.Header         { return r.header }
func (r *reusableRequest) Write(b []byte) (int, error) { return len(b), nil }
func (r *reusableRequest) WriteHeader(int)             {}

func (r *reusableRequest) serve(handler http.Handler) {
	clear(r.header)
	r.body.Reset(r.text)
	handler.ServeHTTP(r, r.r)
}

func hotPathRequests() map[string]*reusableRequest {
	return map[string]*reusableRequest{
		"acquire": newReusableRequest("POST", "/v1/locks/deploy", "ttl=15s&owner=web-0"),
		"renew":   newReusableRequest("PUT", "/v1/locks/deploy", "lease="+clientLeaseID),
		"get":     newReusableRequest("GET", "/v1/locks/deploy", ""),
		"JSON":    withJSONBody(newReusableRequest("PUT", "/v1/locks/deploy", `{"lease":"`+clientLeaseID+`"}`)),
	}
}

func withJSONBody(h *reusableRequest) *reusableRequest {
	h.r.Header.Set("Content-Type", "application/json")
	return h
}

// Allocation counts do not depend on the machine. Timing is left to the benchmark below.
func TestHotPath_AllocationsAreBounded(t *testing.T) {
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		return // the race detector makes sync.Pool drop items at random
	}
	handler := httpapi.New(httpapi.Config{Node: &benchNode{newFakeNode()}}).Handler()
	for name, h := range hotPathRequests() {
		const most = 29
		if n := testing.AllocsPerRun(200, func() { h.serve(handler) }); n > most {
			t.Errorf("%s: %v allocations, at most %d", name, n, most)
		} else {
			t.Logf("%s: %v allocations", name, n)
		}
	}
}

func BenchmarkHandler(b *testing.B) {
	handler := httpapi.New(httpapi.Config{Node: &benchNode{newFakeNode()}}).Handler()
	for name, h := range hotPathRequests() {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				h.serve(handler)
			}
		})
	}
}

var _ http.ResponseWriter = (*reusableRequest)(nil)
