// These tests cover event streams, on members and through proxies.

package raftnode

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/events"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// eventWatcher subscribes to events on a random node and resumes on another random node when the subscription fails.
type eventWatcher struct {
	cluster  *testCluster
	rng      *rand.Rand
	position *events.PublicID
	spans    []eventSpan
	stats    map[string]int // counts reconnects and snapshots
}

// eventSpan holds the events that a watcher saw between two snapshots.
type eventSpan struct {
	state  *lease.Snapshot
	from   events.ID // the position of the snapshot
	events []events.Event
	to     events.ID
}

func (w *eventWatcher) run(until time.Time) {
	for time.Now().Before(until) {
		n := w.cluster.hosts[w.rng.IntN(len(w.cluster.hosts))].runningNode()
		if n == nil {
			time.Sleep(20 * time.Millisecond)
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Duration(500+w.rng.IntN(4000))*time.Millisecond)
		sub, err := n.Subscribe(ctx, w.position, events.Filter{})
		for err == nil {
			var d events.Delivery
			if d, err = sub.Next(ctx); err == nil {
				w.position = new(sub.PublicID(d.Position))
				w.recordDelivery(d)
			} else if errors.Is(err, context.DeadlineExceeded) && len(w.spans) > 0 {
				at := sub.Position()
				w.position = new(sub.PublicID(at))
				w.spans[len(w.spans)-1].to = at
			}
		}
		cancel()
		w.stats["came back"]++
		away := 20 * time.Millisecond
		if w.rng.IntN(4) == 0 {
			away = time.Duration(w.rng.IntN(15_000)) * time.Millisecond // long enough for its position to be evicted
		}
		time.Sleep(away)
	}
}

func (w *eventWatcher) recordDelivery(d events.Delivery) {
	if d.Snapshot != nil {
		w.stats["state"]++
		w.spans = append(w.spans, eventSpan{state: d.Snapshot, from: d.Position, to: d.Position})
		return
	}
	last := &w.spans[len(w.spans)-1]
	last.events, last.to = append(last.events, d.Events...), d.Position
}

// Subscribers see every event exactly once across restarts, power losses, failovers and snapshot installs, whichever
// node they resume on (P12).
func TestSubscribe_RandomFaults_NoGapsOrDuplicates(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		rng := testenv.Rand(tc.t)
		w := newNemesisWorkload(tc, rng)
		var watchers []*eventWatcher
		for range 6 {
			watchers = append(watchers, &eventWatcher{cluster: tc, rng: splitRand(rng), stats: map[string]int{}})
		}
		for range maxRounds {
			watchUnderNemesis(w, watchers)
			if enough := checkWatchers(tc, watchers); enough || tc.t.Failed() {
				return
			}
		}
		tc.t.Error("too little activity for a meaningful test")
	}, func(tc *testCluster) { tc.tune = frequentSnapshots })
}

// watchUnderNemesis runs the watchers during the workload and for a while afterward.
func watchUnderNemesis(w *nemesisWorkload, watchers []*eventWatcher) {
	until := time.Now().Add(time.Minute)
	var all sync.WaitGroup
	for _, f := range watchers {
		all.Go(func() { f.run(until) })
	}
	w.run(40 * time.Second)
	all.Wait()
	w.cluster.t.Logf("faults %v", w.nemesis.faultCounts)
}

// checkWatchers compares what watchers saw with the log, and reports whether they saw enough for a meaningful test.
func checkWatchers(tc *testCluster, watchers []*eventWatcher) (enough bool) {
	t := tc.t
	t.Helper()
	asked := map[uint64][]*eventSpan{}
	for _, f := range watchers {
		for i := range f.spans {
			asked[f.spans[i].state.Index()] = append(asked[f.spans[i].state.Index()], &f.spans[i])
		}
	}
	list := lease.Query{Type: lease.QueryList, Kind: lease.KindLock, PageSize: lease.MaxListLimit}
	replayed := tc.appliedLog.replay(func(index uint64, s *lease.State) {
		for _, sp := range asked[index] {
			if got, want := fmt.Sprintf("%+v", sp.state.Query(list)), fmt.Sprintf("%+v", s.Query(list)); got != want {
				t.Errorf("the state at index %d is\n%s\nand should be\n%s", index, got, want)
			}
		}
		delete(asked, index)
	})
	if len(asked) > 0 {
		t.Errorf("got states for %d indexes that no node applied", len(asked))
	}
	events, states, spans := 0, 0, 0
	for _, f := range watchers {
		states += f.stats["state"]
		for _, s := range f.spans {
			spans++
			events += len(s.events)
			checkSpan(t, &s, replayed)
		}
	}
	t.Logf("%d watchers, %d spans, %d states, %d events, %d in the log, %d restores", len(watchers), spans, states, events,
		len(replayed.events), tc.restores)
	return events >= len(watchers)*len(replayed.events)/10 && len(replayed.events) >= 100 && tc.restores > 0 &&
		states > len(watchers)
}

