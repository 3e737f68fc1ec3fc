//go:build e2e

package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

// readMetric returns the value of a series without labels.
func readMetric(t *testing.T, n *chaos.Node, name string) string {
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

func TestLock_ManyLocks_ShareOneStream(t *testing.T) {
	t.Parallel()
	n := chaos.Start(t, 1).Nodes[0]
	c := newNodeClient(t, n)
	const locks, ttl = 1500, 3 * time.Second // more than a sidecar's stream limit
	began := time.Now()
	held := holdMany(t, c, locks, ttl)
	chaos.Eventually(t, time.Minute, "all locks to be held beyond their TTL", func() error {
		for _, l := range held {
			if err := l.Context().Err(); err != nil {
				t.Fatalf("%v: %v", l, err)
			}
			if l.validFor() < ttl/4 || time.Since(began) < 3*ttl {
				return fmt.Errorf("%v is valid for %v", l, l.validFor())
			}
		}
		return nil
	})
	if streams, kept := readMetric(t, n, "sidelock_streams"), readMetric(t, n, "sidelock_pipeline_locks_held"); streams != "1" ||
		kept != fmt.Sprint(locks) {
		t.Errorf("%s streams, %s locks", streams, kept)
	}
	for _, l := range held {
		mustRelease(t, l)
	}
	if kept := readMetric(t, n, "sidelock_pipeline_locks_held"); kept != "0" {
		t.Errorf("%s locks are left", kept)
	}
}

func TestLock_PipelineNeverResponds_FallsBackToUnary(t *testing.T) {
	t.Parallel()
	n := chaos.Start(t, 1).Nodes[0]
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.API})
	forward.FlushInterval = -1
	over := make(chan struct{})
	var pipelines atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/pipeline" {
			pipelines.Add(1)
			<-over
			return
		}
		forward.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	defer close(over)
	c, err := New(proxy.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for range 3 {
		mustRelease(t, mustHold(t, c, "nightly", LockOptions{}))
	}
	if got := pipelines.Load(); got != 1 {
		t.Errorf("the client opened %d pipelines for three locks, want 1", got)
	}
}

func TestLock_ProcessKilled_IsReleasedImmediately(t *testing.T) {
	t.Parallel()
	n := chaos.Start(t, 1).Nodes[0]
	holder, lines := startPausedHolder(t, "http://"+n.API)
	if !lines.Scan() || lines.Text() != "held" {
		t.Fatalf("holder printed %q, want held", lines.Text())
	}
	c := newNodeClient(t, n)
	if _, err := c.TryLock(t.Context(), "nightly", LockOptions{}); !errors.Is(err, ErrHeld) {
		t.Fatal(err)
	}
	if err := holder.Kill(); err != nil {
		t.Fatal(err)
	}
	killed := time.Now()
	mustRelease(t, mustHold(t, c, "nightly", LockOptions{}))
	if took := time.Since(killed); took > 2*time.Second { // the TTL is 4 s
		t.Errorf("free after %v", took)
	}
}

// The sidecar renews the lock during the pause, and the program learns of that before it gives up. It gives up if the
// response takes longer than 50 ms, which can happen on a busy machine, so the test makes up to three attempts.
func TestLock_ProcessPausedBeyondTTL_StaysHeld(t *testing.T) {
	t.Parallel()
	n := chaos.Start(t, 1).Nodes[0]
	why := ""
	for range 3 {
		if why = stopBeyondTTL(t, n); strings.Contains(why, "force_released: a test") {
			return
		}
	}
	t.Errorf("holder printed an unexpected reason: %q", why)
}

// stopBeyondTTL pauses a program that holds a lock, and then revokes the lock. It returns the reason that the program
// reports for the loss.
func stopBeyondTTL(t *testing.T, n *chaos.Node) string {
	holder, lines := startPausedHolder(t, "http://"+n.API)
	if !lines.Scan() || lines.Text() != "held" {
		t.Fatalf("holder printed %q, want held", lines.Text())
	}
	pauseBeyondTTL(t, holder)
	<-time.After(time.Second) // enough time for the client to give up
	l, err := getLock(t.Context(), newNodeClient(t, n), "nightly")
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range l.Holders {
		if a := n.AdminRequest("DELETE", fmt.Sprintf("/v1/locks/nightly/holders/%d", h.Token), "message", "a test"); a.Status != 200 {
			t.Fatalf("%+v", a)
		}
	}
	for range 2 { // the time, and the reason
		lines.Scan()
	}
	return lines.Text()
}

func TestLock_HalfDuplexProxy_IsRenewed(t *testing.T) {
	t.Parallel()
	n := chaos.Start(t, 1).Nodes[0]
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
		if kept := readMetric(t, n, "sidelock_pipeline_locks_held"); kept != "0" {
			t.Error("the lock is held through the pipeline")
		}
		mustRelease(t, l)
	}
}

// A request that is waiting in a lock's queue does not count as in flight.
func TestLock_ManyWaiters_OtherLocksAreGranted(t *testing.T) {
	t.Parallel()
	c := newNodeClient(t, chaos.Start(t, 1).Nodes[0])
	first := mustHold(t, c, "nightly", LockOptions{})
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
		case <-time.After(30 * time.Second):
			t.Fatal("some calls do not enter the queue")
		}
	}
	mustRelease(t, mustHold(t, c, "other", LockOptions{}))
	cancel()
	waiters.Wait()
	mustRelease(t, first)
}

// A separate stream for each call would exhaust the sidecar's capacity for other programs.
func TestTryLock_ConcurrentOnNewClient_ShareOnePipeline(t *testing.T) {
	t.Parallel()
	n := chaos.Start(t, 1).Nodes[0]
	c := newNodeClient(t, n)
	var dials atomic.Int32
	transport := c.httpClient.Transport.(*http.Transport)
	dial := transport.DialContext
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		dials.Add(1)
		return dial(ctx, network, address)
	}
	began := time.Now()
	held := make([]*Lock, 1000)
	var all sync.WaitGroup
	for i := range held {
		all.Go(func() { held[i] = mustHold(t, c, fmt.Sprint("order-", i), LockOptions{}) })
	}
	all.Wait()
	t.Logf("%d locks took %v", len(held), time.Since(began))
	if dials := dials.Load(); dials != 1 {
		t.Errorf("%d connections, want one", dials)
	}
	for _, l := range held {
		all.Go(func() { mustRelease(t, l) })
	}
	all.Wait()
}

// The metadata has the maximum size, and would exceed the line length limit if it were HTML-escaped.
func TestLock_MetadataWithMarkup_IsGranted(t *testing.T) {
	t.Parallel()
	c := newNodeClient(t, chaos.Start(t, 1).Nodes[0])
	for range 2 {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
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
