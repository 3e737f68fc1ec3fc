package bootstrap

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// addWaitingNodes adds nodes with default settings that know all addresses, for a cluster of three.
func addWaitingNodes(w *simNetwork, count int) {
	var join []string
	for i := range count {
		join = append(join, addrOf(i))
	}
	for i := range count {
		w.add(fmt.Sprintf("n_%02d", i), 3, 3, join...).cfg.NeedsInit = true
	}
}

// runInit gives the permission as `sidelock init` does, until the node has a cluster or ctx is done.
func (n *simNode) runInit(ctx context.Context) {
	for ctx.Err() == nil {
		if b := n.running(); b != nil && b.HandleProbe(Status{GivesInit: true}).ClusterID != "" {
			return
		}
		sleep(ctx, 250*time.Millisecond)
	}
}

func (n *simNode) runInitFor(d time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	n.runInit(ctx)
}

func assertAllAwaitInit(t *testing.T, nodes ...*simNode) {
	t.Helper()
	time.Sleep(5 * time.Minute)
	for _, n := range nodes {
		if why := n.waitReason(); len(n.storedPromises()) > 0 || !strings.HasPrefix(why, initAdvice) {
			t.Errorf("%s has promised %v, and waits because: %s", n.cfg.ID, n.storedPromises(), why)
		}
	}
}

func TestInit_ThroughAnyNode_CreatesOneCluster(t *testing.T) {
	for _, count := range []int{3, 5, 3 * SmallUnionSize} {
		for _, through := range []int{0, count - 1} {
			runSim(t, func(t *testing.T, w *simNetwork) {
				addWaitingNodes(w, count)
				startAll(t, w)
				assertAllAwaitInit(t, w.nodes...)
				w.nodes[through].runInitFor(time.Minute)
				if !w.awaitBootstrapped(3, time.Second) {
					t.Errorf("%d nodes, through node %d: %s", count, through, w.nodes[through].waitReason())
				}
			})
		}
	}
}

// Nodes that may bootstrap by themselves are those of earlier releases, ephemeral ones, and those with the state new.
func TestInit_OtherNodeNeedsNone_GivesNoPermission(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addWaitingNodes(w, 3)
		w.nodes[0].cfg.NeedsInit, w.nodes[1].cfg.NeedsInit = false, false
		startAll(t, w)
		assertAllAwaitInit(t, w.nodes[2])
		assertNoPromises(t, w)
		if why := w.nodes[0].waitReason(); !strings.Contains(why, "`sidelock init`") {
			t.Errorf("waiting: %s", why)
		}
		w.nodes[0].runInitFor(time.Minute)
		if !w.awaitBootstrapped(3, time.Second) {
			t.Error(w.nodes[0].waitReason())
		}
	})
}

func TestInit_NodeMissing_PermissionLapses(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addWaitingNodes(w, 3)
		w.nodes[0].start(t)
		w.nodes[1].start(t)
		w.nodes[0].runInitFor(time.Minute)
		if why := w.nodes[0].waitReason(); !strings.Contains(why, addrOf(2)+": unreachable") {
			t.Errorf("waiting: %s", why)
		}
		time.Sleep(2 * InitTTL)
		w.nodes[2].start(t)
		assertAllAwaitInit(t, w.nodes...)
	})
}

// The fourth node gives the permission, but only joins. The first one gives it too, and is an initial member.
func TestInit_ClusterExists_PermissionIsUsedUp(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addWaitingNodes(w, 4)
		startAll(t, w)
		w.nodes[0].running().Init()
		w.nodes[3].runInitFor(time.Minute)
		if !w.awaitBootstrapped(3, time.Second) {
			t.Fatal(w.nodes[3].waitReason())
		}
		for _, n := range w.nodes {
			b := n.running()
			b.Init() // a retry
			b.HandleProbe(Status{ProtocolVersion: ProtocolVersion, ID: "n_x", Address: addrOf(9), Phase: PhaseFresh, GivesInit: true})
			if err := b.RetractPromise(); err != nil { // as when the cluster is lost
				t.Fatal(err)
			}
			if s := b.Status(); s.GivesInit || !s.AwaitsInit {
				t.Errorf("%s still has the permission", s.ID)
			}
		}
	})
}

func TestInit_EnoughEphemeralNodes_WaitWithPersistentOne(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addWaitingNodes(w, 4)
		for _, n := range w.nodes[:3] {
			n.cfg.NeedsInit, n.cfg.DefersToInit = false, true
		}
		startAll(t, w)
		assertAllAwaitInit(t, w.nodes...)
		w.nodes[3].runInitFor(time.Minute)
		if !w.awaitBootstrapped(3, time.Second) {
			t.Error(w.nodes[0].waitReason())
		}
	})
}

func TestInit_ExistingState_IsRefused(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addWaitingNodes(w, 4)
		w.nodes[0].cfg.JoinOnly, w.nodes[0].cfg.RefusesInit = true, true
		startAll(t, w)
		w.nodes[0].runInitFor(time.Minute)
		assertNoPromises(t, w)
		w.nodes[1].runInitFor(time.Minute)
		if !w.awaitBootstrapped(3, time.Second) || len(w.nodes[0].storedPromises()) > 0 {
			t.Errorf("the cluster must consist of the other nodes: %v %s", w.nodes[0].storedPromises(), w.nodes[1].waitReason())
		}
	})
}

// Several commands give the permission at different times, while nodes start late, crash and are cut off.
func TestInit_ConcurrentInRandomSchedule_NoSplitBrain(t *testing.T) {
	checkProperty(t, numSchedules, func(rt *rapid.T) {
		s := drawSchedule(rt, ringJoins, true)
		s.inits = rapid.MapOfN(rapid.IntRange(0, len(s.ids)-1), rapid.Int64Range(0, int64(faultWindow)), 1, 3).Draw(rt, "inits")
		if err := s.run(t); err != nil {
			rt.Fatal(err)
		}
	})
}