// checkSpan compares the events that a watcher saw with those in the log between the same two positions.
func checkSpan(t *testing.T, s *eventSpan, replayed *logReplay) {
	t.Helper()
	var want []string
	ordinal, index := uint32(0), uint64(0)
	for _, e := range replayed.events {
		if e.index != index {
			ordinal, index = 0, e.index
		}
		ordinal++
		id := events.ID{Index: e.index, Ordinal: ordinal}
		if !id.Before(s.from) && (id.Before(s.to) || id == s.to) {
			want = append(want, fmt.Sprintf("%v %v %s %d %s", id, e.Type, e.Name, e.Token, e.Lease))
		}
	}
	var got []string
	for _, e := range s.events {
		got = append(got, fmt.Sprintf("%v %v %s %d %s", e.ID, e.Type, e.Name, e.Token, e.Lease))
	}
	for i := range max(len(got), len(want)) {
		if i >= len(got) || i >= len(want) || got[i] != want[i] {
			t.Errorf("from %v to %v, event %d: saw %d events, the log has %d\nsaw  %v\nwant %v", s.from, s.to, i, len(got),
				len(want),
				got[min(i, len(got)):min(i+2, len(got))], want[min(i, len(want)):min(i+2, len(want))])
			return
		}
	}
}

func TestSubscribe_ForeignPosition_StartsWithSnapshot(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.mustAcquire(tc.hosts[0], lockCommand("l", "holder", time.Hour, 1))
		for _, h := range tc.hosts {
			n := h.runningNode()
			tag, start, future := n.self.ClusterID()[:8], events.ID{Index: 1}, events.ID{Index: 1 << 40, Ordinal: 1}
			for after, wantSnapshot := range map[events.PublicID]bool{
				{ID: start, ClusterTag: tag}:        false,
				{ID: start, ClusterTag: "ZZZZZZZZ"}: true,
				{ID: start}:                         true,
				{ID: future, ClusterTag: tag}:       true,
				{ID: future}:                        true,
			} {
				sub, err := n.Subscribe(timeoutCtx(5*time.Second), &after, events.Filter{})
				if err != nil {
					t.Fatal(err)
				}
				if d, err := sub.Next(timeoutCtx(time.Second)); err != nil || (d.Snapshot != nil) != wantSnapshot {
					t.Errorf("%s, after %v: %+v %v", h.name, after, d, err)
				}
				sub.Release()
			}
		}
	})
}

// A snapshot older than the position would replay events that the client has already seen.
func TestSubscribe_PartitionedBeforePosition_IsRejected(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.follower()
		tc.sleep(time.Second)
		tc.isolate(h)
		tc.sleep(time.Second)
		tc.mustAcquire(tc.leader(), lockCommand("l", "holder", time.Hour, 1))
		sub, err := tc.leader().runningNode().Subscribe(timeoutCtx(time.Second), nil, events.Filter{})
		if err != nil {
			t.Fatal(err)
		}
		for _, at := range []events.PublicID{sub.PublicID(sub.Position()), {ID: sub.Position()}} {
			if sub, err := h.runningNode().Subscribe(timeoutCtx(time.Second), &at, events.Filter{}); err == nil {
				d, err := sub.Next(timeoutCtx(time.Second))
				t.Errorf("resumed after %v at %v: %v", at, d.Position, err)
			}
		}
	})
}

