//go:build e2e

package e2e_test

import (
	"context"
	"fmt"
	mathrand "math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// startLockLoad starts clients that contend for locks and either release them or let them expire, until ctx is done.
func startLockLoad(ctx context.Context, g *testcluster.Cluster, clients int, seed uint64) (wait func()) {
	var wg sync.WaitGroup
	for i := range clients {
		rng := mathrand.New(mathrand.NewPCG(seed, uint64(i)))
		wg.Go(func() {
			for ctx.Err() == nil {
				n := g.Nodes[rng.IntN(len(g.Nodes))]
				path := fmt.Sprint("/v1/locks/hot-", rng.IntN(3))
				ask, cancel := context.WithTimeout(ctx, time.Second)
				a := n.Do(ask, "POST", path, "ttl", "1s", "owner", fmt.Sprint("c", i), "wait", fmt.Sprint(rng.IntN(600), "ms"))
				if a.Status == 201 && rng.IntN(5) > 0 {
					n.Do(ask, "DELETE", path, "lease", a.Body.Lease)
				}
				cancel()
				sleep(ctx, time.Duration(rng.IntN(20))*time.Millisecond)
			}
		})
	}
	return wg.Wait
}

// startWatchers runs the watchers until ctx is done, and returns once each has received its first state. The returned
// function waits for them to exit.
func startWatchers(ctx context.Context, t *testing.T, watchers []*watcher) (wait func()) {
	t.Helper()
	for _, w := range watchers {
		go w.run(ctx)
	}
	for _, w := range watchers {
		testenv.Eventually(t, "the first state of "+w.name, func() bool { return w.position() != "" })
	}
	return func() {
		for _, w := range watchers {
			<-w.done
		}
	}
}

// awaitMarkerEvent acquires the lock named mark and waits until every watcher has seen the resulting event.
func awaitMarkerEvent(t *testing.T, g *testcluster.Cluster, watchers []*watcher, mark string) {
	t.Helper()
	var seen []<-chan struct{}
	for _, w := range watchers {
		seen = append(seen, w.whenSeen(mark))
	}
	testcluster.Eventually(t, testenv.Timeout, "the last event", func() error {
		a := g.Leader().Post("/v1/locks/"+mark, "ttl", "1h", "lease", "the-lease-of-a-test-for-"+mark)
		if a.Status != 201 && a.Status != 200 {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
	timeout := time.After(testenv.Timeout)
	for i, c := range seen {
		select {
		case <-c:
		case <-timeout:
			t.Fatalf("%s has not seen the last event; it is at %s", watchers[i].name, watchers[i].position())
		}
	}
}

// TestEvents_RestartsAndFailovers_DeliveredExactlyOnce checks that watchers see every event exactly once, whichever
// sidecar they use and however often they switch.
func TestEvents_RestartsAndFailovers_DeliveredExactlyOnce(t *testing.T) {
	parallel(t)
	g := testcluster.StartWithLinks(t, 3, "--drain-timeout", "500ms")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var watchers []*watcher
	for i := range 6 {
		w := newWatcher(t, g, fmt.Sprint("watcher ", i), i, "prefix", "hot-")
		w.sticky, w.sse = i < 3, i%2 == 0
		watchers = append(watchers, w)
	}
	watched := startWatchers(ctx, t, watchers)
	work, stop := context.WithCancel(ctx)
	worked := startLockLoad(work, g, 6, testenv.Seed(t))

	leader := g.Leader()
	follower := g.NodesExcept(leader)[0]
	for _, fault := range []func(){
		func() { follower.Kill(); sleep(ctx, 300*time.Millisecond); follower.Start() },
		func() { leader.Kill(); sleep(ctx, 300*time.Millisecond); leader.Start() },
		func() {
			leader = g.Leader()
			g.Links.Isolate(leader.Name)
			sleep(ctx, 1200*time.Millisecond)
			g.Links.HealAll()
		},
		func() { leader = g.Leader(); leader.Pause(); sleep(ctx, 900*time.Millisecond); leader.Resume() },
		func() { leader = g.Leader(); leader.Terminate(); leader.Wait(); leader.Start() },
	} {
		sleep(ctx, 300*time.Millisecond)
		fault()
		g.AwaitReady()
	}
	testcluster.Eventually(t, activityTimeout, "enough events", func() error { return watchers[0].activity().check() })
	stop()
	worked()
	awaitMarkerEvent(t, g, watchers, "hot-last")
	cancel()
	watched()

	c := compareWatchers(t, watchers)
	kinds := map[string]int{}
	for _, e := range c.sorted {
		kinds[e.Event]++
	}
	states, whole := 0, 0
	for _, w := range watchers {
		states += len(w.segments)
		if len(w.segments) == 1 {
			whole++
		}
	}
	t.Logf("%d events %v; %d states for %d watchers, %d of whom saw one alone", len(c.sorted), kinds, states, len(watchers),
		whole)
	if whole == 0 { // a sticky watcher always moves on to a node that is running and has all events
		t.Error("no watcher resumed every stream without a new state")
	}
}

// activity counts the events that a watcher of startLockLoad has seen.
func (w *watcher) activity() activity {
	w.mu.Lock()
	defer w.mu.Unlock()
	total, kinds := 0, map[string]int{}
	for _, s := range w.segments {
		total += len(s.events)
		for _, e := range s.events {
			kinds[e.Event]++
		}
	}
	a := activity{"events": {total, 100}}
	for _, kind := range []string{"granted", "released", "expired", "queued", "dequeued"} {
		a[kind] = progress{kinds[kind], 1}
	}
	return a
}
