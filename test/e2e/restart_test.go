//go:build e2e

package e2e_test

import (
	"fmt"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// seededState holds the locks, election and leases that a test creates before it kills all nodes.
type seededState struct {
	lock, election, explicit testcluster.Body
	inLease, released        testcluster.Body
	shared                   []testcluster.Body
	highest                  uint64
}

func seedState(t *testing.T, n *testcluster.Node) seededState {
	t.Helper()
	r := seededState{
		lock:     n.Post("/v1/locks/long", "ttl", "1h", "owner", "me", "metadata.build", "417").Want(t, 201).Body,
		election: n.Post("/v1/elections/chief", "ttl", "1h", "owner", "me", "value", "10.0.0.7:80").Want(t, 201).Body,
		explicit: n.Post("/v1/leases", "ttl", "1h").Want(t, 201).Body,
	}
	r.inLease = n.Post("/v1/locks/of-a-lease", "lease", r.explicit.Lease).Want(t, 201).Body
	for range 2 {
		r.shared = append(r.shared, n.Post("/v1/locks/readers", "ttl", "1h", "mode", "shared").Want(t, 201).Body)
	}
	r.released = n.Post("/v1/locks/done", "ttl", "1h").Want(t, 201).Body
	n.Delete("/v1/locks/done", "lease", r.released.Lease).Want(t, 200)
	r.highest = r.released.Token
	return r
}

func (s seededState) wantIntact(t *testing.T, n *testcluster.Node) {
	t.Helper()
	s.wantHeld(t, n)
	n.Delete("/v1/locks/done", "lease", s.released.Lease).Want(t, 200)
	n.Put("/v1/locks/done", "lease", s.released.Lease).Want(t, 410, "lease_ended")
	again := n.Post("/v1/locks/done", "ttl", "1h").Want(t, 201).Body
	wantIncreasing(t, s.highest, again.Token)
	n.Delete("/v1/locks/done", "lease", again.Lease).Want(t, 200)
}

// wantHeld checks only what is still held, because the tombstone of a released lease lasts just one minute.
func (s seededState) wantHeld(t *testing.T, n *testcluster.Node) {
	t.Helper()
	wantHolder(t, n, "long", "me", s.lock.Token)
	n.Post("/v1/locks/long", "ttl", "1h").Want(t, 423, "lock_held")
	if a := n.Put("/v1/locks/long", "lease", s.lock.Lease).Want(t, 200); a.Body.Token != s.lock.Token {
		t.Errorf("want token %d: %s", s.lock.Token, a)
	}
	if a := n.Get("/v1/elections/chief").Want(t, 200); a.Body.Leader == nil || a.Body.Leader.Value != "10.0.0.7:80" ||
		a.Body.Leader.Token != s.election.Token {
		t.Errorf("the election's leader is not who it was: %s", a)
	}
	n.Put("/v1/elections/chief", "lease", s.election.Lease).Want(t, 200)
	n.Put("/v1/leases/"+s.explicit.Lease).Want(t, 200)
	if a := n.Get("/v1/leases/"+s.explicit.Lease).Want(t, 200); len(a.Body.Locks) != 1 ||
		a.Body.Locks[0].Token != s.inLease.Token {
		t.Errorf("the lease does not hold what it held: %s", a)
	}
	if a := n.Get("/v1/locks/readers").Want(t, 200); len(a.Body.Holders) != 2 {
		t.Errorf("want two readers: %s", a)
	}
}

func TestRestart_AllNodesKilled_KeepsState(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	state := seedState(t, g.Nodes[1])
	id := g.Nodes[0].Get("/v1/cluster").Want(t, 200).Body.ID
	for range 2 {
		for _, n := range g.Nodes {
			n.Kill()
		}
		for _, n := range g.Nodes {
			n.Start()
		}
		g.AwaitReady()
		for _, n := range g.Nodes {
			state.wantIntact(t, n)
		}
	}
	if now := g.Nodes[0].Get("/v1/cluster").Want(t, 200).Body.ID; now != id {
		t.Errorf("the cluster's identity changed from %s to %s", id, now)
	}
}

func TestRestart_SingleNodeKilled_KeepsState(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 1)
	n := g.Nodes[0]
	state := seedState(t, n)
	for range 3 {
		n.Kill()
		n.Start()
		n.AwaitReady()
		state.wantIntact(t, n)
	}
}

// TestRestart_LaggingFollower_CatchesUp kills a follower, writes without it, and reads the missed writes from its
// local replica after a restart.
func TestRestart_LaggingFollower_CatchesUp(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	leader := g.Leader()
	away := g.NodesExcept(leader)[0]
	away.Kill()
	var last testcluster.Response
	for i := range 50 {
		last = leader.Post(fmt.Sprintf("/v1/locks/missed-%d", i), "ttl", "1h", "owner", "me").Want(t, 201)
	}
	away.Start()
	away.AwaitReady()
	local := away.Get("/v1/locks/missed-49", "consistency", "local").Want(t, 200)
	if h := local.Body.Holders; len(h) != 1 || h[0].Token != last.Body.Token || local.Index() < last.Index() {
		t.Errorf("ready, but its replica is missing earlier writes: %s", local)
	}
}
