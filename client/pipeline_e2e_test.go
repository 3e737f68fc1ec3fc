//go:build e2e

package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const pipelineHoldsUsage = `sidelock_budget_usage_ratio{budget="pipeline_holds",key=""}`

func awaitPipelineHolds(t *testing.T, n *testcluster.Node, want float64) {
	t.Helper()
	const limit = 16384 // importing admission.MaxPipelineHolds would add the server to the go.sum of our users
	awaitMetric(t, n, pipelineHoldsUsage, want/limit)
}

// readMetric returns the value of a series.
func readMetric(t *testing.T, n *testcluster.Node, name string) string {
	t.Helper()
	resp, err := http.Get("http://" + n.API + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	_, after, _ := strings.Cut(string(page), "\n"+name+" ")
	value, _, _ := strings.Cut(after, "\n")
	return value
}

// awaitMetric waits until a series has the given value.
func awaitMetric(t *testing.T, n *testcluster.Node, name string, want float64) {
	t.Helper()
	testcluster.Eventually(t, testenv.Timeout, fmt.Sprint(name, " to be ", want), func() error {
		if got := readMetric(t, n, name); got != fmt.Sprint(want) {
			return fmt.Errorf("it is %s", got)
		}
		return nil
	})
}

// This test is not parallel, because its goroutines would delay other tests that have to meet real deadlines.
func TestLock_ManyLocks_ShareOneStream(t *testing.T) {
	n := testcluster.Start(t, 1).Nodes[0]
	const locks = 1500           // more than a sidecar's stream limit
	const ttl = 24 * time.Second // the first renewal is due after a third of it
	held := holdConcurrently(t, newNodeClient(t, n), locks, ttl)
	latestFirstDeadline := time.Now().Add(ttl)
	testcluster.Eventually(t, testenv.Timeout, "all locks to be renewed", func() error {
		for _, l := range held {
			if l.Context().Err() != nil {
				t.Fatal(context.Cause(l.Context()))
			}
			if !time.Now().Add(l.UntilDeadline()).After(latestFirstDeadline) {
				return fmt.Errorf("%v is valid for %v", l, l.UntilDeadline())
			}
		}
		return nil
	})
	awaitPipelineHolds(t, n, locks)
	awaitMetric(t, n, "sidelock_streams", 1)
	var releases sync.WaitGroup
	for batch := range slices.Chunk(held, 100) {
		releases.Go(func() { wantAllHeld(t, batch) })
	}
	releases.Wait()
	awaitPipelineHolds(t, n, 0)
}

// The client and the sidecar must describe the connection identically, also when a hold is resumed.
func TestLock_Loopback_IsDirect(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	c := newNodeClient(t, n)
	l := mustHold(t, c, "nightly", LockOptions{TTL: longTTL})
	awaitDirect := func() {
		t.Helper()
		awaitPipelineHolds(t, n, 1) // a slow sidecar makes the client use unary requests at first
		state, err := getLock(t.Context(), c, "nightly")
		if err != nil || len(state.Holders) != 1 || state.Holders[0].OnDisconnect != "release" {
			t.Fatalf("got %+v, %v; want a holder with a direct connection", state, err)
		}
	}
	awaitDirect()
	n.Kill()
	n.Start()
	n.AwaitReady()
	awaitDirect()
	mustRelease(t, l)
}

// The holder uses a Unix socket. On TCP, a keepalive response in flight would turn its death into a reset.
func TestLock_ProcessKilled_IsReleasedImmediately(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	holder, lines := startRole(t, longHolderRole, "unix://"+n.Dir+"/admin.sock")
	if !lines.Scan() || lines.Text() != "held" {
		t.Fatalf("holder printed %q, want held", lines.Text())
	}
	awaitPipelineHolds(t, n, 1) // a slow sidecar makes the client use unary requests at first
	c := newNodeClient(t, n)
	if _, err := c.TryLock(t.Context(), "nightly", LockOptions{}); !errors.Is(err, ErrHeld) {
		t.Fatal(err)
	}
	killed := time.Now()
	if err := holder.Kill(); err != nil {
		t.Fatal(err)
	}
	l := mustHold(t, c, "nightly", LockOptions{TTL: longTTL})
	testenv.CheckDuration(t, "the release", time.Since(killed), 2*time.Second)
	mustRelease(t, l)
}

// The sidecar renews the lock during the pause, and the program learns of that before it gives up. It gives up if the
// response takes longer than maxPauseResyncTimeout. The test then revokes the lock to see whether it was still held.
func TestLock_ProcessPausedBeyondTTL_StaysHeld(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	retryOnSlowMachine(t, func() error {
		holder, lines := startHolder(t, shortHolderRole, n)
		pauseBeyondTTL(t, holder)
		<-time.After(time.Second) // enough time for the client to give up
		l, err := getLock(t.Context(), newNodeClient(t, n), "nightly")
		if err != nil {
			t.Fatal(err)
		}
		for _, h := range l.Holders {
			if _, err := forceRelease(t, n, "nightly", h.Token); err != nil {
				_ = holder.Kill()
				return err
			}
		}
		if lines.Scan(); !strings.Contains(lines.Text(), reasonForceReleased) {
			return fmt.Errorf("holder printed an unexpected reason: %q", lines.Text())
		}
		return nil
	})
}

func TestLock_HalfDuplexProxy_IsRenewed(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.API})
	forward.FlushInterval = -1
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		r.Body = io.NopCloser(strings.NewReader(string(body)))
		forward.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	c, err := New(proxy.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for range 2 {
		l := mustHold(t, c, "nightly", LockOptions{})
		if kept := readMetric(t, n, pipelineHoldsUsage); kept != "0" {
			t.Error("the lock is held through the pipeline")
		}
		mustRelease(t, l)
	}
}

// A request that is waiting in a lock's queue does not count as in flight.
func TestLock_ManyWaiters_OtherLocksAreGranted(t *testing.T) {
	t.Parallel()
	c := newNodeClient(t, testcluster.Start(t, 1).Nodes[0])
	first := mustHold(t, c, "nightly", LockOptions{TTL: longTTL})
	ctx, cancel := context.WithCancel(t.Context())
	var waiters sync.WaitGroup
	queued := make(chan int, 2*maxInFlightRequests)
	for range cap(queued) {
		waiters.Go(func() {
			var once sync.Once
			_, err := c.Lock(ctx, "nightly", LockOptions{OnQueued: func(n int) { once.Do(func() { queued <- n }) }})
			if !errors.Is(err, context.Canceled) {
				t.Errorf("a waiter got %v", err)
			}
		})
	}
	for range cap(queued) {
		select {
		case <-queued:
		case <-time.After(testenv.Timeout):
			t.Fatal("some calls do not enter the queue")
		}
	}
	mustRelease(t, mustHold(t, c, "other", LockOptions{}))
	cancel()
	waiters.Wait()
	mustRelease(t, first)
}

// The metadata has the maximum size, and would exceed the line length limit if it were HTML-escaped.
func TestLock_MetadataWithMarkup_IsGranted(t *testing.T) {
	t.Parallel()
	c := newNodeClient(t, testcluster.Start(t, 1).Nodes[0])
	for range 2 {
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		l, err := c.Lock(ctx, "nightly", LockOptions{Metadata: map[string]string{"query": strings.Repeat("a=1&", 1000)[:1000],
			"page": strings.Repeat("<b>", 340), "link": strings.Repeat("<>&", 340), "more": strings.Repeat("<>&", 330)}})
		cancel()
		if err != nil {
			t.Error(err)
			continue
		}
		mustRelease(t, l)
	}
}
