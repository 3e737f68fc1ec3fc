package bootstrap

import (
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/raftnode/peer"
)

// addThreeNodes sets up the common case of three nodes that each list all three addresses.
func addThreeNodes(w *simNetwork) {
	join := []string{addrOf(0), addrOf(1), addrOf(2)}
	for _, id := range []string{"n_b", "n_c", "n_a"} {
		w.add(id, 3, 2, join...)
	}
}

func runSim(t *testing.T, f func(*testing.T, *simNetwork)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := newSimNetwork(1)
		defer w.stopAll()
		f(t, w)
		if err := w.checkSingleCluster(); err != nil {
			t.Error(err)
		}
	})
}

func startAll(t *testing.T, w *simNetwork) {
	for _, n := range w.nodes {
		n.start(t)
	}
}

func TestBootstrap_ThreeNodesStartTogether_CompletesQuickly(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addThreeNodes(w)
		begin := time.Now()
		startAll(t, w)
		if !w.awaitBootstrapped(3, 10*time.Second) {
			t.Fatal(w.nodes[0].waitReason())
		}
		if took := time.Since(begin); took > DefaultStabilityWindow+500*time.Millisecond {
			t.Errorf("took %v", took)
		}
		r, _ := w.nodes[1].bootstrapped()
		want := map[string]peer.Endpoint{"n_a": {Name: "node-n_a", Address: addrOf(2)}, "n_b": {Name: "node-n_b", Address: addrOf(0)},
			"n_c": {Name: "node-n_c", Address: addrOf(1)}}
		if !maps.Equal(r.Members, want) {
			t.Errorf("members are %+v, want %+v", r.Members, want)
		}
		if p := w.nodes[1].storedPromises()[0]; !p.Equal(Promise{NodeIDs: []string{"n_a", "n_b", "n_c"}, Voters: 2}) {
			t.Errorf("promised %+v", p)
		}
		if !regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`).MatchString(
			r.ClusterID) {
			t.Errorf("cluster ID %s", r.ClusterID)
		}
	})
}

// This is the central safety property: two of three candidates must not proceed, no matter how long the third is
// missing.
func TestBootstrap_CandidateMissing_NoPromise(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		join := []string{addrOf(0), addrOf(1), addrOf(2)}
		for _, id := range []string{"n_a", "n_b", "n_c"} {
			w.add(id, 2, 2, join...)
		}
		w.nodes[0].start(t)
		w.nodes[1].start(t)
		time.Sleep(5 * time.Minute)
		if len(w.nodes[0].storedPromises())+len(w.nodes[1].storedPromises()) > 0 {
			t.Fatal("promised without the third candidate")
		}
		if why := w.nodes[0].waitReason(); !strings.Contains(why, addrOf(2)) {
			t.Errorf("the reason does not name who is missing: %s", why)
		}
		w.nodes[2].start(t)
		if !w.awaitBootstrapped(2, 10*time.Second) {
			t.Fatal(w.nodes[0].waitReason())
		}
	})
}

func TestBootstrap_Partition_RestartsStabilityWindow(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addThreeNodes(w)
		startAll(t, w)
		for range 10 {
			time.Sleep(DefaultStabilityWindow - 300*time.Millisecond)
			for _, from := range []int{0, 1} {
				w.setCut(from, 2, true)
				w.setCut(2, from, true)
			}
			time.Sleep(300 * time.Millisecond)
			for _, n := range w.nodes {
				if len(n.storedPromises()) > 0 {
					t.Fatalf("%s promised, though something changed within StabilityWindow", n.cfg.ID)
				}
			}
			for _, from := range []int{0, 1} {
				w.setCut(from, 2, false)
				w.setCut(2, from, false)
			}
		}
		if !w.awaitBootstrapped(3, 10*time.Second) {
			t.Fatal(w.nodes[0].waitReason())
		}
	})
}

// Each node is killed after it has promised and is restarted a second later.
func TestBootstrap_CrashAfterPromise_Completes(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addThreeNodes(w)
		w.writeDelay = 100 * time.Millisecond
		startAll(t, w)
		killed := map[int]bool{}
		for until := time.Now().Add(30 * time.Second); len(killed) < 3 &&
			time.Now().Before(until); time.Sleep(10 * time.Millisecond) {
			for i, n := range w.nodes {
				n.mu.Lock()
				now := len(n.promises) == 1 && n.cluster == "" && !killed[i]
				n.mu.Unlock()
				if now {
					n.crash()
					killed[i] = true
					w.wg.Go(func() { time.Sleep(time.Second); n.start(t) })
				}
			}
		}
		if len(killed) != 3 {
			t.Fatalf("killed %v", killed)
		}
		if !w.awaitBootstrapped(3, 10*time.Second) {
			t.Fatal(w.nodes[0].waitReason())
		}
	})
}

func TestBootstrap_ExtraNode_JoinsCluster(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		join := []string{addrOf(0), addrOf(1), addrOf(2), addrOf(3)}
		for _, id := range []string{"n_d", "n_b", "n_c", "n_a"} {
			w.add(id, 3, 3, join...)
		}
		startAll(t, w)
		if !w.awaitBootstrapped(3, 10*time.Second) {
			t.Fatal(w.nodes[1].waitReason())
		}
		time.Sleep(time.Second)
		out := w.nodes[0]
		if _, ok := out.bootstrapped(); ok || len(out.storedPromises()) != 0 {
			t.Fatal("a fourth node took part in bootstrapping a cluster of three")
		}
		r, _ := w.nodes[1].bootstrapped()
		g := out.discoveredCluster()
		if g == nil || g.ClusterID != r.ClusterID || len(g.Members) != 3 || !slices.Contains(g.Addresses, g.Address) ||
			slices.Contains(g.Addresses, out.addr) {
			t.Errorf("met %+v; waiting: %s", g, out.waitReason())
		}
	})
}

// The late node has the lowest ID, so a node that has not yet promised would compute a different list.
func TestBootstrap_NodeArrivesBetweenPromises_Completes(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addThreeNodes(w)
		late := w.add("n_0", 3, 2, addrOf(0), addrOf(1), addrOf(2))
		w.nodes[0].start(t)
		w.nodes[1].start(t)
		time.Sleep(70 * time.Millisecond)
		w.nodes[2].start(t)
		for len(w.nodes[0].storedPromises())+len(w.nodes[1].storedPromises())+len(w.nodes[2].storedPromises()) == 0 {
			time.Sleep(time.Millisecond)
		}
		late.start(t)
		if n := len(w.nodes[0].storedPromises()) + len(w.nodes[1].storedPromises()) + len(w.nodes[2].storedPromises()); n == 3 {
			t.Fatal("the extra node started after all promises were made, so the test is inconclusive")
		}
		time.Sleep(50 * time.Millisecond)
		late.crash() // the late node never returns
		if !w.awaitBootstrapped(3, 30*time.Second) {
			t.Fatal(w.nodes[0].waitReason(), w.nodes[1].waitReason(), w.nodes[2].waitReason())
		}
	})
}

func TestBootstrap_SettingsMismatch_WaitsAndReportsIt(t *testing.T) {
	for _, change := range []func(*Config){func(c *Config) { c.ExpectedNodes = 2 }, func(c *Config) { c.Voters = 3 }} {
		runSim(t, func(t *testing.T, w *simNetwork) {
			addThreeNodes(w)
			change(&w.nodes[1].cfg)
			startAll(t, w)
			time.Sleep(time.Minute)
			if why := w.nodes[0].waitReason(); !strings.Contains(why, "n_c") || !strings.Contains(why, "--bootstrap-expect") {
				t.Errorf("waiting: %s", why)
			}
			for _, n := range w.nodes {
				if len(n.storedPromises()) > 0 {
					t.Errorf("%s promised", n.cfg.ID)
				}
			}
		})
	}
}

func TestBootstrap_NodeWithTwoAddresses_CountsOnce(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		w.add("n_a", 2, 2, addrOf(0), "alias:1")
		w.add("n_b", 2, 2, addrOf(0))
		w.alias["alias:1"] = w.nodes[0]
		w.nodes[0].start(t)
		time.Sleep(time.Minute)
		if len(w.nodes[0].storedPromises()) > 0 {
			t.Fatal("promised alone")
		}
		w.nodes[1].start(t)
		if !w.awaitBootstrapped(2, 10*time.Second) {
			t.Fatal(w.nodes[0].waitReason())
		}
	})
}

// Each node's own name resolves to a loopback address, as on Debian, while the node listens on another interface.
func TestBootstrap_NodeCannotReachItself_Completes(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		for i, id := range []string{"n_a", "n_b", "n_c"} {
			n := w.add(id, 3, 3, "a:1", "b:1", "c:1")
			w.alias[id[2:]+":1"] = n
			w.setCut(i, i, true)
		}
		startAll(t, w)
		if !w.awaitBootstrapped(3, 10*time.Second) {
			t.Fatal(w.nodes[0].waitReason())
		}
	})
}

func TestBootstrap_ChainedJoinAddresses_OneCluster(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		w.add("n_c", 4, 3)
		w.add("n_b", 4, 3, addrOf(0))
		w.add("n_d", 4, 3, addrOf(1))
		w.add("n_a", 4, 3, addrOf(2))
		for _, n := range w.nodes {
			n.start(t)
			time.Sleep(3 * time.Second)
		}
		if !w.awaitBootstrapped(4, 10*time.Second) {
			t.Fatal(w.nodes[0].waitReason())
		}
	})
}

func TestBootstrap_WrongAddressExpires_Completes(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addThreeNodes(w)
		w.nodes[2].cfg.Address = "10.0.0.77:1" // a wrong address, advertised to all nodes
		startAll(t, w)
		time.Sleep(time.Second)
		w.nodes[2].crash()
		w.nodes[2].cfg.Address = addrOf(2)
		w.nodes[2].start(t)
		if !w.awaitBootstrapped(3, 2*AddressTTL+10*time.Second) {
			t.Fatal(w.nodes[0].waitReason())
		}
	})
}

func TestBootstrap_ConflictingPromises_ErrorNamesBoth(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addThreeNodes(w)
		w.nodes[0].promises = []Promise{{NodeIDs: []string{"n_b", "n_c"}, Voters: 2}}
		w.nodes[2].promises = []Promise{{NodeIDs: []string{"n_a", "n_x"}, Voters: 2}}
		startAll(t, w)
		time.Sleep(10 * time.Second)
		var conflict *ConflictError
		if err := w.nodes[0].failure(); !errors.As(err, &conflict) || !strings.Contains(err.Error(), "n_x") ||
			!strings.Contains(err.Error(), "n_c") || !strings.Contains(err.Error(), "To fix") {
			t.Errorf("error: %v", err)
		}
		if len(w.nodes[1].storedPromises()) > 0 || !strings.Contains(w.nodes[1].waitReason(), "different clusters") {
			t.Errorf("the third: %v, %s", w.nodes[1].storedPromises(), w.nodes[1].waitReason())
		}
	})
}

// The third listed node has not promised. It joins the existing cluster, so the list can never become a second one.
func TestPromise_ClusterExists_IsRetracted(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		cluster := startCluster(t, w, "n_a")
		for _, id := range []string{"n_b", "n_c"} {
			n := w.add(id, 3, 3, addrsOf(0, 1, 2, 3)...)
			n.promises = []Promise{{NodeIDs: []string{"n_b", "n_c", "n_d"}, Voters: 3}}
			n.start(t)
		}
		time.Sleep(10 * time.Second)
		for _, n := range w.nodes[1:] {
			if n.failure() != nil || !strings.Contains(n.waitReason(), cluster) {
				t.Errorf("%s: %s, %v", n.cfg.ID, n.waitReason(), n.failure())
			}
		}
		late := w.add("n_d", 3, 3, addrsOf(0, 1, 2, 3)...)
		late.start(t)
		assertDiscovers(t, late, cluster, 5*time.Second)
		late.running().MarkJoined(cluster) // the cluster admits it
		for _, n := range w.nodes[1:3] {
			assertDiscovers(t, n, cluster, 5*time.Second)
		}
	})
}

func TestBootstrap_PromiseLost_ReturnsError(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addThreeNodes(w)
		startAll(t, w)
		if !w.awaitBootstrapped(3, 10*time.Second) {
			t.Fatal(w.nodes[0].waitReason())
		}
		n := w.nodes[0]
		n.wipe()
		n.start(t)
		time.Sleep(5 * time.Second)
		var forgotten *LostPromiseError
		if err := n.failure(); !errors.As(err, &forgotten) {
			t.Errorf("error: %v; %s", err, n.waitReason())
		}
	})
}

func TestBootstrap_CopiedDataDir_IsReported(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addThreeNodes(w)
		w.nodes[2].cfg.ID = w.nodes[1].cfg.ID
		startAll(t, w)
		time.Sleep(time.Minute)
		for _, n := range w.nodes {
			if len(n.storedPromises()) > 0 || !strings.Contains(n.waitReason(), "copied") {
				t.Errorf("%v, %s", n.storedPromises(), n.waitReason())
			}
		}
	})
}

func TestBootstrap_RestartAfterJoin_NeedsNoPeers(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addThreeNodes(w)
		startAll(t, w)
		if !w.awaitBootstrapped(3, 10*time.Second) {
			t.Fatal(w.nodes[0].waitReason())
		}
		before, _ := w.nodes[0].bootstrapped()
		for _, n := range w.nodes {
			n.crash()
		}
		w.nodes[0].start(t)
		synctest.Wait()
		if r, ok := w.nodes[0].bootstrapped(); !ok || r.ClusterID != before.ClusterID {
			t.Fatalf("%v, was %v", r, before)
		}
	})
}

func TestClusterID_DependsOnNodesAndVoters(t *testing.T) {
	ids := map[string]Promise{}
	for _, p := range []Promise{{NodeIDs: []string{"a"}, Voters: 1}, {NodeIDs: []string{"b"}, Voters: 1},
		{NodeIDs: []string{"a", "b"}, Voters: 1}, {NodeIDs: []string{"a", "b"}, Voters: 2}} {
		if other, twice := ids[p.ClusterID()]; twice || p.Validate() != nil {
			t.Errorf("%v and %v have one cluster ID", p, other)
		}
		ids[p.ClusterID()] = p
	}
	// Different releases must derive the same ID, or their nodes would bootstrap two clusters.
	if _, same := ids["890b4f87-297c-8ff4-a1ae-6d1cdefc87a4"]; !same {
		t.Errorf("the cluster IDs differ from those of other releases: %v", ids)
	}
}

func TestStatusValidate_Invalid_IsRejected(t *testing.T) {
	good := Status{ProtocolVersion: ProtocolVersion, ID: "n_a", Address: "a:1", Phase: PhaseFresh}
	if err := good.Validate(); err != nil {
		t.Fatal(err)
	}
	p := Promise{NodeIDs: []string{"n_a"}, Voters: 1}
	for what, change := range map[string]func(*Status){
		"protocol":      func(s *Status) { s.ProtocolVersion = 1 },
		"no ID":         func(s *Status) { s.ID = "" },
		"no address":    func(s *Status) { s.Address = "" },
		"union":         func(s *Status) { s.AddressUnion = make([]string, MaxKnownAddresses+1) },
		"phase":         func(s *Status) { s.Phase = "tired" },
		"fresh promise": func(s *Status) { s.Promise = &p },
		"no promise":    func(s *Status) { s.Phase = PhasePromised },
		"order": func(s *Status) {
			q := Promise{NodeIDs: []string{"b", "a"}, Voters: 1}
			s.Phase, s.Promise = PhasePromised, &q
		},
		"no cluster":      func(s *Status) { s.Phase = PhaseJoined },
		"joining nothing": func(s *Status) { s.Phase = PhaseJoining },
		"joining, bound": func(s *Status) {
			s.Phase, s.ClusterID, s.Promise = PhaseJoining, p.ClusterID(), &p
		},
		"fresh cluster": func(s *Status) { s.ClusterID = "x" },
	} {
		s := good
		change(&s)
		if s.Validate() == nil {
			t.Errorf("%s: accepted", what)
		}
	}
}
