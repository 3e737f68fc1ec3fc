//go:build e2e

package recipes_test

import (
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// A load balancer on the node's host closes the connection of the first waiter, which retries with its lease ID. The
// API guide says that it keeps its position only if the balancer adds a header.
func TestWaiter_LocalBalancerClosesConnection_KeepsPositionOnlyWithHeader(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		header string
		queued int    // after the disconnect
		next   string // the owner that gets the lock
	}{
		"TCP":  {"", 1, "late"},
		"HTTP": {"X-Forwarded-For: 192.0.2.1\r\n", 2, "early"},
	} {
		t.Run(name, func(t *testing.T) {
			const lock = "/v1/locks/report"
			n := testcluster.Start(t, 1).Leader()
			wait := func(owner, lease string) *net.TCPConn {
				conn, err := net.Dial("tcp", n.API)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = conn.Close() })
				fmt.Fprintf(conn, "POST %s?wait=5m&ttl=5m&owner=%s&lease=%s HTTP/1.1\r\nHost: localhost\r\n%s\r\n",
					lock, owner, lease, tt.header)
				return conn.(*net.TCPConn)
			}
			await := func(holder string, queued int) {
				t.Helper()
				testcluster.Eventually(t, testenv.Timeout, fmt.Sprint(holder, " and ", queued, " waiters"), func() error {
					a := n.Get(lock)
					if len(a.Body.Holders) != 1 || a.Body.Holders[0].Owner != holder || len(a.Body.Queue) != queued {
						return fmt.Errorf("%s", a)
					}
					return nil
				})
			}
			first, early := rand.Text(), rand.Text()
			n.Post(lock, "ttl", "5m", "owner", "first", "lease", first).Want(t, 201)
			conn := wait("early", early)
			await("first", 1)
			wait("late", rand.Text())
			await("first", 2)

			_ = conn.CloseWrite()
			_ = conn.SetReadDeadline(time.Now().Add(testenv.Timeout))
			if _, err := io.Copy(io.Discard, conn); err != nil { // the node closes its end once it has noticed
				t.Fatal(err)
			}
			await("first", tt.queued)
			wait("early", early)
			await("first", 2)
			n.Do(t.Context(), "DELETE", lock, "lease", first).Want(t, 200)
			await(tt.next, 1)
		})
	}
}
