//go:build e2e

package hostile_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

const (
	ttl             = 15 * time.Second
	responseTimeout = 5 * time.Second // clients renew every 5 s
	checkInterval   = 50 * time.Millisecond
)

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
func newBystanders(t *testing.T, attacked, another *chaos.Node, ops string) (all []*bystander) {
	t.Helper()
	for _, n := range []*chaos.Node{attacked, another} {
		path := "/v1/locks/of-a-client-of-" + n.Name
		a := n.Post(path, "ttl", ttl.String()).Want(t, 201)
		renewal := strings.Replace(post(path, "lease="+a.Body.Lease), "POST", "PUT", 1)
		all = append(all, &bystander{name: "renewal through " + n.Name, addr: n.API, request: renewal, renews: true})
	}
	for _, path := range []string{"/livez", "/readyz", "/metrics"} {
		for _, addr := range []string{attacked.API, ops} {
			all = append(all, &bystander{name: path + " at " + addr, addr: addr, request: get(path)})
		}
	}
	return all
}

// checkBystanders repeats the requests of all bystanders for d. Each must succeed within responseTimeout.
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
				if took > responseTimeout {
					t.Errorf("%s took %s; its last error: %v", b.name, took, err)
					return
				}
			}
		})
	}
	running.Wait()
	for _, b := range all {
		if b.renews {
			slowestRenewal = max(slowestRenewal, b.slowest)
		}
	}
	return slowestRenewal
}

// retryUntilSuccess retries the request, as clients do, until it succeeds or responseTimeout has passed.
func (b *bystander) retryUntilSuccess() (took time.Duration, last error) {
	for start := time.Now(); ; {
		err := b.sendRequest()
		took = time.Since(start)
		if err == nil || took > responseTimeout {
			return took, errors.Join(err, last)
		}
		last = err
	}
}

func (b *bystander) sendRequest() error {
	c, err := net.DialTimeout("tcp", b.addr, responseTimeout)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(responseTimeout)); err != nil {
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
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d: %s", resp.StatusCode, body)
	}
	return err
}
