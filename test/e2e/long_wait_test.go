//go:build e2e

package e2e_test

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestPlainClient_WaitLongerThanTTL_WorksWithoutRenewing keeps a worker of the randomized run waiting for longer than its
// TTL. The deadline in its grant must be late enough to start working, and must precede the next grant.
func TestPlainClient_WaitLongerThanTTL_WorksWithoutRenewing(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"locks/job", "elections/chief"} {
		t.Run(name, func(t *testing.T) {
			parallel(t)
			runAttempts(t, func(t *testing.T, try *attempt) { runLongWait(t, try, name) })
		})
	}
}

func runLongWait(t *testing.T, try *attempt, name string) {
	ttl, path := try.scale(2*time.Second), "/v1/"+name
	cluster := testcluster.Start(t, 3)
	n := cluster.Nodes[0]
	w := &worker{rng: testenv.Rand(t), cluster: cluster, h: newHistory()}
	first := n.Post(path, "ttl", "1h").Want(t, 201).Body
	granted := make(chan *observedGrant, 1)
	go func() { granted <- w.acquire(name, ttl, ttl+testenv.Timeout) }()
	testenv.Eventually(t, "the worker to wait or give up", func() bool {
		b := n.Get(path).Body
		return len(b.Queue)+len(b.Standbys)+len(granted) > 0
	})
	sleep(t.Context(), ttl+ttl/2)
	n.Delete(path, "lease", first.Lease).Want(t, 200)
	g := <-granted
	started := g != nil && w.startWork(t.Context(), g)

	// The worker abandons its grant, so the next one follows the expiry of the lease.
	next := w.acquire(name, time.Hour, ttl+testenv.Timeout)
	w.h.check()
	for _, v := range w.h.violations {
		t.Error(v)
	}
	if !started || w.h.longWaits != 1 {
		try.Fatalf("the worker did not start without a renewal after a wait longer than its TTL: %+v", g)
	}
	if next == nil {
		try.Fatalf("%s was not granted again after the worker abandoned it", name)
	}
}