func TestSubscribe_Filter_DeliversOnlyMatchingEvents(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		sub, err := tc.follower().runningNode().Subscribe(timeoutCtx(time.Second), nil, events.Filter{ResourceKind: lease.KindElection, Prefix: "app."})
		if err != nil {
			t.Fatal(err)
		}
		if d, err := sub.Next(timeoutCtx(time.Second)); err != nil || d.Snapshot == nil {
			t.Fatalf("%+v %v", d, err)
		}
		tc.mustAcquire(tc.hosts[0], lockCommand("app.l", "a", time.Hour, 1))
		tc.mustAcquire(tc.hosts[0], candidateCommand("other", "b", time.Hour, 2))
		tc.mustAcquire(tc.hosts[0], candidateCommand("app.e", "c", time.Hour, 3))
		d, err := sub.Next(timeoutCtx(time.Second))
		if err != nil || len(d.Events) != 1 || d.Events[0].Name != "app.e" || d.Events[0].Type != lease.EventGranted {
			t.Errorf("%+v %v", d, err)
		}
		if _, err := sub.Next(timeoutCtx(time.Second)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("more than was asked for: %v", err)
		}
	})
}

func TestSubscription_Partition_ReportsAgeAndRejectsNewOnes(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.follower()
		tc.sleep(time.Second)
		sub, err := h.runningNode().Subscribe(timeoutCtx(time.Second), nil, events.Filter{})
		if err != nil {
			t.Fatal(err)
		}
		tc.isolate(h)
		tc.sleep(2 * time.Minute)
		if _, err := h.runningNode().Subscribe(timeoutCtx(time.Second), nil, events.Filter{}); !errors.Is(err, ErrNoReplica) {
			t.Errorf("a new subscription got %v, want ErrNoReplica", err)
		}
		for range 4 {
			if _, err := sub.Next(timeoutCtx(500 * time.Millisecond)); err != nil && !errors.Is(err, context.DeadlineExceeded) {
				t.Fatal(err)
			}
			if age := sub.Staleness(); age < 2*time.Minute || age > 3*time.Minute {
				t.Errorf("staleness after a two-minute partition = %v", age)
			}
		}
	})
}

// eventsAfter returns the events of the log after a position, as "ID kind name".
func (tc *testCluster) eventsAfter(after string) (all []string) {
	from, _ := events.ParsePublicID(after)
	ordinal, index := uint32(0), uint64(0)
	for _, e := range tc.appliedLog.replay(nil).events {
		if e.index != index {
			ordinal, index = 0, e.index
		}
		ordinal++
		if id := (events.ID{Index: e.index, Ordinal: ordinal}); !id.Before(from.ID) {
			all = append(all, fmt.Sprintf("%v %v %s", events.PublicID{ID: id, ClusterTag: from.ClusterTag}, e.Type, e.Name))
		}
	}
	return all
}

// A proxy passes on the event stream of a member. This test reads that stream while each member fails in turn (P12).
func TestProxyEvents_MembersFail_ResumesWithoutGap(t *testing.T) {
	for what, fault := range map[string]func(*testCluster, *testHost){
		"stopped": func(_ *testCluster, h *testHost) { h.stop() },
		"cut off": func(tc *testCluster, h *testHost) { tc.isolate(h) },
		"cut off from members": func(tc *testCluster, h *testHost) {
			tc.net.Partition(h.name, slices.DeleteFunc(tc.memberNames(tc.hostWithRole(Proxy)),
				func(name string) bool { return name == h.name })...)
		},
	} {
		t.Run(what, func(t *testing.T) {
			runCluster(t, 5, func(tc *testCluster) {
				tc.awaitRoles(20*time.Second, 3, 0, 2)
				proxy := tc.hostWithRole(Proxy)
				r := &eventStreamReader{cluster: tc, from: proxy}
				ctx, stop := context.WithCancel(context.Background())
				done := make(chan struct{})
				defer stop()
				go func() { defer close(done); r.run(ctx) }()
				tc.eventually(5*time.Second, "the stream starts", func() bool {
					r.mu.Lock()
					defer r.mu.Unlock()
					return r.states > 0
				})
				acts := 0
				act := func(limit time.Duration) {
					acts++
					owner := fmt.Sprintf("owner%d", acts)
					tc.eventually(20*time.Second, "a lock is granted", func() bool {
						out, err := proxy.runningNode().Do(timeoutCtx(time.Second), new(lockCommand(owner, owner, time.Hour, 1)))
						return err == nil && out.State == lease.ClaimHolding
					})
					tc.eventually(limit, "the stream reports the grant to "+owner, func() bool { return r.sawGrant(owner) })
				}
				act(time.Second)
				for _, name := range tc.memberNames(proxy) {
					h := tc.hosts[slices.IndexFunc(tc.hosts, func(h *testHost) bool { return h.name == name })]
					fault(tc, h)
					act(25 * time.Second) // a proxy gives up on an unreachable member after 20s
					tc.net.HealAll()
					if h.runningNode() == nil {
						h.start()
					}
					tc.awaitRoles(20*time.Second, 3, 0, 2)
				}
				act(time.Second)
				stop()
				<-done
				var got []string
				for _, l := range r.lines {
					got = append(got, l.ID+" "+l.Event+" "+l.Name)
				}
				want := tc.eventsAfter(r.stateID)
				if r.states != 1 || len(got) < acts || len(got) > len(want) || !slices.Equal(got, want[:len(got)]) {
					t.Errorf("after %d states, %d events:\n%v\nthe log has %d:\n%v", r.states, len(got), got, len(want), want)
				}
			}, withThreeVoters(0), func(tc *testCluster) { tc.servesAPI = true })
		})
	}
}

