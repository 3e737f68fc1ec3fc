//go:build e2e

package e2e_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// retryClient requests a lock from one sidecar, disconnects, and retries on another with the same lease.
type retryClient struct {
	t             *testing.T
	cluster       *testcluster.Cluster
	first, second *testcluster.Node
	lock          string
	lease         string
	hold          bool

	held           testcluster.Body // the initial grant to another client
	cancelFirst    context.CancelFunc
	firstResponse  <-chan testcluster.Response // the first attempt's result, which is abandoned
	secondResponse <-chan testcluster.Response // the second attempt's response, if hold is false
	stream         *testcluster.Stream         // the second attempt's stream, if hold is true
	token          uint64
}

func (r *retryClient) path() string { return "/v1/locks/" + r.lock }

// params returns the parameters of both attempts.
func (r *retryClient) params() []string {
	return []string{"lease", r.lease, "ttl", "1h", "owner", "client", "wait", "1h"}
}

// sendFirst sends the first attempt.
func (r *retryClient) sendFirst() {
	r.t.Helper()
	ctx, cancel := context.WithCancel(r.t.Context())
	r.cancelFirst = cancel
	path := r.path()
	if r.hold {
		path += "/hold"
	}
	r.firstResponse = r.first.DoAsyncContext(ctx, "POST", path, r.params()...)
}

func (r *retryClient) abandonFirst() {
	r.cancelFirst()
	if a := <-r.firstResponse; a.Err == nil {
		r.t.Errorf("the first attempt got a response, want an error: %s", a)
	}
}

// sendSecond sends the second attempt.
func (r *retryClient) sendSecond() {
	r.t.Helper()
	if r.hold {
		r.stream = r.second.Hold(r.path(), r.params()...).WantStarted(r.t)
		return
	}
	r.secondResponse = r.second.DoAsync("POST", r.path(), r.params()...)
}

