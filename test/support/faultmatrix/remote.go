package faultmatrix

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
)

const (
	// releaseDelay is the time from the fault until the resources that the remote clients wait for become free. It
	// exceeds the default TTL, so a client that has stayed on a node that is cut off has lost its position by then.
	releaseDelay = 25 * time.Second
	// contendedName is the name of the lock and of the election that the remote clients wait for.
	contendedName = "contended"
)

// Network connects clients on another machine to the nodes.
type Network struct {
	Dial     func(ctx context.Context, node string) (net.Conn, error) // connects to the API of the named node
	SetClock func(*client.Client)                                     // may be nil
}

// remoteClients are a standby, a plain waiter and a watcher that know the addresses of all nodes, and that start on the
// faulty one.
type remoteClients struct {
	observer Sidecar // a healthy node
	lease    string  // holds the contended lock and election
	spread   atomic.Bool
	running  sync.WaitGroup

	standby, waiter, watcher error // the outcomes; valid once running is done
}

// startRemoteClients returns when all clients are waiting on the faulty node. They run until ctx is done.
func startRemoteClients(ctx context.Context, t *testing.T, network Network, faulty string, healthy []Sidecar) *remoteClients {
	t.Helper()
	r := &remoteClients{observer: healthy[0]}
	var blocker plainGrant
	err := r.observer.request(ctx, http.MethodPost, "/v1/leases", "ttl=1h", &blocker)
	r.lease = blocker.Lease
	for _, kind := range []string{"locks", "elections"} {
		err = errors.Join(err, r.observer.request(ctx, http.MethodPost, "/v1/"+kind+"/"+contendedName, "lease="+r.lease, &blocker))
	}
	if err != nil {
		t.Fatal(err)
	}
	nodes := []string{faulty}
	for _, s := range healthy {
		nodes = append(nodes, s.Name)
	}
	start := func(outcome *error, run func(context.Context, *client.Client) error) {
		c := newRemoteClient(t, nodes, func(ctx context.Context, node string) (net.Conn, error) {
			if node != faulty && !r.spread.Load() {
				return nil, syscall.ECONNREFUSED
			}
			return network.Dial(ctx, node)
		})
		if network.SetClock != nil {
			network.SetClock(c)
		}
		r.running.Go(func() {
			defer c.Close()
			*outcome = run(ctx, c)
		})
	}
	var watching atomic.Bool
	start(&r.standby, campaign)
	start(&r.waiter, waitForLock)
	start(&r.watcher, func(ctx context.Context, c *client.Client) error { return watchRelease(ctx, c, &watching) })
	for deadline := time.Now().Add(Duration); !watching.Load() || !r.areQueued(ctx); sleep(ctx, retryBackoff) {
		if time.Now().After(deadline) {
			t.Fatalf("the remote clients did not connect to %s", faulty)
		}
	}
	// This candidate never resigns, so the standby leads only if it keeps its position.
	if err := r.observer.request(ctx, http.MethodPost, "/v1/elections/"+contendedName, "ttl=1h", new(any)); err != nil {
		t.Fatal(err)
	}
	r.spread.Store(true)
	return r
}

func (r *remoteClients) areQueued(ctx context.Context) bool {
	var lock api.Lock
	var election api.Election
	return r.observer.request(ctx, http.MethodGet, "/v1/locks/"+contendedName, "", &lock) == nil && len(lock.Queue) > 0 &&
		r.observer.request(ctx, http.MethodGet, "/v1/elections/"+contendedName, "", &election) == nil && len(election.Standbys) > 0
}

// release frees the contended lock and election after releaseDelay.
func (r *remoteClients) release(ctx context.Context) {
	sleep(ctx, releaseDelay)
	for ctx.Err() == nil && r.observer.request(ctx, http.MethodDelete, "/v1/leases/"+r.lease, "", new(any)) != nil {
		sleep(ctx, retryBackoff)
	}
}

// campaign waits until it leads, as `sidelock elect` does.
func campaign(ctx context.Context, c *client.Client) error {
	leadership, err := c.Campaign(ctx, contendedName, "", client.HoldOptions{})
	if err == nil {
		_ = leadership.Release(ctx) // only stops the client's goroutines
	}
	return err
}

// waitForLock waits as `sidelock lock acquire` does, but gives up if its lease expires in the queue.
func waitForLock(ctx context.Context, c *client.Client) error {
	params := url.Values{"lease": {rand.Text()}, "wait": {"1h"}}
	return c.Do(ctx, http.MethodPost, "/v1/locks/"+contendedName, params, new(api.LockGrant))
}

// watchRelease follows the events as `sidelock watch` does, until the contended lock is released.
func watchRelease(ctx context.Context, c *client.Client, watching *atomic.Bool) error {
	for e, err := range admin.New(c).Events(ctx, admin.EventsOptions{Kind: client.KindLock, Prefix: contendedName}) {
		if watching.Store(true); err != nil || e.Event == "released" {
			return err
		}
	}
	return errors.New("never saw the release")
}

// newRemoteClient returns a client whose server name resolves to the given nodes. It needs reflection, because the client
// offers no way to replace its resolver and dialer that keeps its failover between addresses.
func newRemoteClient(t *testing.T, nodes []string, dial func(ctx context.Context, node string) (net.Conn, error)) *client.Client {
	t.Helper()
	transport := &forwardedTransport{}
	c, err := client.New("http://192.0.2.1:5625", client.WithTransport(transport), client.WithRetryTimeout(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	balancer := reflect.ValueOf(c).Elem().FieldByName("balancer").Elem()
	transport.next = reflect.NewAt(balancer.Type(), balancer.Addr().UnsafePointer()).Interface().(pooledTransport)
	field := func(name string) any {
		f := balancer.FieldByName(name)
		return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Interface()
	}
	*field("lookupHost").(*func(context.Context, string) ([]string, error)) = func(context.Context, string) ([]string, error) {
		return slices.Clone(nodes), nil
	}
	*field("dialAddr").(*func(context.Context, string, string) (net.Conn, error)) = func(ctx context.Context, _, addr string) (net.Conn, error) {
		node, _, _ := net.SplitHostPort(addr)
		return dial(ctx, node)
	}
	t.Cleanup(transport.next.CloseIdleConnections)
	return c
}

// forwardedTransport makes a node treat a client as remote, even if it connects over loopback.
type forwardedTransport struct{ next pooledTransport }

type pooledTransport interface {
	http.RoundTripper
	CloseIdleConnections()
}

func (f *forwardedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.Header.Set("Forwarded", "for=192.0.2.2")
	return f.next.RoundTrip(req)
}
