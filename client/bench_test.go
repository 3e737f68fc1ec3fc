package client

import (
	"net/http/httptest"
	"testing"
	"time"
)

// BenchmarkLock measures the client-side cost of acquiring and releasing a lock. The results include the fake's work.
func BenchmarkLock(b *testing.B) {
	server := httptest.NewServer(&grantingSidecar{t: b})
	defer server.Close()
	c, err := New(server.URL)
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	b.ReportAllocs()
	for b.Loop() {
		l, err := c.Lock(b.Context(), "nightly", LockOptions{TTL: 15 * time.Second})
		if err != nil {
			b.Fatal(err)
		}
		if err := l.Release(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}
