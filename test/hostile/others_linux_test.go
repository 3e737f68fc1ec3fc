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
	ttl           = 15 * time.Second
	answerWithin  = 5 * time.Second // clients renew every 5 s
	betweenChecks = 50 * time.Millisecond
)

// other is a client that behaves, or a probe. It repeats one request, as curl and the kubelet do: on
// a new connection each time.
type other struct {
	what    string
	addr    string
	request string
	renews  bool

	slowest time.Duration // of the current behaviour
}

// others returns clients that have a lock each, through the sidecar that is attacked and through
// another one, and the probes of the first.
func others(t *testing.T, attacked, another *chaos.Node, ops string) (all []*other) {
	t.Helper()
	for _, n := range []*chaos.Node{attacked, another} {
		path := "/v1/locks/of-a-client-of-" + n.Name
		a := n.Post(path, "ttl", ttl.String()).Want(t, 201)
		renewal := strings.Replace(post(path, "lease="+a.Body.Lease), "POST", "PUT", 1)
		all = append(all, &other{what: "renewal through " + n.Name, addr: n.API, request: renewal, renews: true})
	}
	for _, path := range []string{"/livez", "/readyz", "/metrics"} {
		for _, addr := range []string{attacked.API, ops} {
			all = append(all, &other{what: path + " at " + addr, addr: addr, request: get(path)})
		}
	}
	return all
}

// check repeats the requests of all for a time. Each must succeed within answerWithin.
func check(t *testing.T, all []*other, d time.Duration) (slowestRenewal time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	var running sync.WaitGroup
	for _, o := range all {
		o.slowest = 0
		running.Go(func() {
			for ; ctx.Err() == nil; <-time.After(betweenChecks) {
				took, err := o.succeed()
				o.slowest = max(o.slowest, took)
				if took > answerWithin {
					t.Errorf("%s took %s; its last error: %v", o.what, took, err)
					return
				}
			}
		})
	}
	running.Wait()
	for _, o := range all {
		if o.renews {
			slowestRenewal = max(slowestRenewal, o.slowest)
		}
	}
	return slowestRenewal
}

// succeed repeats the request until it succeeds, as clients do, or until it is too late.
func (o *other) succeed() (took time.Duration, last error) {
	for began := time.Now(); ; {
		err := o.ask()
		took = time.Since(began)
		if err == nil || took > answerWithin {
			return took, errors.Join(err, last)
		}
		last = err
	}
}

func (o *other) ask() error {
	c, err := net.DialTimeout("tcp", o.addr, answerWithin)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(answerWithin)); err != nil {
		return err
	}
	if _, err := io.WriteString(c, o.request); err != nil {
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
