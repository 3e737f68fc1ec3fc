//go:build e2e

package e2e_test

import (
	"context"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const fifoLockPath = "/v1/locks/line"

// fifoWaiter is a client that queues for a lock, works briefly once it is granted, and then gives it up according to
// its behavior. If its sidecar fails, it retries on another with the same lease.
type fifoWaiter struct {
	t              *testing.T
	cluster        *testcluster.Cluster
	owner          string
	lease          string
	nodeIndex      int // the node that it currently uses
	firstNodeIndex int // the node that it used first
	rng            *mathrand.Rand

	token      uint64    // nonzero once it has learned of its grant
	notifiedAt time.Time // when it learned of its grant
	abandoned  bool      // it disconnected before it was granted
	endEvent   string    // the event expected when it gives up the lock
}

func (w *fifoWaiter) node() *testcluster.Node {
	return w.cluster.Nodes[w.nodeIndex%len(w.cluster.Nodes)]
}

func (w *fifoWaiter) params(ttl time.Duration) []string {
	return []string{"owner", w.owner, "lease", w.lease, "ttl", ttl.String()}
}

func (w *fifoWaiter) work(ctx context.Context) {
	sleep(ctx, time.Duration(60+w.rng.IntN(80))*time.Millisecond)
}

// isLeaseGone reports whether the lease has expired, which happens if its sidecar is down for too long.
func isLeaseGone(a testcluster.Response) bool { return a.Status == 410 }

// waitByStream queues with a hold stream. It returns the stream once the lock is granted, or nil if the timeout or
// the lease expires first.
func (w *fifoWaiter) waitByStream(ctx context.Context, timeout time.Duration) *testcluster.Stream {
	deadline := time.Now().Add(timeout)
	for ctx.Err() == nil {
		s := w.node().Hold(fifoLockPath, w.params(10*time.Second)...)
		if isLeaseGone(s.Response) {
			return nil
		}
		for s.Status == 200 {
			f, err := s.Next(min(50*time.Millisecond, time.Until(deadline)))
			if err == testcluster.ErrFrameTimeout && time.Now().Before(deadline) && ctx.Err() == nil {
				continue
			}
			if err == testcluster.ErrFrameTimeout {
				w.abandoned = true
				s.Close()
				return nil
			}
			if err != nil || f.Event == "lost" {
				break
			}
			if f.Event == "held" {
				w.token, w.notifiedAt = f.Token, f.ReceivedAt
				return s
			}
		}
		s.Close()
		w.nodeIndex++
		sleep(ctx, 50*time.Millisecond)
	}
	return nil
}

// waitByRequest queues with repeated acquire requests until the lock is granted or the timeout expires.
func (w *fifoWaiter) waitByRequest(ctx context.Context, ttl, timeout time.Duration) (held bool) {
	waitCtx, stop := context.WithTimeout(ctx, timeout)
	defer stop()
	for waitCtx.Err() == nil {
		a := w.node().Do(waitCtx, "POST", fifoLockPath, append(w.params(ttl), "wait", "5m")...)
		switch {
		case a.Status == 201 || a.Status == 200:
			w.token, w.notifiedAt = a.Body.Token, a.ReceivedAt
			return true
		case isLeaseGone(a):
			return false
		case a.Status != 423:
			w.nodeIndex++
			sleep(waitCtx, 50*time.Millisecond)
		}
	}
	w.abandoned = ctx.Err() == nil
	return false
}

// release releases the lock, trying one sidecar after another.
func (w *fifoWaiter) release(ctx context.Context) {
	for ctx.Err() == nil {
		try, cancel := context.WithTimeout(ctx, 2*time.Second)
		a := w.node().Do(try, "DELETE", fifoLockPath, "lease", w.lease)
		cancel()
		if a.Status == 200 || isLeaseGone(a) {
			return
		}
		w.nodeIndex++
		sleep(ctx, 50*time.Millisecond)
	}
}

// waiterBehaviors is the mix of behaviors assigned to the waiters.
var waiterBehaviors = []func(w *fifoWaiter, ctx context.Context){
	holdThenClose, holdThenClose, holdThenClose, acquireThenRelease, acquireThenRelease, acquireThenRelease, acquireThenExpire, holdThenKillProcess, acquireWithTimeout,
	holdWithTimeout,
}

func holdThenClose(w *fifoWaiter, ctx context.Context) {
	if s := w.waitByStream(ctx, time.Hour); s != nil {
		w.work(ctx)
		w.disconnect(ctx, s.Close)
	}
}

// disconnect gives up the lock by closing the connection. If the waiter has switched sidecars after a crash, only an
// explicit release frees the lock immediately, so it sends one first.
func (w *fifoWaiter) disconnect(ctx context.Context, closeConn func()) {
	w.endEvent = "disconnected"
	if w.nodeIndex != w.firstNodeIndex {
		w.endEvent = "released"
		w.release(ctx)
	}
	closeConn()
}

func acquireThenRelease(w *fifoWaiter, ctx context.Context) {
	if w.waitByRequest(ctx, 10*time.Second, time.Hour) {
		w.work(ctx)
		w.endEvent = "released"
		w.release(ctx)
	}
}

func acquireThenExpire(w *fifoWaiter, ctx context.Context) {
	w.waitByRequest(ctx, 1200*time.Millisecond, time.Hour)
}

func acquireWithTimeout(w *fifoWaiter, ctx context.Context) {
	if w.waitByRequest(ctx, 10*time.Second, w.randomTimeout()) {
		w.release(ctx)
	}
}

func holdWithTimeout(w *fifoWaiter, ctx context.Context) {
	if s := w.waitByStream(ctx, w.randomTimeout()); s != nil {
		s.Close()
	}
}

func (w *fifoWaiter) randomTimeout() time.Duration {
	return time.Duration(2000+w.rng.IntN(3000)) * time.Millisecond
}

// holdThenKillProcess waits with a curl process and kills it once it holds the lock.
func holdThenKillProcess(w *fifoWaiter, ctx context.Context) {
	for ctx.Err() == nil {
		app := startApplication(w.t, "exec "+strings.Replace(curlHoldCommand(w.node(), fifoLockPath, w.params(10*time.Second)...), "-sN",
			"-sfN", 1))
		for f := range app.lines {
			if f.Event == "held" {
				w.token, w.notifiedAt = f.Token, f.ReceivedAt
				w.work(ctx)
				w.disconnect(ctx, func() { app.signal(syscall.SIGKILL) })
				return
			}
		}
		w.nodeIndex++ // curl has exited
		if isLeaseGone(w.node().Get("/v1/leases/" + w.lease)) {
			return
		}
	}
}

// TestFIFO_Failovers_GrantsWaitersInOrder queues 50 waiters across three sidecars. They must be granted in arrival
// order, each as soon as its predecessor has released, been killed or expired, and a waiter that has left the queue
// must not be granted. The test verifies this from the event stream.
func TestFIFO_Failovers_GrantsWaitersInOrder(t *testing.T) {
	testenv.Require(t, "curl")
	parallel(t)
	const waiters = 50
	g := testcluster.StartWithLinks(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), 3*testenv.Timeout)
	defer cancel()
	observers := []*watcher{newWatcher(t, g, "an observer", 0, "prefix", "line"),
		newWatcher(t, g, "another", 1, "prefix", "line")}
	observers[0].sticky, observers[1].sticky = true, true
	watch, unwatch := context.WithCancel(t.Context())
	defer unwatch()
	watched := startWatchers(watch, t, observers)

	first := g.Nodes[0].Post(fifoLockPath, "ttl", "1h", "owner", "first").Want(t, 201).Body
	seed := testenv.Seed(t)
	var clients []*fifoWaiter
	var wg sync.WaitGroup
	var finished atomic.Int64
	for i := range waiters {
		w := &fifoWaiter{t: t, cluster: g, owner: fmt.Sprintf("w%02d", i), lease: testLeaseID(i), nodeIndex: i, firstNodeIndex: i,
			rng: mathrand.New(mathrand.NewPCG(seed, uint64(i)))}
		clients = append(clients, w)
		wg.Go(func() {
			defer finished.Add(1)
			waiterBehaviors[i%len(waiterBehaviors)](w, ctx)
		})
	}
	testcluster.Eventually(t, testenv.Timeout, "all clients to be queued", func() error {
		if a := g.Nodes[0].Get(fifoLockPath + "?page_size=1000"); len(a.Body.Queue)+int(finished.Load()) < waiters { // some waiters give up
			return fmt.Errorf("%d wait", len(a.Body.Queue))
		}
		return nil
	})
	term := highestTerm(g)
	g.Nodes[0].Delete(fifoLockPath, "lease", first.Lease).Want(t, 200)
	forceFailovers(ctx, g)
	wg.Wait()
	if ctx.Err() != nil {
		t.Error("waiters were not served in time")
	}
	testcluster.Eventually(t, testenv.Timeout, "the last one to expire", func() error {
		if a := g.Nodes[0].Get(fifoLockPath); a.Body.State != "free" {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
	awaitMarkerEvent(t, g, observers, "line-is-over")
	unwatch()
	watched()
	changes := highestTerm(g) - term

	c := compareWatchers(t, observers)
	l := replayQueueEvents(t, slices.DeleteFunc(c.sorted, func(e testcluster.Frame) bool { return e.Name != "line" }))
	l.checkWaiters(clients)
	t.Logf(
		"%d were granted, %d left; %d lost their queue position or grant with a sidecar, %d disconnects were missed; %d leader changes",
		len(l.granted), len(l.left), l.lost, l.overdue, changes)
	if l.overdue > 3 { // a sidecar rarely dies just as a client disconnects
		t.Errorf("%d disconnects did not release the grant, want at most 3", l.overdue)
	}
	if changes < 2 || len(l.granted) < waiters*6/10 {
		t.Error("too little activity for a meaningful test")
	}
}

// forceFailovers isolates, kills and pauses the current Raft leader, in that order. The first two always cause an
// election.
func forceFailovers(ctx context.Context, g *testcluster.Cluster) {
	for _, fault := range []func(*testcluster.Node){
		func(n *testcluster.Node) {
			term := highestTerm(g)
			g.Links.Isolate(n.Name)
			sleep(ctx, time.Second)
			for ctx.Err() == nil && highestTerm(g) == term {
				sleep(ctx, 50*time.Millisecond)
			}
			g.Links.HealAll()
		},
		func(n *testcluster.Node) {
			n.Kill()
			sleep(ctx, 200*time.Millisecond)
			n.Start()
		},
		func(n *testcluster.Node) {
			n.Pause()
			sleep(ctx, 800*time.Millisecond)
			n.Resume()
		},
	} {
		sleep(ctx, 300*time.Millisecond)
		fault(g.Leader())
		g.AwaitReady()
	}
}

// queueHistory summarizes the events of one lock.
type queueHistory struct {
	t       *testing.T
	granted map[string]testcluster.Frame // by owner
	left    map[string]testcluster.Frame
	ended   map[string]testcluster.Frame
	lost    int // claims lost because a sidecar failed
	overdue int // grants that outlasted their holder's release or disconnect
}

// replayQueueEvents reconstructs the queue from the events. It checks that each grant went to the first waiter, in
// the same log entry that freed the lock.
func replayQueueEvents(t *testing.T, events []testcluster.Frame) *queueHistory {
	t.Helper()
	l := &queueHistory{t: t, granted: map[string]testcluster.Frame{}, left: map[string]testcluster.Frame{},
		ended: map[string]testcluster.Frame{}}
	var queue []string
	holder := ""
	for i, e := range events {
		switch e.Event {
		case "queued":
			queue = append(queue, e.Owner)
		case "dequeued":
			at := slices.Index(queue, e.Owner)
			if at < 0 {
				t.Fatalf("left the queue without being queued: %s", e)
			}
			queue = slices.Delete(queue, at, at+1)
			l.left[e.Owner] = e
		case "granted":
			if holder != "" {
				t.Errorf("granted while %s held: %s", holder, e)
			}
			if len(queue) > 0 && queue[0] != e.Owner {
				t.Errorf("%s was first in the queue: %s", queue[0], e)
			}
			if at := slices.Index(queue, e.Owner); at >= 0 {
				queue = slices.Delete(queue, at, at+1)
			}
			holder = e.Owner
			l.granted[e.Owner] = e
		default:
			if holder != e.Owner {
				t.Errorf("%s held: %s", holder, e)
			}
			holder = ""
			l.ended[e.Owner] = e
		}
		entry, _, _ := strings.Cut(e.ID, ".")
		if next := i + 1; next == len(events) || !strings.HasPrefix(events[next].ID, entry+".") {
			if holder == "" && len(queue) > 0 {
				t.Errorf("no grant after %s, with %v queued", e, queue)
			}
		}
	}
	if holder != "" || len(queue) > 0 {
		t.Errorf("%q holds in the end, and %v wait", holder, queue)
	}
	return l
}

// checkWaiters compares what the waiters observed with the events.
func (h *queueHistory) checkWaiters(clients []*fifoWaiter) {
	h.t.Helper()
	var slowest time.Duration
	for _, w := range clients {
		granted, was := h.granted[w.owner]
		_, left := h.left[w.owner]
		end := h.ended[w.owner]
		switch {
		case !was && !left && w.token == 0: // it gave up before its request was applied
		case was == left:
			h.t.Errorf("%s was granted: %v, left: %v", w.owner, was, left)
		case w.token != 0 && w.token != granted.Token:
			h.t.Errorf("%s received token %d: %s", w.owner, w.token, granted)
		case w.token != 0:
			slowest = max(slowest, w.notifiedAt.Sub(granted.ReceivedAt))
		case was && w.abandoned && end.Event == "released":
			h.t.Errorf("%s disconnected, but its grant's final event is %s", w.owner, end)
		case was && !w.abandoned && end.Event != "expired":
			h.t.Errorf("%s was never notified of its grant; final event = %s, want expired", w.owner, end)
		case !w.abandoned:
			h.lost++
		}
		if w.token != 0 && w.endEvent != "" && w.endEvent != end.Event {
			h.overdue++
		}
	}
	testenv.CheckDuration(h.t, "the slowest notification of a grant", slowest, maxExpiryDelay)
}
