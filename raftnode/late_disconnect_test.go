package raftnode

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	sidelock "github.com/sidelock/sidelock/client"
)

// routedTransport connects a remote client to a sidecar that the test chooses, as DNS with several addresses does.
type routedTransport struct {
	http.Transport
	sidecar     atomic.Pointer[testHost]
	streamsFull atomic.Bool // the sidecar has reached its limit on streams
}

func (r *routedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.URL.Path == "/v1/pipeline" && r.streamsFull.Load() {
		return &http.Response{StatusCode: http.StatusTooManyRequests,
			Header: http.Header{"Content-Type": {"application/problem+json"}},
			Body:   io.NopCloser(strings.NewReader(`{"code":"too_many_requests","status":429,"retryable":true}`))}, nil
	}
	return r.Transport.RoundTrip(req)
}

func (tc *testCluster) newRemoteClient(address string, sidecar *testHost) (*sidelock.Client, *routedTransport) {
	route := new(routedTransport)
	route.sidecar.Store(sidecar)
	route.DisableKeepAlives = true
	route.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return tc.net.Host(address).Dial(ctx, route.sidecar.Load().name+APIPort)
	}
	c, err := sidelock.New("http://198.51.100.1"+APIPort, sidelock.WithTransport(DirectTransport{route}),
		sidelock.WithOwner(address))
	if err != nil {
		tc.t.Fatal(err)
	}
	return c, route
}

// The leader uses the Go client with default options, and never misses a renewal. With max_silence turned off, the same
// faults do no harm.
func TestElection_LateDisconnectAfterSilentHold_OnlyOneLeader(t *testing.T) {
	for name, maxSilence := range map[string]time.Duration{"default": 0, "off": sidelock.NoMaxSilence} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 3, func(tc *testCluster) {
				ctx, cancel := context.WithCancel(context.Background())
				followers := tc.followersByPrecedence()
				first, second, third := followers[0], followers[1], tc.leader()
				c, route := tc.newRemoteClient("192.0.2.1", first)
				rival, _ := tc.newRemoteClient("192.0.2.2", third)
				leader, err := c.Campaign(ctx, "e", "", sidelock.LeaseOptions{MaxSilence: maxSilence})
				if err != nil {
					tc.t.Fatal(err)
				}
				done := make(chan struct{})
				go func() {
					defer close(done)
					next, err := rival.Campaign(ctx, "e", "", sidelock.LeaseOptions{})
					if err != nil {
						return
					}
					if start := time.Now(); leader.Context().Err() == nil {
						left := leader.UntilDeadline()
						<-leader.Context().Done()
						tc.t.Errorf("two leaders for %v: token %d was granted while token %d had %v left; it was then told: %v",
							time.Since(start), next.Token(), leader.Token(), left, context.Cause(leader.Context()))
					}
					_ = next.Release(ctx)
				}()

				// The first sidecar is cut off from the cluster. The client resumes its hold on the second one and closes
				// its first pipeline. The first sidecar keeps retrying the OpDisconnect for that pipeline.
				tc.isolate(first)
				route.sidecar.Store(second)
				tc.sleep(8 * time.Second)

				// The client loses its route to the second sidecar. The third has no capacity for a pipeline, so the
				// client renews with unary requests. One TTL later, the second sidecar ends the silent hold.
				tc.net.Partition("192.0.2.1", second.name)
				route.sidecar.Store(third)
				route.streamsFull.Store(true)
				tc.sleep(16 * time.Second)
				if err := context.Cause(leader.Context()); err != nil {
					tc.t.Errorf("the leadership was lost too early for this test: %v", err)
				}

				// The first sidecar reaches the cluster again.
				for _, other := range tc.otherHostNames(first) {
					tc.net.Heal(first.name, other)
					tc.net.Heal(other, first.name)
				}
				tc.sleep(20 * time.Second)

				cancel()
				<-done
				tc.net.HealAll()
				_ = leader.Release(ctx)
				tc.sleep(time.Minute)
				_, _ = c.Close(), rival.Close()
			}, func(tc *testCluster) { tc.servesAPI, tc.timing = true, LANTiming })
		})
	}
}

// The model checker in package lease found this order: an acquire that the client has given up on is applied after its
// retry was granted and detached. Its disconnect must not release the grant (issue 65).
func TestElection_OvertakenAcquireDisconnects_OnlyOneLeader(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		const address = "192.0.2.1"
		ctx, cancel := context.WithCancel(context.Background())
		followers := tc.followersByPrecedence()
		first, second := followers[0], followers[1]
		c, route := tc.newRemoteClient(address, first)

		other, err := c.Campaign(ctx, "other", "", sidelock.LeaseOptions{}) // opens the first pipeline
		if err != nil {
			tc.t.Fatal(err)
		}
		_ = other.Release(ctx)

		// The acquire is held up on its way to the first sidecar. The client is elected through the second one, and closes
		// its first pipeline.
		tc.net.Delay(address, first.name, 8*time.Second)
		tc.net.Cut(first.name, address)
		route.sidecar.Store(second)
		leader, err := c.Campaign(ctx, "e", "", sidelock.LeaseOptions{TTL: 30 * time.Second})
		if err != nil {
			tc.t.Fatal(err)
		}

		// The second sidecar shuts down, so the client cannot reconnect.
		second.stop()

		// The first sidecar applies the acquire and writes the grant. Only then does it see that the client has closed.
		tc.eventually(8*time.Second, "the first sidecar has the hold", func() bool {
			return len(first.activeClients()) == 1
		})
		tc.eventually(8*time.Second, "the first sidecar has closed the hold", func() bool {
			return len(first.activeClients()) == 0
		})

		rival, _ := tc.newRemoteClient("192.0.2.2", tc.leader())
		next, err := rival.Campaign(ctx, "e", "", sidelock.LeaseOptions{})
		if err != nil {
			tc.t.Fatal(err)
		}
		if leader.Context().Err() == nil {
			tc.t.Errorf("two leaders: token %d was granted while token %d had %v left", next.Token(), leader.Token(),
				leader.UntilDeadline())
		}

		cancel()
		tc.net.HealAll()
		route.sidecar.Store(tc.leader())
		_ = next.Release(ctx)
		_ = leader.Release(ctx)
		tc.sleep(2 * time.Minute)
		_ = c.Close()
		_ = rival.Close()
	}, func(tc *testCluster) { tc.servesAPI, tc.timing = true, LANTiming })
}
