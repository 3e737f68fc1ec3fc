package client

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
)

// stubSidecar grants every lock immediately. Like a real sidecar, it closes a hold stream after the release.
type stubSidecar struct{ holds sync.Map } // lease ID to a channel that is closed on release

func (s *stubSidecar) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	lease := r.Header.Get(leaseHeader)
	if r.Method == http.MethodDelete {
		released, _ := s.holds.LoadAndDelete(lease)
		close(released.(chan struct{}))
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"name":"nightly","state":"released"}`)
		return
	}
	released := make(chan struct{})
	s.holds.Store(lease, released)
	w.Header().Set("Content-Type", "application/x-ndjson")
	fmt.Fprintf(w, `{"event":"held","lease":%q,"token":7,"ttl_ms":15000,"at_ms":0,"valid_for_ms":15000}`+"\n", lease)
	_ = http.NewResponseController(w).Flush()
	select {
	case <-released:
		fmt.Fprintln(w, `{"event":"lost","reason":"released"}`)
	case <-r.Context().Done():
	}
}

// BenchmarkLock measures the client-side cost of acquiring and releasing a lock. The results include the stub's work.
func BenchmarkLock(b *testing.B) {
	server := httptest.NewServer(&stubSidecar{})
	defer server.Close()
	c, err := New(server.URL)
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	b.ReportAllocs()
	for b.Loop() {
		l, err := c.Lock(b.Context(), "nightly", LockOptions{})
		if err != nil {
			b.Fatal(err)
		}
		if err := l.Release(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}
