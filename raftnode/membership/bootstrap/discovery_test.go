package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fakeDiscovery provides configurable lookup results for one node.
type fakeDiscovery struct {
	mu    sync.Mutex
	addrs []string
	err   error
	delay time.Duration // duration of each lookup
	calls int
}

func (d *fakeDiscovery) find(ctx context.Context) ([]string, []error) {
	d.mu.Lock()
	addrs, fault, hang := slices.Clone(d.addrs), d.err, d.delay
	d.calls++
	d.mu.Unlock()
	select {
	case <-time.After(hang):
	case <-ctx.Done():
		return nil, []error{ctx.Err()}
	}
	if fault != nil {
		return addrs, []error{fault}
	}
	return addrs, nil
}

func (d *fakeDiscovery) set(fault error, addrs ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.err, d.addrs = fault, addrs
}

// setDelay sets the duration of subsequent lookups.
func (d *fakeDiscovery) setDelay(long time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.delay = long
}

// useDiscovery replaces the node's join addresses with a fakeDiscovery.
func (n *simNode) useDiscovery(addrs ...string) *fakeDiscovery {
	d := &fakeDiscovery{addrs: addrs}
	n.cfg.DiscoverAddresses = d.find
	return d
}

func addrsOf(nodes ...int) (addrs []string) {
	for _, i := range nodes {
		addrs = append(addrs, addrOf(i))
	}
	return addrs
}

var errLookup = errors.New("dns:web:5626: no such host")

func assertNoPromises(t *testing.T, w *simNetwork) {
	t.Helper()
	for _, n := range w.nodes {
		if made := n.storedPromises(); len(made) > 0 {
			t.Errorf("%s promised %v", n.cfg.ID, made)
		}
	}
}

func TestDiscovery_OnlyAddressSource_Bootstraps(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addThreeNodes(w)
		for _, n := range w.nodes {
			n.useDiscovery(addrsOf(0, 1, 2)...)
		}
		begin := time.Now()
		startAll(t, w)
		if !w.awaitBootstrapped(3, 10*time.Second) {
			t.Fatal(w.nodes[0].waitReason())
		}
		if took := time.Since(begin); took > DefaultStabilityWindow+time.Second {
			t.Errorf("took %v", took)
		}
	})
}

// The node whose lookup fails reports the error, and so do its peers.
func TestDiscovery_OneLookupFails_BlocksAllPromises(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addThreeNodes(w)
		d := w.nodes[2].useDiscovery()
		d.set(errLookup, addrsOf(0, 1)...)
		startAll(t, w)
		time.Sleep(5 * time.Minute)
		assertNoPromises(t, w)
		for _, n := range w.nodes {
			if !strings.Contains(n.waitReason(), errLookup.Error()) {
				t.Errorf("%s does not say why: %s", n.cfg.ID, n.waitReason())
			}
		}
		if !strings.Contains(w.nodes[0].waitReason(), "n_a (node-n_a at "+addrOf(2)+"): failed to resolve --join") {
			t.Errorf("the reason does not name the node whose lookup fails: %s", w.nodes[0].waitReason())
		}
		d.set(nil, addrsOf(0, 1)...)
		if !w.awaitBootstrapped(3, 10*time.Second) {
			t.Fatal(w.nodes[0].waitReason())
		}
	})
}

// While the first lookup is pending, the node must not promise, but it still exchanges probes with its peers.
func TestDiscovery_FirstLookupPending_NoPromise(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		addThreeNodes(w)
		d := w.nodes[2].useDiscovery()
		d.setDelay(10 * time.Minute)
		startAll(t, w)
		time.Sleep(time.Minute)
		assertNoPromises(t, w)
		if why := w.nodes[0].waitReason(); !strings.Contains(why, "has not resolved --join yet") {
			t.Errorf("waiting: %s", why)
		}
		if u := w.nodes[2].running().Status().AddressUnion; len(u) != 3 {
			t.Errorf("while its lookup hangs, a node knows only of %v", u)
		}
		time.Sleep(9 * time.Minute)
		if !w.awaitBootstrapped(3, 12*time.Minute) { // the confirming lookup takes just as long
			t.Fatal(w.nodes[0].waitReason())
		}
	})
}

