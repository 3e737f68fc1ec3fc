//go:build e2e

package e2e_test

import (
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// bootstrapScenario describes new nodes that bootstrap a cluster while gradually discovering each other. size of them
// are needed to bootstrap.
type bootstrapScenario struct {
	nodes, size int
	// connected makes the initial discovery graph connected. Otherwise, two disjoint minorities could each bootstrap
	// a cluster, as configured, unless size is a majority of the nodes.
	connected bool
}

// TestBootstrap_PartialDiscovery_NoSplitBrain starts nodes in random order, each with its own initially incomplete
// peer list. There must never be a second cluster, and once the lists are complete, all nodes must be in the same
// one.
func TestBootstrap_PartialDiscovery_NoSplitBrain(t *testing.T) {
	t.Parallel()
	formations, runs := []bootstrapScenario{{6, 4, false}, {6, 3, true}}, 1
	if *long {
		formations, runs = []bootstrapScenario{{10, 6, false}, {10, 3, true}}, 5
	}
	for _, f := range formations {
		for range runs {
			t.Run(fmt.Sprintf("%d of %d", f.size, f.nodes), func(t *testing.T) {
				if !*long { // ten processes are a heavy load for a small machine
					parallel(t)
				}
				f.run(t)
			})
		}
	}
}

func (s bootstrapScenario) run(t *testing.T) {
	t.Helper()
	rng := testenv.Rand(t)
	g := testcluster.NewEmptyCluster(t)
	var lists []peerFile
	for _, name := range testcluster.NumberedNames("n", s.nodes) {
		own := newPeerFile(t)
		lists = append(lists, own)
		g.AddNode(name, "--bootstrap-expect", fmt.Sprint(s.size), "--join", "file:"+own.path)
	}
	known := s.initialPeers(rng)
	write := func(i int) {
		var nodes []*testcluster.Node
		for _, j := range known[i] {
			nodes = append(nodes, g.Nodes[j])
		}
		lists[i].write(t, nodes...)
	}
	for i := range lists {
		write(i)
	}
	seen := map[string]bool{}
	for _, i := range rng.Perm(s.nodes) {
		g.Nodes[i].Start()
		s.checkSingleCluster(t, g, seen, time.Duration(rng.IntN(400))*time.Millisecond)
	}
	// Add one peer to one list at a time, at first faster than a cluster bootstraps and later more slowly.
	for {
		i := rng.IntN(s.nodes)
		if left := unknownPeers(known[i], s.nodes); len(left) > 0 {
			known[i] = append(known[i], left[rng.IntN(len(left))])
			write(i)
		} else if allPeersKnown(known, s.nodes) {
			break
		}
		s.checkSingleCluster(t, g, seen, time.Duration(rng.IntN(200))*time.Millisecond)
	}
	begun := time.Now()
	for _, n := range g.Nodes {
		n.AwaitReady()
	}
	awaitRoles(t, roleCounts{3, 2, s.nodes - 5}, g.Nodes...)
	s.checkSingleCluster(t, g, seen, 0)
	if len(seen) != 1 {
		t.Errorf("got %d clusters, want 1: %v", len(seen), seen)
	}
	t.Logf("%d of %d fresh sidecars formed one cluster, complete %s after all lists were", s.size, s.nodes,
		time.Since(begun).Round(100*time.Millisecond))
	n := g.Nodes[rng.IntN(s.nodes)]
	grant := n.Post("/v1/locks/job", "ttl", "1h", "owner", "me").Want(t, 201).Body
	wantHolder(t, g.Nodes[rng.IntN(s.nodes)], "job", "me", grant.Token)
}

// initialPeers returns the nodes that each node knows initially, which may include itself.
func (s bootstrapScenario) initialPeers(rng *mathrand.Rand) [][]int {
	known := make([][]int, s.nodes)
	add := func(i, j int) {
		if !slices.Contains(known[i], j) {
			known[i] = append(known[i], j)
		}
	}
	if s.connected { // build a tree in which one end of each edge knows the other
		order := rng.Perm(s.nodes)
		for at := 1; at < s.nodes; at++ {
			i, j := order[at], order[rng.IntN(at)]
			if rng.IntN(2) == 0 {
				i, j = j, i
			}
			add(i, j)
		}
	}
	for range s.nodes {
		add(rng.IntN(s.nodes), rng.IntN(s.nodes))
	}
	return known
}

// checkSingleCluster polls the cluster ID of all running nodes for the given duration, and fails the test if more
// than one ID has ever been seen.
func (s bootstrapScenario) checkSingleCluster(t *testing.T, g *testcluster.Cluster, seen map[string]bool, duration time.Duration) {
	t.Helper()
	for end := time.Now().Add(duration); ; {
		for _, n := range runningNodes(g) {
			if id := n.Get("/v1/cluster").Body.ID; id != "" {
				seen[id] = true
			}
		}
		if len(seen) > 1 {
			t.Fatalf("got %d clusters, want 1: %v", len(seen), seen)
		}
		if !time.Now().Before(end) {
			return
		}
		sleep(t.Context(), 50*time.Millisecond)
	}
}

func unknownPeers(known []int, nodes int) (left []int) {
	for i := range nodes {
		if !slices.Contains(known, i) {
			left = append(left, i)
		}
	}
	return left
}

func allPeersKnown(known [][]int, nodes int) bool {
	return !slices.ContainsFunc(known, func(peers []int) bool { return len(peers) < nodes })
}