func TestProxyEvents_ProxyBecomesMember_AlwaysHasSource(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, proxy, other *testHost) {
		other.stop() // leave only one proxy to promote
		tc.hostWithRole(Voter).stop()
		n := proxy.runningNode()
		tc.eventually(30*time.Second, "it serves events from its own replica", func() bool {
			_, err := n.Subscribe(timeoutCtx(time.Second), nil, events.Filter{})
			if err != nil && !errors.Is(err, ErrNoReplica) {
				tc.t.Fatalf("the subscription was rejected: %v", err)
			}
			// A request needs upstreams even if the replica catches up just after Subscribe has failed.
			if len(n.EventUpstreams()) == 0 {
				tc.t.Fatal("there is no member to stream events from")
			}
			return err == nil
		})
	})
}

func TestDialEvents_ProxyCutOff_FailsWithoutWaiting(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, proxy, _ *testHost) {
		n := proxy.runningNode()
		member := n.EventUpstreams()[0]
		conn, err := n.DialEvents(timeoutCtx(time.Second), member)
		if err != nil {
			tc.t.Fatal(err)
		}
		defer conn.Close()
		tc.isolate(proxy)
		tc.sleep(MaxEventStaleness + time.Second)
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, errCutOff) {
			tc.t.Errorf("Read returned %v, want %v", err, errCutOff)
		}
		if _, err := n.DialEvents(timeoutCtx(time.Second), member); !errors.Is(err, errCutOff) {
			tc.t.Errorf("DialEvents returned %v, want %v", err, errCutOff)
		}
	})
}

func TestDialEvents_ProxyMovesToOtherCluster_StopsReading(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, proxy, _ *testHost) {
		n := proxy.runningNode()
		conn, err := n.DialEvents(timeoutCtx(time.Second), n.EventUpstreams()[0])
		if err != nil {
			tc.t.Fatal(err)
		}
		defer conn.Close()
		defer n.self.SetCluster(n.self.ClusterID(), nil)
		n.self.SetCluster("recovered", nil)
		_ = conn.SetDeadline(time.Now())
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, errClusterChanged) {
			tc.t.Errorf("Read returned %v, want %v", err, errClusterChanged)
		}
	})
}

func TestSubscribe_ClusterRecovered_StartsWithSnapshot(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.leader()
		subscribe := func(after *events.PublicID) events.Subscription {
			sub, err := h.runningNode().Subscribe(timeoutCtx(5*time.Second), after, events.Filter{})
			if err != nil {
				tc.t.Fatal(err)
			}
			return sub
		}
		tc.mustAcquire(h, lockCommand("old", "a", time.Hour, 1))
		old := subscribe(nil)
		after := old.PublicID(old.Position())
		for _, member := range tc.hosts {
			member.crash()
		}
		h.mustRecover()
		h.start()
		tc.awaitRoles(20*time.Second, 1, 0, 0)
		tc.mustAcquire(h, lockCommand("new", "b", time.Hour, 1))
		sub := subscribe(&after)
		id, ok := events.ParsePublicID(sub.PublicID(sub.Position()).String())
		if !sub.NeedsSnapshot() || !ok || subscribe(&id).NeedsSnapshot() {
			tc.t.Errorf("%v must get a snapshot, and %v must not", after, id)
		}
	})
}