// A lookup from before the agreement must be repeated before a node promises.
func TestDiscovery_LookupPredatesAgreement_IsRepeated(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		n, other := w.add("n_a", 2, 2), w.add("n_b", 2, 2)
		for _, n := range []*simNode{n, other} {
			d := n.useDiscovery(addrsOf(0, 1)...)
			n.start(t)
			time.Sleep(10 * time.Millisecond)
			d.setDelay(time.Minute)
		}
		time.Sleep(30 * time.Second)
		assertNoPromises(t, w)
		if !strings.Contains(n.waitReason(), "resolved again") {
			t.Errorf("waiting: %s", n.waitReason())
		}
		if !w.awaitBootstrapped(2, 5*time.Minute) {
			t.Fatal(n.waitReason())
		}
	})
}

// Two of three nodes must not proceed because discovery briefly omits the third.
func TestDiscovery_AddressBrieflyMissing_IsRetained(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		for _, id := range []string{"n_a", "n_b"} {
			w.add(id, 2, 2)
		}
		a, b := w.nodes[0].useDiscovery(addrsOf(0, 1, 2)...), w.nodes[1].useDiscovery(addrsOf(0, 1, 2)...)
		startAll(t, w)
		time.Sleep(10 * time.Second)
		for range 10 {
			a.set(nil, addrsOf(0, 1)...)
			b.set(nil, addrsOf(0, 1)...)
			time.Sleep(AddressTTL - 2*time.Second)
			assertNoPromises(t, w)
			a.set(nil, addrsOf(0, 1, 2)...)
			b.set(nil, addrsOf(0, 1, 2)...)
			time.Sleep(2 * time.Second)
		}
		a.set(nil, addrsOf(0, 1)...) // permanently removed
		b.set(nil, addrsOf(0, 1)...)
		if !w.awaitBootstrapped(2, 2*AddressTTL+10*time.Second) {
			t.Fatal(w.nodes[0].waitReason())
		}
	})
}

// An address that is missing from a failed lookup is retained, however long the failure lasts.
func TestDiscovery_LookupFails_RetainsAddresses(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		n := w.add("n_a", 2, 2)
		d := n.useDiscovery(addrsOf(0, 1)...)
		n.start(t)
		time.Sleep(time.Second)
		d.set(errLookup)
		time.Sleep(10 * AddressTTL)
		if u := n.running().Status().AddressUnion; !slices.Equal(u, addrsOf(0, 1)) {
			t.Errorf("only %v is left", u)
		}
		d.set(nil)
		time.Sleep(AddressTTL - 2*time.Second)
		if u := n.running().Status().CandidateAddresses; !slices.Equal(u, addrsOf(0, 1)) {
			t.Errorf("got candidates %v right after a lookup that omitted one, want both", u)
		}
		time.Sleep(4 * time.Second)
		if u := n.running().Status().AddressUnion; !slices.Equal(u, addrsOf(0)) {
			t.Errorf("%v is left", u)
		}
	})
}

func TestDiscovery_RunReturns_StopsLookups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &fakeDiscovery{}
		f, err := New(Config{ID: "a", Address: "a:1", ExpectedNodes: 1, Voters: 1, DiscoverAddresses: d.find}, &recordingStore{}, stubProber{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		before := d.calls
		time.Sleep(time.Minute)
		if d.calls != before || before == 0 {
			t.Errorf("asked %d times, then %d", before, d.calls-before)
		}
	})
}

// Addresses that do not fit into the union must not be dropped silently.
func TestDiscovery_TooManyAddresses_ReportsIncomplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, err := New(Config{ID: "a", Address: "a:1", ExpectedNodes: 3, Voters: 3, DiscoverAddresses: staticFind()}, &recordingStore{}, stubProber{})
		if err != nil {
			t.Fatal(err)
		}
		f.addrs.recordLookup(time.Now(), nil, nil)
		if why := f.HandleProbe(statusWithCandidates("n", MaxKnownAddresses-1)).AddressesIncompleteReason; why != "" {
			t.Fatal(why)
		}
		if s := f.HandleProbe(freshStatus("late")); !strings.Contains(s.AddressesIncompleteReason, fmt.Sprint(MaxKnownAddresses)) || s.Validate() != nil {
			t.Errorf("%q, %v", s.AddressesIncompleteReason, s.Validate())
		}
	})
}
