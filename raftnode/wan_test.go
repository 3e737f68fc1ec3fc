package raftnode

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
)

// maxRoundTrips holds the longest round-trip time that each timing profile supports. See docs/operations/deployment.md.
var maxRoundTrips = map[string]time.Duration{"fast": 20 * time.Millisecond, "lan": 100 * time.Millisecond,
	"wan": 600 * time.Millisecond}

// forEachTimingProfile runs f once per timing profile. It passes one option that selects the profile and another that
// adds the profile's maximum latency to all links.
func forEachTimingProfile(t *testing.T, f func(t *testing.T, profile, addLatency func(*testCluster))) {
	for name, roundTrip := range maxRoundTrips {
		t.Run(name, func(t *testing.T) {
			f(t, func(tc *testCluster) {
				tc.timing, _ = TimingByName(name)
				tc.configureDeps = func(d *Deps) { d.Security = fakeTLS{} }
			}, func(tc *testCluster) {
				hosts := []string{"n1", "n2", "n3", "n4"}
				for _, from := range hosts {
					for _, to := range hosts {
						tc.net.Delay(from, to, roundTrip/2)
					}
				}
			})
		})
	}
}

// fakeTLS is a handshake that takes one round trip, like TLS. Its messages are too large to pass an MTU black hole.
type fakeTLS struct{ peer.PlaintextSecurity }

const handshakeSize = 5000

func (fakeTLS) Client(_ context.Context, c net.Conn, _ string) (net.Conn, error) {
	_, err := c.Write(make([]byte, handshakeSize))
	if err == nil {
		_, err = io.ReadFull(c, make([]byte, handshakeSize))
	}
	return c, err
}

func (fakeTLS) Server(_ context.Context, c net.Conn) (net.Conn, error) {
	_, err := io.ReadFull(c, make([]byte, handshakeSize))
	if err == nil {
		_, err = c.Write(make([]byte, handshakeSize))
	}
	return c, err
}

func TestHighLatency_FreshNodes_Bootstrap(t *testing.T) {
	forEachTimingProfile(t, func(t *testing.T, profile, addLatency func(*testCluster)) {
		var start time.Time
		runCluster(t, 3, func(tc *testCluster) {
			t.Logf("formed after %v", time.Since(start))
			tc.awaitAllServing("l")
		}, profile, addLatency, func(tc *testCluster) { start, tc.bootstrapTimeout = time.Now(), time.Minute })
	})
}
