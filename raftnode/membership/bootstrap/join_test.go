package bootstrap

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"
)

// startCluster bootstraps a separate cluster from nodes that know only each other, and returns its ID.
func startCluster(t *testing.T, w *simNetwork, ids ...string) string {
	t.Helper()
	var join []string
	for i := range ids {
		join = append(join, addrOf(len(w.nodes)+i))
	}
	var nodes []*simNode
	for _, id := range ids {
		n := w.add(id, len(ids), len(ids), join...)
		n.start(t)
		nodes = append(nodes, n)
	}
	if !eventually(10*time.Second, func() bool {
		return !slices.ContainsFunc(nodes, func(n *simNode) bool { _, ok := n.bootstrapped(); return !ok })
	}) {
		t.Fatal(nodes[0].waitReason())
	}
	return nodes[0].cluster
}

func assertDiscovers(t *testing.T, n *simNode, cluster string, d time.Duration) {
	t.Helper()
	if !eventually(d, func() bool { return n.discoveredCluster() != nil }) {
		t.Fatalf("%s discovered no cluster: %s, %v", n.cfg.ID, n.waitReason(), n.failure())
	}
	if g := n.discoveredCluster(); g.ClusterID != cluster {
		t.Fatalf("%s met %+v, not %s", n.cfg.ID, g, cluster)
	}
	if len(n.storedPromises()) > 0 {
		t.Fatalf("%s promised %v", n.cfg.ID, n.storedPromises())
	}
}

// One address that leads to the cluster is enough.
func TestJoin_LookupPartlyFails_DiscoversCluster(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		cluster := startCluster(t, w, "n_b", "n_c", "n_d")
		n := w.add("n_a", 3, 3)
		n.useDiscovery().set(errLookup, addrOf(1), "10.9.9.9:1")
		n.start(t)
		assertDiscovers(t, n, cluster, 5*time.Second)
	})
}

// A join-only node does not count toward the cluster size and does not block the bootstrap, even if it has the lowest
// ID.
func TestJoinOnly_NeitherCountsNorBlocksBootstrap(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		join := addrsOf(0, 1, 2, 3, 4)
		for _, id := range []string{"a_1", "a_2", "n_a", "n_b", "n_c"} {
			w.add(id, 3, 3, join...)
		}
		for _, n := range w.nodes[:2] {
			n.cfg.JoinOnly, n.cfg.ExpectedNodes = true, 1
		}
		for _, n := range w.nodes[:4] {
			n.start(t)
		}
		time.Sleep(5 * time.Minute)
		assertNoPromises(t, w)
		if why := w.nodes[0].waitReason(); !strings.Contains(why, "--cluster-state existing") ||
			!strings.Contains(why, "3 other nodes found") || !strings.Contains(why, addrOf(4)) ||
			!strings.Contains(why, "start the nodes without --cluster-state existing") {
			t.Errorf("waiting: %s", why)
		}
		w.nodes[4].start(t)
		if !w.awaitBootstrapped(3, 10*time.Second) {
			t.Fatal(w.nodes[2].waitReason())
		}
		for _, n := range w.nodes[:2] {
			assertDiscovers(t, n, w.nodes[2].cluster, 10*time.Second)
		}
	})
}

// The wait reason must explain why no cluster has been found.
func TestJoinOnly_NoCluster_ReportsUnreachableAddresses(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		n := w.add("n_a", 3, 3)
		n.cfg.JoinOnly = true
		n.useDiscovery().set(errLookup, addrOf(1))
		n.start(t)
		time.Sleep(time.Minute)
		for _, part := range []string{addrOf(1), "unreachable", errLookup.Error()} {
			if !strings.Contains(n.waitReason(), part) {
				t.Errorf("%q is not said: %s", part, n.waitReason())
			}
		}
	})
}

func TestJoinOnly_ClusterAppears_DiscoversIt(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		n := w.add("n_a", 3, 3, addrsOf(1, 2)...)
		n.cfg.JoinOnly = true
		n.start(t)
		time.Sleep(time.Minute)
		cluster := startCluster(t, w, "n_b", "n_c")
		assertDiscovers(t, n, cluster, 5*time.Second)
	})
}

