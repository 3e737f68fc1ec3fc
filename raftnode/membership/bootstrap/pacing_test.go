package bootstrap

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// addNodes adds count nodes that all discover each other. The first has the lowest ID.
func addNodes(w *simNetwork, count, expect int) {
	var join []string
	for i := range count {
		join = append(join, addrOf(i))
	}
	for i := range count {
		w.add(fmt.Sprintf("n_%03d", i), expect, 3, join...)
	}
}

func TestPacing_PacerCannotReachOneNode_AnotherProposes(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addNodes(w, 12, 3)
		w.setCut(0, 11, true)
		startAll(t, w)
		if !w.awaitBootstrapped(3, 2*maxFollowDuration) {
			t.Fatal(w.nodes[1].waitReason())
		}
	})
}

// Only one node discovers the cluster, and it is not the pacer.
func TestPacing_FollowerKnowsCluster_AllJoinIt(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addNodes(w, 12, 3)
		cluster := startCluster(t, w, "member")
		w.nodes[11].useDiscovery(addrsOf(0, 12)...)
		for _, n := range w.nodes[:12] {
			n.start(t)
		}
		for _, n := range w.nodes[:12] {
			assertDiscovers(t, n, cluster, 5*time.Second)
		}
	})
}

func TestJoin_ClusterIsLastOf1024Addresses_IsFound(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		cluster := startCluster(t, w, "member")
		var join []string
		for i := range 1023 {
			join = append(join, fmt.Sprintf("1.0.%d.%d:5626", i/250, i%250))
		}
		n := w.add("fresh", 1, 1, append(join, addrOf(0))...)
		n.start(t)
		assertDiscovers(t, n, cluster, 5*time.Second)
	})
}

func TestJoinOnly_300AreWaiting_VotersBootstrapWithoutThem(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addNodes(w, 3, 3)
		for i := range 300 {
			w.add(fmt.Sprint("a_", i), 3, 3, addrsOf(0, 1, 2)...).cfg.JoinOnly = true
		}
		startAll(t, w)
		time.Sleep(150 * time.Millisecond)
		if union := w.nodes[0].running().Status().AddressUnion; len(union) != 3 {
			t.Fatalf("a voter probes %d addresses, want 3", len(union))
		}
		w.nodes[3].crash()
		if !w.awaitBootstrapped(3, DefaultStabilityWindow+time.Second) {
			t.Fatal(w.nodes[0].waitReason())
		}
		for _, n := range w.nodes[4:] {
			assertDiscovers(t, n, w.nodes[0].cluster, 5*time.Second)
		}
	})
}

// No voter discovers the join-only node, which is the only one with a hint that a cluster may exist.
func TestJoinOnly_MayKnowOfCluster_BlocksBootstrap(t *testing.T) {
	for name, lookup := range map[string]struct {
		extra []string
		err   error
	}{"unreachable address": {extra: addrsOf(9)}, "failed lookup": {err: errLookup}} {
		t.Run(name, func(t *testing.T) {
			runSim(t, func(t *testing.T, w *simNetwork) {
				addNodes(w, 3, 3)
				proxy := w.add("proxy", 3, 3)
				proxy.cfg.JoinOnly = true
				proxy.useDiscovery().set(lookup.err, slices.Concat(addrsOf(0), lookup.extra)...)
				startAll(t, w)
				time.Sleep(3 * AddressTTL)
				assertNoPromises(t, w)
			})
		})
	}
}
