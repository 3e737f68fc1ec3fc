//go:build e2e

package monitoring_test

import (
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// loadGenerator simulates applications so that every dashboard panel has data.
type loadGenerator struct {
	t          *testing.T
	cluster    *testcluster.Cluster
	iterations int
}

// newLoadGenerator sets up a permanent holder, a waiter queued behind it, a leader, and a completed nightly job.
func newLoadGenerator(t *testing.T, cluster *testcluster.Cluster) *loadGenerator {
	t.Helper()
	cluster.Nodes[0].Hold("/v1/locks/deploy-queue", "ttl", "1h").WantStarted(t).Await(testenv.Timeout, "held")
	cluster.Nodes[1].Hold("/v1/locks/deploy-queue", "ttl", "1h").WantStarted(t).Await(testenv.Timeout, "queued")
	cluster.Nodes[0].Post("/v1/elections/mail", "ttl", "1h").Want(t, 201)
	job := cluster.Nodes[2].Post("/v1/locks/nightly", "round", "tonight", "next_run_in", "24h").Want(t, 201).Body.Lease
	cluster.Nodes[2].Delete("/v1/locks/nightly", "lease", job, "exit_code", "0").Want(t, 200)
	return &loadGenerator{t: t, cluster: cluster}
}

// runIteration acquires, renews and releases a lock, queues for it, has a request rejected, campaigns and resigns,
// and finally abandons a lock. That lock's one-second TTL blocks the next iteration, which paces the load.
func (l *loadGenerator) runIteration() {
	l.t.Helper()
	n := l.cluster.Nodes[l.iterations%len(l.cluster.Nodes)]
	l.iterations++
	held := n.Post("/v1/locks/deploy-waited", "ttl", "10m", "wait", "1m").Want(l.t, 201).Body.Lease
	n.Put("/v1/locks/deploy-waited", "lease", held).Want(l.t, 200)
	n.Post("/v1/locks/deploy-waited").Want(l.t, 423, "lock_held")
	next := n.Hold("/v1/locks/deploy-waited").WantStarted(l.t)
	next.Await(testenv.Timeout, "queued")
	n.Delete("/v1/locks/deploy-waited", "lease", held).Want(l.t, 200)
	next.Await(testenv.Timeout, "held")
	next.Close()
	candidate := n.Post("/v1/elections/chief", "value", n.Name, "ttl", "10m").Want(l.t, 201).Body.Lease
	n.Delete("/v1/elections/chief", "lease", candidate).Want(l.t, 200)
	n.Post("/v1/locks/deploy-forgotten", "ttl", "1s", "wait", "1m").Want(l.t, 201)
}