// awaitSecond waits until the second sidecar has taken over the claim. The queue does not show that, because both
// attempts have the same entry.
func (r *retryClient) awaitSecond() {
	r.t.Helper()
	testcluster.Eventually(r.t, testenv.Timeout, "the second attempt to wait", func() error {
		if a := r.second.Get("/v1/clients", "prefix", r.lock); !strings.Contains(a.RawBody, `"owner":"client"`) {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
}

func (r *retryClient) awaitQueued() { r.t.Helper(); awaitQueue(r.t, r.second, r.lock, "client") }

// grant releases the initial holder's lock and waits for the second attempt to be granted.
func (r *retryClient) grant() {
	r.t.Helper()
	r.second.Delete(r.path(), "lease", r.held.Lease).Want(r.t, 200)
	if r.hold {
		r.token = r.stream.Await(testenv.Timeout, "held").Token
		return
	}
	a := <-r.secondResponse
	r.token = a.Want(r.t, 201).Body.Token
}

// retryClients runs the same steps for a client that uses a plain request and one that uses a hold.
type retryClients []*retryClient

func (clients retryClients) each(do func(*retryClient)) {
	for _, r := range clients {
		do(r)
	}
}

func (clients retryClients) sendFirst() {
	clients.each((*retryClient).sendFirst)
	clients.each((*retryClient).awaitQueued)
}
func (clients retryClients) abandonFirst() { clients.each((*retryClient).abandonFirst) }
func (clients retryClients) sendSecond() {
	clients.each((*retryClient).sendSecond)
	clients.each((*retryClient).awaitSecond)
	clients.each((*retryClient).awaitQueued)
}
func (clients retryClients) pause()  { clients[0].first.Pause() }
func (clients retryClients) resume() { clients[0].first.Resume() }
func (clients retryClients) grant()  { clients.each((*retryClient).grant) }

// sendFirstWhilePaused sends the first attempts without waiting for them to be queued, because the sidecar is paused.
func (clients retryClients) sendFirstWhilePaused() { clients.each((*retryClient).sendFirst) }

func (clients retryClients) wantStillQueued() {
	clients[0].awaitFirstSidecar()
	clients.each(func(r *retryClient) { r.wantConsistently("queued", r.checkQueued) })
}

// retryInterleavings lists the orders in which the actions of the two sidecars can interleave.
var retryInterleavings = []struct {
	name string
	run  func(retryClients)
}{
	{"noticed while the second waits", func(clients retryClients) {
		clients.sendFirst()
		clients.pause()
		clients.abandonFirst()
		clients.sendSecond()
		clients.resume()
		clients.wantStillQueued()
		clients.grant()
	}},
	{"noticed after the grant", func(clients retryClients) {
		clients.sendFirst()
		clients.pause()
		clients.abandonFirst()
		clients.sendSecond()
		clients.grant()
		clients.resume()
	}},
	{"read while the second waits", func(clients retryClients) {
		clients.pause()
		clients.sendFirstWhilePaused()
		clients.abandonFirst()
		clients.sendSecond()
		clients.resume()
		clients.wantStillQueued()
		clients.grant()
	}},
	{"read after the grant", func(clients retryClients) {
		clients.pause()
		clients.sendFirstWhilePaused()
		clients.abandonFirst()
		clients.sendSecond()
		clients.grant()
		clients.resume()
	}},
	{"given up after the grant", func(clients retryClients) {
		clients.sendFirst()
		clients.sendSecond()
		clients.pause()
		clients.grant()
		clients.abandonFirst()
		clients.resume()
	}},
}

// TestRetry_LateDisconnectOfFirstAttempt_KeepsClaim checks that a retry keeps its claim no matter when the abandoned
// sidecar reads the first request or notices the disconnect.
func TestRetry_LateDisconnectOfFirstAttempt_KeepsClaim(t *testing.T) {
	t.Parallel()
	forEachRaftRole(t, startThreeNodes, func(t *testing.T, g *testcluster.Cluster, first *testcluster.Node) {
		leads := first == g.Leader()
		for i, o := range retryInterleavings {
			t.Run(o.name, func(t *testing.T) {
				if leads {
					first = g.Leader() // the previous pause may have caused a failover
				}
				var clients retryClients
				for j, hold := range []bool{false, true} {
					r := &retryClient{t: t, cluster: g, first: first, second: g.NodesExcept(first)[i%2], hold: hold,
						lock: fmt.Sprint("retried-", i, "-", j), lease: testLeaseID(2*i + j)}
					r.held = r.second.Post(r.path(), "ttl", "5m", "owner", "holder").Want(t, 201).Body
					clients = append(clients, r)
				}
				o.run(clients)
				clients[0].awaitFirstSidecar()
				clients.each((*retryClient).wantHeldThenRelease)
			})
		}
	})
}

// checkQueued returns an error unless the client is the only waiter.
func (r *retryClient) checkQueued() error {
	a := r.second.Get(r.path()).Want(r.t, 200)
	if len(a.Body.Queue) != 1 || a.Body.Queue[0].Owner != "client" {
		return fmt.Errorf("%s", a)
	}
	return nil
}

// awaitFirstSidecar waits until the first sidecar serves requests again.
func (r *retryClient) awaitFirstSidecar() {
	r.t.Helper()
	r.first.AwaitReady()
	testcluster.Eventually(r.t, testenv.Timeout, "the first sidecar to take commands", func() error {
		if a := r.first.Post("/v1/locks/"+r.lock+"-unrelated", "ttl", "1s"); a.Status != 201 && a.Status != 423 {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
}

// wantConsistently checks that a condition keeps holding for a short period.
func (r *retryClient) wantConsistently(what string, check func() error) {
	r.t.Helper()
	const duration = 500 * time.Millisecond // ample time for a healthy sidecar to act on a disconnect
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for end := time.Now().Add(duration); time.Now().Before(end); <-ticker.C {
		if err := check(); err != nil {
			r.t.Fatalf("not %s any more: %v", what, err)
		}
	}
}

// wantHeldThenRelease checks that the second attempt keeps the lock regardless of the first, and that giving it up
// frees the lock promptly.
func (r *retryClient) wantHeldThenRelease() {
	r.t.Helper()
	r.wantConsistently("held", func() error {
		a := r.second.Get(r.path()).Want(r.t, 200)
		if h := a.Body.Holders; len(h) != 1 || h[0].Token != r.token {
			return fmt.Errorf("%s, want token %d", a, r.token)
		}
		return nil
	})
	next := make(chan testcluster.Response, 1)
	go func() { next <- r.second.Post(r.path(), "ttl", "1h", "wait", "1h", "owner", "next") }()
	awaitQueue(r.t, r.second, r.lock, "next")
	term, closed := highestTerm(r.cluster), time.Now()
	if r.hold {
		if f := r.stream.WantOpen().TakeBufferedFrames(); hasEvent(f, "lost") || hasEvent(f, "jeopardy") {
			r.t.Errorf("the second attempt received lost or jeopardy: %v", f)
		}
		r.stream.Close()
	} else {
		if a := r.second.Put(r.path(), "lease", r.lease).Want(r.t, 200); a.Body.Token != r.token {
			r.t.Errorf("want token %d: %s", r.token, a)
		}
		closed = time.Now()
		r.second.Delete(r.path(), "lease", r.lease).Want(r.t, 200)
	}
	a := (<-next).Want(r.t, 201)
	wantPrompt(r.t, r.cluster, term, closed, a.ReceivedAt, "the next grant after the second attempt had let go")
	r.second.Delete(r.path(), "lease", a.Body.Lease).Want(r.t, 200)
}

// TestRetry_RequestWithGeneratedLeaseLost_StartsOver checks the retry procedure of the HTTP guide, which Want and
// WantStarted follow. The lease in the outcome_unknown response was never created, and a retry cannot create it.
func TestRetry_RequestWithGeneratedLeaseLost_StartsOver(t *testing.T) {
	if testenv.Timing() {
		t.Skip("-timing disables retries") //nolint:forbidigo // .ci/run does not set -timing
	}
	t.Parallel()
	g := testcluster.Start(t, 3)

	// loseRequest calls send with a follower whose peers crash before they read what it forwards.
	loseRequest := func(t *testing.T, send func(*testcluster.Node)) {
		follower := g.NodesExcept(g.Leader())[0]
		follower.Post("/v1/leases").Want(t, 201) // connects to the Raft leader
		for _, n := range g.NodesExcept(follower) {
			n.Pause()
		}
		send(follower)
		for _, n := range g.NodesExcept(follower) {
			n.Kill()
			n.Start()
		}
		g.AwaitReady()
	}
	t.Run("acquire", func(t *testing.T) {
		var lost testcluster.Response
		loseRequest(t, func(n *testcluster.Node) { lost = n.Post("/v1/locks/acquired", "ttl", "5m") })
		lost.Want(t, 201)
	})
	t.Run("hold", func(t *testing.T) {
		var lost *testcluster.Stream
		loseRequest(t, func(n *testcluster.Node) { lost = n.Hold("/v1/locks/held", "ttl", "5m") })
		lost.WantStarted(t).Await(testenv.Timeout, "held")
	})
}
