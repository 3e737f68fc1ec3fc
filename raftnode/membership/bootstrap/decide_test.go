package bootstrap

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/raftnode/peer"
)

// stubProber returns a fixed status for each address.
type stubProber map[string]Status

var _ Prober = stubProber{}

func (p stubProber) Probe(_ context.Context, addr string, _ Status) (Status, error) {
	s, ok := p[addr]
	if !ok {
		return Status{}, errNet
	}
	return s, nil
}

// recordingStore is a Store that only records promises.
type recordingStore struct{ promises []Promise }

var _ Store = (*recordingStore)(nil)

func (s *recordingStore) Load() (*Promise, string, error) { return nil, "", nil }
func (s *recordingStore) SavePromise(q Promise, _ map[string]peer.Endpoint) error {
	s.promises = append(s.promises, q)
	return nil
}
func (s *recordingStore) SaveJoined(Promise) error { return nil }
func (s *recordingStore) ClearMembership() error   { return nil }

func freshStatus(id string, union ...string) Status {
	return Status{ProtocolVersion: ProtocolVersion, ID: id, InstanceID: id, Name: id, Address: id + ":1", ExpectedNodes: 3, Voters: 3,
		Phase: PhaseFresh, CandidateAddresses: []string{id + ":1"}, AddressUnion: union}
}

// statusWithCandidates returns the status of a fresh node that has count candidates, including itself.
func statusWithCandidates(id string, count int) Status {
	s := freshStatus(id)
	for i := range count - 1 {
		s.CandidateAddresses = append(s.CandidateAddresses, fmt.Sprintf("%s-%d:1", id, i))
	}
	return s
}

func withPromise(s Status, nodes ...string) Status {
	p := Promise{NodeIDs: nodes, Voters: 3}
	s.Phase, s.Promise = PhasePromised, &p
	return s
}

// Each case runs node a for a minute against fixed responses from its peers b and c.
func TestDecide_AnyRuleViolated_NoPromise(t *testing.T) {
	all := []string{"a:1", "b:1", "c:1"}
	b, c := freshStatus("b", all...), freshStatus("c", all...)
	writing := c
	writing.Phase = PhaseSavingPromise
	bigger := c
	bigger.ExpectedNodes = 4
	older := c
	older.ProtocolVersion = 1
	existing, partial, joining := c, c, c
	existing.JoinOnly = true
	namesake := c
	namesake.Name = "b"
	partial.AddressesIncompleteReason = "failed to resolve --join: no such host"
	joining.Phase, joining.ClusterID = PhaseJoining, "another"
	later := withPromise(b, "a", "b", "c")
	later.Promise.FeatureLevel = 1
	for what, tc := range map[string]struct {
		net   stubProber
		why   string
		allow bool
	}{
		"all agree":             {net: stubProber{"b:1": b, "c:1": c}, allow: true, why: "waiting for the same promise from b"},
		"one has promised it":   {net: stubProber{"b:1": withPromise(b, "a", "b", "c"), "c:1": c}, allow: true, why: "promise from c"},
		"unreachable":           {net: stubProber{"b:1": b}, why: "c:1"},
		"other union":           {net: stubProber{"b:1": b, "c:1": freshStatus("c", append(all, "d:1")...)}, why: "c (c at c:1): has a different candidate list: a:1, b:1, c:1, d:1"},
		"writing":               {net: stubProber{"b:1": b, "c:1": writing}, why: "is writing"},
		"other size":            {net: stubProber{"b:1": b, "c:1": bigger}, why: "--bootstrap-expect"},
		"duplicate name":        {net: stubProber{"b:1": b, "c:1": namesake}, why: "b (b at b:1) and c (b at c:1) have the same name; set a unique --node on each"},
		"other protocol":        {net: stubProber{"b:1": b, "c:1": older}, why: "version 1"},
		"one is join-only":      {net: stubProber{"b:1": b, "c:1": existing}, why: "2 of 3 nodes found; add the remaining nodes to --join; 1 more wait"},
		"one lookup failed":     {net: stubProber{"b:1": b, "c:1": partial}, why: "c (c at c:1): failed to resolve --join: no such host"},
		"one is joining":        {net: stubProber{"b:1": b, "c:1": joining}, why: "is joining cluster another"},
		"too few":               {net: stubProber{"b:1": b, "c:1": b}, why: "2 of 3"},
		"copied":                {net: stubProber{"b:1": b, "c:1": freshStatus("a", all...)}, why: "copied"},
		"promised another list": {net: stubProber{"b:1": withPromise(b, "a", "b", "z"), "c:1": c}, why: "is incompatible"},
		"promised without us":   {net: stubProber{"b:1": withPromise(b, "b", "c", "z"), "c:1": c}, why: "without this node"},
		"promised later level":  {net: stubProber{"b:1": later, "c:1": c}, why: "is incompatible"},
		"listed node missing":   {net: stubProber{"b:1": withPromise(b, "a", "b", "c")}, why: "c:1"},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := &recordingStore{}
				f, err := New(Config{ID: "a", Address: "a:1", DiscoverAddresses: staticFind(all...), ExpectedNodes: 3, Voters: 3}, k, tc.net)
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				_, err = f.Run(ctx)
				if err == nil || !strings.Contains(f.WaitReason(), tc.why) || !strings.Contains(err.Error(), tc.why) {
					t.Errorf("%v\nwaiting: %s", err, f.WaitReason())
				}
				if (len(k.promises) > 0) != tc.allow {
					t.Errorf("promises: %v", k.promises)
				}
			})
		})
	}
}