func TestJoin_TwoClustersFound_JoinsNeither(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		one, two := startCluster(t, w, "n_b", "n_c"), startCluster(t, w, "n_d", "n_e")
		n := w.add("n_a", 3, 3)
		d := n.useDiscovery(addrsOf(0, 2)...)
		n.start(t)
		time.Sleep(time.Minute)
		if n.discoveredCluster() != nil || len(n.storedPromises()) > 0 || !strings.Contains(n.waitReason(), one) || !strings.Contains(n.waitReason(), two) {
			t.Errorf("met %+v; waiting: %s", n.discoveredCluster(), n.waitReason())
		}
		d.set(nil, addrOf(2))
		assertDiscovers(t, n, two, 2*AddressTTL)
		for _, n := range w.nodes[:2] {
			n.wipe() // runSim checks for a single cluster at the end
		}
	})
}

// The second cluster is discovered indirectly, one round later.
func TestJoin_ProbesAllAddressesFirst(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		one := startCluster(t, w, "n_b")
		two := startCluster(t, w, "n_c")
		between := w.add("n_d", 3, 3, addrsOf(1, 9)...) // knows only the second cluster
		between.cfg.JoinOnly = true
		w.setCut(2, 1, true)
		w.setCut(2, 0, true) // otherwise it would join the first one
		between.start(t)
		time.Sleep(time.Second) // let its lookup complete
		n := w.add("n_a", 3, 3, addrsOf(0, 2)...)
		n.start(t)
		time.Sleep(time.Minute)
		if n.discoveredCluster() != nil || !strings.Contains(n.waitReason(), one) || !strings.Contains(n.waitReason(), two) {
			t.Errorf("met %+v; waiting: %s", n.discoveredCluster(), n.waitReason())
		}
		for _, n := range []*simNode{w.nodes[0], between} { // runSim checks for a single cluster at the end
			n.wipe()
		}
	})
}

// The cluster becomes unreachable, and nodes that start later learn of it only through the joining node.
func TestJoin_JoiningNode_BlocksNewBootstrap(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		cluster := startCluster(t, w, "n_a")
		w.add("n_b", 2, 2, addrOf(0)).start(t)
		assertDiscovers(t, w.nodes[1], cluster, 5*time.Second)
		w.nodes[0].crash()
		time.Sleep(2 * AddressTTL)
		for _, id := range []string{"n_c", "n_d"} {
			w.add(id, 2, 2, addrsOf(1, 2, 3)...)
		}
		w.nodes[2].start(t)
		w.nodes[3].start(t)
		time.Sleep(5 * time.Minute)
		for _, n := range w.nodes[1:] {
			if len(n.storedPromises()) > 0 {
				t.Errorf("%s promised %v", n.cfg.ID, n.storedPromises())
			}
		}
		if why := w.nodes[2].waitReason(); !strings.Contains(why, addrOf(0)) || !strings.Contains(why, "is joining cluster "+cluster) {
			t.Errorf("waiting: %s", why)
		}
		w.nodes[0].start(t) // the cluster returns
		for _, n := range w.nodes[2:] {
			assertDiscovers(t, n, cluster, 10*time.Second)
		}
	})
}

// The member that the joining node contacted is down. Another member is up, but no node's discovery returns it.
func TestJoin_JoiningNode_AdvertisesAllMembers(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		cluster := startCluster(t, w, "n_a", "n_b")
		w.add("n_c", 2, 2, addrOf(0)).start(t)
		assertDiscovers(t, w.nodes[2], cluster, 5*time.Second)
		w.nodes[0].crash()
		late := w.add("n_d", 2, 2, addrOf(2))
		late.start(t)
		assertDiscovers(t, late, cluster, 5*time.Second)
		if g := late.discoveredCluster(); g.Address != addrOf(1) {
			t.Errorf("met %+v", g)
		}
	})
}

