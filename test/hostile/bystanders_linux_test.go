//go:build e2e

package hostile_test

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/httpapi/service"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const (
	maxResponseTime = 5 * time.Second // clients renew every 5 s; enforced only with -timing
	checkInterval   = 50 * time.Millisecond
)

// bystanderTTL returns the TTL of the bystanders' locks. Only an idle machine guarantees renewals within the default.
func bystanderTTL() string {
	if testenv.Timing() {
		return service.DefaultTTL.String()
	}
	return time.Hour.String()
}

// bystander is a well-behaved client or a health probe. It repeats one request on a new connection each time, as curl
// and the kubelet do.
type bystander struct {
	name    string
	addr    string
	request string
	renews  bool

	slowest time.Duration // during the current behavior
}

// newBystanders returns one lock holder on the attacked sidecar, one on another sidecar, and the probes of the
// attacked one.
func newBystanders(t *testing.T, attacked, another *testcluster.Node, ops string) (all []*bystander) {
	t.Helper()
	for _, n := range []*testcluster.Node{attacked, another} {
		path := "/v1/locks/of-a-client-of-" + n.Name
		a := n.Post(path, "ttl", bystanderTTL()).Want(t, 201)
		renewal := put(path, "lease="+a.Body.Lease)
		all = append(all, &bystander{name: "renewal through " + n.Name, addr: n.API, request: renewal, renews: true})
	}
	for _, path := range []string{"/livez", "/readyz", "/metrics"} {
		for _, addr := range []string{attacked.API, ops} {
			all = append(all, &bystander{name: path + " at " + addr, addr: addr, request: get(path)})
		}
	}
	return all
}

// checkBystanders repeats the requests of all bystanders for d. Each must succeed while the attack is
// still going on.
func checkBystanders(t *testing.T, all []*bystander, d time.Duration) (slowestRenewal time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	var running sync.WaitGroup
	for _, b := range all {
		b.slowest = 0
		running.Go(func() {
			for ; ctx.Err() == nil; <-time.After(checkInterval) {
				took, err := b.retryUntilSuccess()
				b.slowest = max(b.slowest, took)
				if err != nil {
					t.Errorf("%s has not succeeded after %s: %v", b.name, took, err)
					return
				}
			}
		})
	}
	running.Wait()
	slowest := slices.MaxFunc(all, func(a, b *bystander) int { return cmp.Compare(a.slowest, b.slowest) })
	testenv.CheckDuration(t, slowest.name, slowest.slowest, maxResponseTime)
	for _, b := range all {
		if b.renews {
			slowestRenewal = max(slowestRenewal, b.slowest)
		}
	}
	return slowestRenewal
}

// retryUntilSuccess retries the request, as clients do, until it succeeds or [testenv.Timeout] has passed.
func (b *bystander) retryUntilSuccess() (took time.Duration, err error) {
	for start := time.Now(); ; {
		expired := time.Since(start) > testenv.Timeout
		if err = b.sendRequest(); err == nil || expired {
			return time.Since(start), err
		}
	}
}

func (b *bystander) sendRequest() error {
	c, err := net.DialTimeout("tcp", b.addr, testenv.Timeout)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(testenv.Timeout)); err != nil {
		return err
	}
	if _, err := io.WriteString(c, b.request); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusCreated {
		err = fmt.Errorf("status %d: %s", resp.StatusCode, body)
	}
	return err
}
