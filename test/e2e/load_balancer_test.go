//go:build e2e

package e2e_test

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestWaiter_DisconnectedByLoadBalancer_KeepsPosition closes the connection of the first of two waiters. Its client
// retries with the same lease through another sidecar.
func TestWaiter_DisconnectedByLoadBalancer_KeepsPosition(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	for name, path := range map[string]string{"plain": "", "stream": "/hold"} {
		lock := "/v1/locks/" + name
		held := g.Nodes[0].Post(lock, "ttl", "1h", "owner", "holder").Want(t, 201).Body
		wait := func(n *testcluster.Node, who string) net.Conn {
			c, err := net.Dial("tcp", n.API)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { c.Close() })
			form := fmt.Sprintf("wait=1h&ttl=1h&owner=%s&lease=%s-%s-0123456789abcdefghijklmn", who, who, name)
			if _, err := fmt.Fprintf(c, "POST %s%s HTTP/1.1\r\nHost: localhost\r\nX-Forwarded-For: 10.0.0.7\r\n"+
				"Content-Type: application/x-www-form-urlencoded\r\nContent-Length: %d\r\n\r\n%s", lock, path, len(form), form); err != nil {
				t.Fatal(err)
			}
			return c
		}
		wantQueue := func(want string) {
			t.Helper()
			testcluster.Eventually(t, testenv.Timeout, want+" to wait", func() error {
				a := g.Nodes[0].Get(lock)
				got := ""
				for _, w := range a.Body.Queue {
					got += w.Owner + " "
				}
				if got != want {
					return fmt.Errorf("%s", a)
				}
				return nil
			})
		}
		first := wait(g.Nodes[1], "first")
		wantQueue("first ")
		wait(g.Nodes[1], "second")
		wantQueue("first second ")
		first.Close()
		testcluster.Eventually(t, testenv.Timeout, "the sidecar to notice", func() error {
			if strings.Contains(g.Nodes[1].Get("/v1/clients", "prefix", name).RawBody, "first") {
				return errors.New("it keeps the first waiter's lease")
			}
			return nil
		})
		first = wait(g.Nodes[2], "first")
		wantQueue("first second ")
		g.Nodes[0].Delete(lock, "lease", held.Lease).Want(t, 200)
		if resp, err := http.ReadResponse(bufio.NewReader(first), nil); err != nil || resp.StatusCode > 201 {
			t.Fatal(resp, err)
		}
		wantQueue("second ")
	}
}
