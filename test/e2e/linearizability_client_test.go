//go:build e2e

package e2e_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/linearizability"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const (
	modelTTL            = time.Second
	modelRequestTimeout = 1500 * time.Millisecond

	// The clients move on to new names at this interval, because the cost of the check grows exponentially
	// with the number of unknown outcomes in one history.
	nameRotationInterval = 4 * time.Second
)

// isNeverReleased reports whether clients let their leases on this lock expire instead of releasing them.
func isNeverReleased(name string) bool { return strings.HasSuffix(name, "-expiring") }

// modelClient sends random requests to one sidecar and records them for the linearizability check.
type modelClient struct {
	t    *testing.T
	id   int
	node *testcluster.Node
	rng  *mathrand.Rand
	log  *operationLog

	// A read-only client keeps reading from a partitioned sidecar while the others wait for their writes.
	readOnly bool
	writes   int
}

// lockView is what a client has learned about one name. The client keeps using it after it has become stale.
type lockView struct {
	lease       string // of the client's last grant
	ownToken    uint64 // of the client's last grant
	holderToken uint64 // of the last holder that a response reported
	version     uint64 // the last version that a response reported
}

func (c *modelClient) run(ctx context.Context) {
	views := map[string]lockView{}
	for ctx.Err() == nil {
		name := c.log.currentName()
		if c.rng.IntN(3) == 0 {
			name += "-expiring"
		}
		view := views[name]
		req := c.nextRequest(name, view)
		if resp, recorded := c.do(name, req); recorded && !resp.OutcomeUnknown {
			view.update(name, req, resp)
			views[name] = view
		}
		sleep(ctx, time.Duration(c.rng.IntN(16))*time.Millisecond)
	}
}

func (v *lockView) update(name string, req linearizability.Request, resp linearizability.Response) {
	if resp.Token != 0 {
		v.holderToken = resp.Token
	}
	switch req.Kind {
	case linearizability.Acquire:
		if resp.Code == "" {
			v.lease, v.ownToken = req.Lease, resp.Token
		}
	case linearizability.Renew:
		if isNeverReleased(name) {
			v.lease = "" // further renewals would keep the lease from expiring
		}
	case linearizability.Get, linearizability.Put, linearizability.Delete:
		if resp.Code != api.CodeStaleToken && resp.Code != api.CodeTokenRequired {
			v.version = resp.Version
		}
	}
}

func (c *modelClient) nextRequest(name string, view lockView) linearizability.Request {
	switch n := c.rng.IntN(100); {
	case c.readOnly || n < 15:
	case n < 32:
		return linearizability.Request{Kind: linearizability.Acquire, Lease: rand.Text(), TTL: modelTTL}
	case n < 42:
		if view.lease != "" {
			return linearizability.Request{Kind: linearizability.Renew, Lease: view.lease, TTL: modelTTL}
		}
	case n < 54:
		if view.lease != "" && !isNeverReleased(name) {
			return linearizability.Request{Kind: linearizability.Release, Lease: view.lease}
		}
	case n < 57:
		if view.holderToken != 0 && !isNeverReleased(name) {
			return linearizability.Request{Kind: linearizability.ForceRelease, Token: view.holderToken,
				Immediate: c.rng.IntN(2) == 0}
		}
	default:
		return c.nextWrite(view)
	}
	return linearizability.Request{Kind: linearizability.Get}
}

func (c *modelClient) nextWrite(view lockView) linearizability.Request {
	req := linearizability.Request{Kind: linearizability.Delete}
	if c.rng.IntN(10) < 7 {
		c.writes++
		req.Kind, req.Data = linearizability.Put, fmt.Sprintf("%d-%d", c.id, c.writes)
	}
	req.Token = []uint64{0, view.ownToken, view.holderToken}[c.rng.IntN(3)]
	req.IfVersion = []*uint64{nil, nil, new(uint64(0)), &view.version, &view.version}[c.rng.IntN(5)]
	return req
}

// mustRead reads the value, or the holders of a semaphore, until it gets a response.
func (c *modelClient) mustRead(name string) {
	req := linearizability.Request{Kind: linearizability.Get}
	if isSemaphore(name) {
		req.Kind = linearizability.ListHolders
	}
	testcluster.Eventually(c.t, testenv.Timeout, "a read of "+name, func() error {
		if _, recorded := c.do(name, req); !recorded {
			return errors.New("the sidecar is unavailable")
		}
		return nil
	})
}

// do sends a request and records it, unless the request must have had no effect and returned no data.
func (c *modelClient) do(name string, req linearizability.Request) (resp linearizability.Response, recorded bool) {
	a := c.send(name, req)
	switch {
	case a.Status == http.StatusServiceUnavailable, a.Status == http.StatusTooManyRequests,
		errors.Is(a.Err, syscall.ECONNREFUSED), errors.Is(a.Err, syscall.ENOENT):
		return resp, false
	case a.Err != nil, a.Status == http.StatusGatewayTimeout:
		if req.Kind == linearizability.Get || req.Kind == linearizability.ListHolders {
			return resp, false
		}
		resp.OutcomeUnknown = true
	default:
		resp = c.parseResponse(name, a)
		c.log.markQueued(a.Body.Queue)
	}
	c.log.add(name, linearizability.Operation{Client: c.id, Request: req, Response: resp,
		Sent: a.SentAt.Sub(c.log.start), Received: a.ReceivedAt.Sub(c.log.start)})
	return resp, true
}