// The discovered cluster stops responding, so the node calls Run again. It must not bootstrap a new cluster while
// discovery still returns the old one.
func TestJoin_ClusterUnreachable_RunCanBeRetried(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		cluster := startCluster(t, w, "n_a", "n_b")
		n := w.add("n_c", 1, 1)
		n.useDiscovery(addrOf(0))
		n.start(t)
		assertDiscovers(t, n, cluster, 5*time.Second)
		if s := n.running().Status(); s.Validate() != nil || s.Phase != PhaseJoining || s.ClusterID != cluster {
			t.Errorf("got phase %s, cluster %q; want a valid Joining status", s.Phase, s.ClusterID)
		}
		for _, gone := range w.nodes[:2] {
			gone.crash()
		}
		if r, err := n.runAgain(5 * time.Minute); err == nil || len(n.storedPromises()) > 0 {
			t.Errorf("formed %+v, promised %v", r, n.storedPromises())
		}
		if s := n.running().Status(); s.Validate() != nil || s.Phase != PhaseFresh {
			t.Errorf("got phase %s, cluster %q; want a valid Fresh status", s.Phase, s.ClusterID)
		}
		w.nodes[0].start(t)
		if r, err := n.runAgain(time.Minute); err != nil || !r.MustJoin || r.ClusterID != cluster || r.Address != addrOf(0) {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

// runAgain calls Run again with a timeout of d.
func (n *simNode) runAgain(d time.Duration) (Result, error) {
	ctx, cancel := context.WithTimeout(n.w.ctx, d)
	defer cancel()
	return n.running().Run(ctx)
}

// A node discovers a cluster that is then lost and dropped from discovery. Its addresses must not block a new
// bootstrap forever.
func TestJoin_LostClusterExpires_AllowsNewBootstrap(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		cluster := startCluster(t, w, "n_a", "n_b")
		n := w.add("n_c", 1, 1)
		d := n.useDiscovery(addrOf(0))
		n.start(t)
		assertDiscovers(t, n, cluster, 5*time.Second)
		for _, gone := range w.nodes[:2] {
			gone.wipe()
		}
		d.set(nil)
		time.Sleep(time.Minute) // no address expires while the node is joining
		d.setDelay(time.Hour)
		if r, err := n.runAgain(time.Second); err == nil || !strings.Contains(n.running().Status().AddressesIncompleteReason, "not resolved") {
			t.Errorf("the result of an earlier lookup is still in use: %+v, %+v", r, n.running().Status())
		}
		d.setDelay(0)
		if r, err := n.runAgain(AddressTTL - 2*time.Second); err == nil {
			t.Errorf("bootstrapped %+v without waiting", r)
		}
		if r, err := n.runAgain(time.Minute); err != nil || r.MustJoin {
			t.Errorf("%+v, %v; waiting: %s", r, err, n.waitReason())
		}
		n.crash()
	})
}

// An admitted node reports its membership even though it was not on the bootstrap list.
func TestJoin_AdmittedNode_AdvertisesCluster(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		cluster := startCluster(t, w, "n_a")
		w.add("n_b", 1, 1, addrOf(0)).start(t)
		assertDiscovers(t, w.nodes[1], cluster, 5*time.Second)
		w.nodes[1].running().MarkJoined(cluster)
		w.nodes[0].crash()
		late := w.add("n_c", 1, 1, addrOf(1))
		late.start(t)
		assertDiscovers(t, late, cluster, 5*time.Second)
		if s := w.nodes[1].running().Status(); s.Validate() != nil || s.Phase != PhaseJoined || w.nodes[1].waitReason() != "" {
			t.Errorf("%+v: %v; %s", s, s.Validate(), w.nodes[1].waitReason())
		}
	})
}

// Bootstrap requires matching protocol versions, but an existing cluster may run a different release.
func TestJoin_OtherProtocolVersion_DiscoversCluster(t *testing.T) {
	p := Promise{NodeIDs: []string{"b", "c", "d"}, Voters: 3}
	other := withPromise(freshStatus("b", "b:1"), p.NodeIDs...)
	other.Phase, other.ClusterID, other.ProtocolVersion = PhaseJoined, p.ClusterID(), ProtocolVersion+1
	runSim(t, func(t *testing.T, _ *simNetwork) {
		f, err := New(Config{ID: "a", Address: "a:1", DiscoverAddresses: staticFind("b:1"), ExpectedNodes: 3, Voters: 3}, &recordingStore{},
			stubProber{"b:1": other})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if r, err := f.Run(ctx); err != nil || !r.MustJoin || r.ClusterID != p.ClusterID() {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

func TestJoin_FirstLookupReturns_ProbesWithoutSleeping(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		startCluster(t, w, "n_b", "n_c", "n_d")
		n := w.add("n_a", 3, 3)
		n.cfg.DiscoverAddresses = func(ctx context.Context) ([]string, []error) {
			sleep(ctx, ProbeInterval/10)
			return addrsOf(0), nil
		}
		n.start(t)
		time.Sleep(ProbeInterval / 2)
		if n.discoveredCluster() == nil {
			t.Errorf("the node has discovered no cluster: %s", n.waitReason())
		}
	})
}