// One of two nodes has decided to promise, but its disk hangs. Two more nodes with lower IDs arrive and must not
// bootstrap their own cluster.
func TestDecide_PeerWritingPromise_IsNotFresh(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		for i, id := range []string{"n_c", "n_d", "n_a", "n_b"} {
			n := w.add(id, 2, 2, addrOf(0), addrOf(1))
			if i < 2 {
				n.extraWriteDelay = 20 * time.Second
			}
		}
		w.nodes[0].start(t)
		w.nodes[1].start(t)
		time.Sleep(DefaultStabilityWindow + 500*time.Millisecond)
		if w.nodes[0].running().Status().Phase != PhaseSavingPromise && w.nodes[1].running().Status().Phase != PhaseSavingPromise {
			t.Fatalf("no node is in the Writing phase: %s; %s", w.nodes[0].waitReason(), w.nodes[1].waitReason())
		}
		w.nodes[2].start(t)
		w.nodes[3].start(t)
		if !w.awaitBootstrapped(2, 3*time.Minute) || len(w.nodes[2].storedPromises())+len(w.nodes[3].storedPromises()) > 0 {
			for _, n := range w.nodes {
				t.Error(n.cfg.ID, n.storedPromises(), n.waitReason(), n.failure())
			}
		}
	})
}

func TestUnion_ManyPeers_IsBounded(t *testing.T) {
	f, err := New(Config{ID: "a", Address: "a:1", ExpectedNodes: 3, Voters: 3, DiscoverAddresses: staticFind()}, &recordingStore{}, stubProber{})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 6 {
		s := f.HandleProbe(statusWithCandidates(fmt.Sprintf("n%d", i), MaxKnownAddresses/2))
		if err := s.Validate(); err != nil || len(s.AddressUnion) > MaxKnownAddresses {
			t.Fatalf("after %d: %v, union of %d", i, err, len(s.AddressUnion))
		}
	}
}

// refusingProber fails every probe with a dial error.
type refusingProber struct{}

func (refusingProber) Probe(_ context.Context, addr string, _ Status) (Status, error) {
	return Status{}, fmt.Errorf("peer %s is not reachable: %w", addr, &net.OpError{Op: "dial", Net: "tcp", Err: errNet})
}

func TestWaitReason_UnreachableAddress_AppearsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, err := New(Config{ID: "a", Address: "a:1", DiscoverAddresses: staticFind("a:1", "b:1"), ExpectedNodes: 2, Voters: 2}, &recordingStore{},
			refusingProber{})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, _ = f.Run(ctx)
		if want := "not all candidates agree: b:1: unreachable (" + errNet.Error() + ")" + deadMachineAdvice; f.WaitReason() != want {
			t.Errorf("%s\nwant %s", f.WaitReason(), want)
		}
	})
}

// Every initial member must be able to read the log.
func TestPromise_ReleasesDiffer_HasLowestLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := []string{"a:1", "b:1", "c:1"}
		b, c, k := freshStatus("b", all...), freshStatus("c", all...), &recordingStore{}
		b.FeatureLevel, c.FeatureLevel = 4, 2
		f, err := New(Config{ID: "a", Address: "a:1", DiscoverAddresses: staticFind(all...), ExpectedNodes: 3, Voters: 3, FeatureLevel: 3}, k,
			stubProber{"b:1": b, "c:1": c})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, _ = f.Run(ctx) // b and c never promise
		if len(k.promises) != 1 || k.promises[0].FeatureLevel != 2 {
			t.Errorf("promised %+v", k.promises)
		}
	})
}