// valuePadding makes a value large enough for the sidecar's separate budget for large requests.
var valuePadding = strings.Repeat(".", 8000)

func (c *modelClient) send(name string, req linearizability.Request) testcluster.Response {
	ctx, cancel := context.WithTimeout(context.Background(), modelRequestTimeout)
	defer cancel()
	lock, value := "/v1/locks/"+name, "/v1/values/"+name
	switch req.Kind {
	case linearizability.Acquire:
		params := []string{"lease", req.Lease, "ttl", req.TTL.String()}
		if isSemaphore(name) {
			params = append(params, "owner", req.Lease, "limit", fmt.Sprint(req.Limit), "wait", req.Wait.String())
		}
		return c.node.Do(ctx, http.MethodPost, lock, params...)
	case linearizability.ListHolders:
		return c.node.Do(ctx, http.MethodGet, lock)
	case linearizability.Renew:
		return c.node.Do(ctx, http.MethodPut, lock, "lease", req.Lease)
	case linearizability.Release:
		return c.node.Do(ctx, http.MethodDelete, lock, "lease", req.Lease)
	case linearizability.ForceRelease:
		return c.node.AdminRequest(http.MethodDelete, fmt.Sprintf("%s/holders/%d", lock, req.Token),
			"message", "test", "immediate", fmt.Sprint(req.Immediate))
	case linearizability.Get:
		return c.node.Do(ctx, http.MethodGet, value)
	}
	var params []string
	if req.Token != 0 {
		params = append(params, "token", fmt.Sprint(req.Token))
	}
	if req.IfVersion != nil {
		params = append(params, "version", fmt.Sprint(*req.IfVersion))
	}
	if req.Kind == linearizability.Delete {
		return c.node.Do(ctx, http.MethodDelete, value, params...)
	}
	if c.writes%4 == 0 {
		req.Data += valuePadding
	}
	return c.node.Do(ctx, http.MethodPut, value, append(params, "value", req.Data)...)
}

func (c *modelClient) parseResponse(name string, a testcluster.Response) linearizability.Response {
	var body struct{ Version uint64 }
	if err := json.Unmarshal([]byte(a.RawBody), &body); err != nil || a.Status >= 300 && a.Body.Code == "" {
		c.t.Errorf("malformed response: %s", a)
	}
	if isSemaphore(name) {
		return parseSemaphoreResponse(&a.Body)
	}
	resp := linearizability.Response{Code: a.Body.Code, Token: a.Body.Token, Version: body.Version,
		Data: strings.Clone(strings.TrimSuffix(a.Body.Value, valuePadding))} // the clone does not retain the padding
	if holders := a.Body.Holders; len(holders) > 0 {
		resp.Token, resp.ForceReleased = holders[0].Token, holders[0].EndReason != ""
	}
	return resp
}

// readersPerClient is the number of goroutines that share a Go client.
const readersPerClient = 2

// holderReader reads a lock's holder from one sidecar with the Go client.
type holderReader struct {
	t       *testing.T
	firstID int // the goroutines have consecutive client IDs
	node    *testcluster.Node
	log     *operationLog
	seed    uint64
}

func (r *holderReader) run(ctx context.Context) {
	c, err := client.New("http://" + r.node.API)
	if err != nil {
		r.t.Error(err)
		return
	}
	defer c.Close()
	var readers sync.WaitGroup
	for id := r.firstID; id < r.firstID+readersPerClient; id++ {
		rng := mathrand.New(mathrand.NewPCG(r.seed, uint64(id)))
		readers.Go(func() {
			for ctx.Err() == nil {
				r.read(ctx, c, id)
				sleep(ctx, time.Duration(rng.IntN(32))*time.Millisecond)
			}
		})
	}
	readers.Wait()
}

// read records one read unless it fails.
func (r *holderReader) read(ctx context.Context, c *client.Client, id int) {
	ctx, cancel := context.WithTimeout(ctx, modelRequestTimeout)
	defer cancel()
	name := r.log.currentName()
	op := linearizability.Operation{Client: id, Request: linearizability.Request{Kind: linearizability.GetHolder}, Sent: r.log.elapsed()}
	holders, err := c.GetHolders(ctx, name)
	if op.Received = r.log.elapsed(); err != nil {
		return
	}
	state := "free"
	if len(holders) > 0 {
		state, op.Response.Token = "held", holders[0].Token
	}
	r.log.add(name, op)
	r.log.count("get-holder/client/" + state)
}
