//go:build e2e

package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// longTTL is the TTL of leases that must not expire during a test, however slow the machine is.
const longTTL = time.Hour

// retryOnSlowMachine runs a scenario that succeeds only if its processes run promptly, such as keeping a lock with a
// short TTL. It repeats the scenario until it returns nil, and fails the test if that has not happened within
// testenv.Timeout. With -timing, the first attempt must succeed. A scenario must report a violation of safety to the
// test directly, because a slow machine does not excuse that.
func retryOnSlowMachine(t *testing.T, scenario func() error) {
	t.Helper()
	for deadline := time.Now().Add(testenv.Timeout); ; {
		last := testenv.Timing() || time.Now().After(deadline)
		err := scenario()
		if err == nil {
			return
		}
		if last || t.Failed() {
			t.Fatal(err)
		}
		t.Logf("retrying: %v", err)
	}
}

// isHeldThrough reports whether a sidecar holds a lock for one of its clients.
func isHeldThrough(n *testcluster.Node, name string) bool {
	return strings.Contains(n.Get("/v1/clients", "prefix", name).RawBody, `"state":"held"`)
}

// awaitResumed waits until the client has resumed a lock on a sidecar that was started at the given time.
func awaitResumed(t *testing.T, n *testcluster.Node, l *Lock, started time.Time) {
	t.Helper()
	testcluster.Eventually(t, testenv.Timeout, l.Name()+" to be resumed", func() error {
		if l.Context().Err() != nil {
			t.Fatal(context.Cause(l.Context()))
		}
		if !isHeldThrough(n, l.Name()) {
			return errors.New("the sidecar does not hold it")
		}
		if !l.validUntil.Load().requestSentAt.mono.After(started) {
			return errors.New("its deadline has not been extended")
		}
		return nil
	})
}

// newNodeClient returns a client for a real sidecar.
func newNodeClient(t *testing.T, n *testcluster.Node, options ...Option) *Client {
	t.Helper()
	c, err := New("http://"+n.API, append([]Option{WithRetryTimeout(testenv.Timeout)}, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestLock_SidecarRestarts_StaysHeld(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 3)
	for name, stop := range map[string]func(*testcluster.Node){
		"killed":  (*testcluster.Node).Kill,
		"stopped": func(n *testcluster.Node) { n.Terminate(); n.Wait() },
	} {
		n := g.Leader()
		lock := "outlives-" + name
		h := mustHold(t, newNodeClient(t, n), lock, LockOptions{TTL: longTTL})
		stop(n)
		restarted := time.Now()
		n.Start()
		n.AwaitReady()
		awaitResumed(t, n, h, restarted)
		state, err := getLock(t.Context(), newNodeClient(t, g.NodesExcept(n)[0]), lock)
		if err != nil || len(state.Holders) != 1 || state.Holders[0].Token != h.Token() {
			t.Errorf("%s: %+v, %v; want token %d", name, state, err, h.Token())
		}
		began := time.Now()
		mustRelease(t, h)
		want := []string{"released"}
		if time.Since(began) >= time.Second { // the client has also canceled the hold, which may take effect first
			want = append(want, "disconnected")
		}
		var past api.History
		err = newNodeClient(t, n).Do(t.Context(), http.MethodGet, "/v1/locks/"+lock+"/history", nil, &past)
		if err != nil || len(past.Events) == 0 || !slices.Contains(want, past.Events[len(past.Events)-1].Event) {
			t.Errorf("%s: %+v, %v", name, past, err)
		}
	}
}

func TestLock_ForceReleased_CancelsContext(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	c := newNodeClient(t, n)
	h := mustHold(t, c, "nightly", LockOptions{TTL: longTTL, Owner: "web-0"})
	path := fmt.Sprintf("/v1/locks/nightly/holders/%d", h.Token())
	if err := c.Do(t.Context(), http.MethodDelete, path, url.Values{"message": {"stuck"}}, new(api.ForceReleaseResponse)); !errors.Is(err,
		ErrForbidden) {
		t.Errorf("unprivileged force release: got %v, want ErrForbidden", err)
	}
	if _, err := forceRelease(t, n, "nightly", h.Token()+1); !errors.Is(err, ErrStaleToken) {
		t.Errorf("another token: %v", err)
	}
	forced, err := forceRelease(t, n, "nightly", h.Token())
	if err != nil || forced.Owner != "web-0" || forced.Token != h.Token() || forced.FreeIn.Duration() < longTTL/2 {
		t.Fatalf("%+v, %v", forced, err)
	}
	<-h.Context().Done()
	var lost *LostError
	if err := context.Cause(h.Context()); !errors.As(err, &lost) || lost.Reason != reasonForceReleased || lost.Message != "stuck" {
		t.Errorf("%v", err)
	}
	// The former holder's work may still be stopping.
	if _, err := c.TryLock(t.Context(), "nightly", LockOptions{}); !errors.Is(err, ErrHeld) {
		t.Errorf("TryLock() = %v, want ErrHeld", err)
	}
	if err := h.Release(t.Context()); !errors.Is(err, ErrLost) {
		t.Errorf("release: %v", err)
	}
	l, err := c.TryLock(t.Context(), "nightly", LockOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Release(t.Context()); err != nil {
		t.Error(err)
	}
}

// forceRelease force-releases a grant through the admin socket.
func forceRelease(t *testing.T, n *testcluster.Node, lock string, token uint64) (forced api.ForceReleaseResponse, err error) {
	t.Helper()
	admin, err := New("unix://"+filepath.Join(n.Dir, "admin.sock"), WithRetryTimeout(testenv.Timeout))
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	path := fmt.Sprintf("/v1/locks/%s/holders/%d", lock, token)
	err = admin.Do(t.Context(), http.MethodDelete, path, url.Values{"message": {"stuck"}}, &forced)
	return forced, err
}

// The lock group's sidecar restarts, and then one of the group's two locks is force-released.
func TestLockGroup_SidecarRestarts_KeepsLocks(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 3)
	n := g.Leader()
	group := newNodeClient(t, n).NewLockGroup(t.Context())
	var locks []*Lock
	for _, name := range []string{"disk-a", "disk-b"} {
		l, err := group.Lock(t.Context(), name, LockOptions{TTL: longTTL})
		if err != nil {
			t.Fatal(err)
		}
		locks = append(locks, l)
	}
	n.Kill()
	restarted := time.Now()
	n.Start()
	n.AwaitReady()
	other := newNodeClient(t, g.NodesExcept(n)[0])
	for _, l := range locks {
		awaitResumed(t, n, l, restarted)
		state, err := getLock(t.Context(), other, l.Name())
		if err != nil || len(state.Holders) != 1 || state.Holders[0].Token != l.Token() {
			t.Fatalf("%s: %+v, %v", l, state, err)
		}
	}
	if _, err := forceRelease(t, n, "disk-a", locks[0].Token()); err != nil {
		t.Fatal(err)
	}
	<-group.Context().Done()
	<-locks[1].Context().Done()
	var lost *LostError
	if err := context.Cause(locks[1].Context()); !errors.As(err, &lost) || lost.Reason != reasonForceReleased || lost.Name != "disk-a" {
		t.Errorf("the other lock: %v", err)
	}
	if err := group.Release(t.Context()); !errors.Is(err, ErrLost) {
		t.Errorf("release: %v", err)
	}
	for _, l := range locks {
		next, err := other.TryLock(t.Context(), l.Name(), LockOptions{})
		if err != nil {
			t.Fatal(err)
		}
		mustRelease(t, next)
	}
}

func TestLock_Contended_IsExclusiveWithIncreasingTokens(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 3)
	var inside sync.Mutex
	var tokens []uint64
	var wg sync.WaitGroup
	for i := range 9 {
		c := newNodeClient(t, g.Nodes[i%3])
		wg.Go(func() {
			h, err := c.Lock(t.Context(), "turns", LockOptions{TTL: longTTL})
			if err != nil {
				t.Error(err)
				return
			}
			if !inside.TryLock() {
				t.Error("two clients hold the lock concurrently")
				return
			}
			tokens = append(tokens, h.Token())
			inside.Unlock()
			mustRelease(t, h)
		})
	}
	wg.Wait()
	for i := range tokens {
		if i > 0 && tokens[i] <= tokens[i-1] {
			t.Errorf("tokens do not rise: %v", tokens)
		}
	}
	if len(tokens) != 9 {
		t.Errorf("%d turns", len(tokens))
	}
}

// The holder's sidecar loses contact with the quorum, and the other nodes later continue.
func TestLock_QuorumLost_CancelsBeforeNextGrant(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 3)
	retryOnSlowMachine(t, func() error {
		n := g.NodesExcept(g.Leader())[0]
		others := g.NodesExcept(n)
		var warned atomic.Bool
		h := mustHold(t, newNodeClient(t, n), "cut", LockOptions{TTL: 4 * time.Second,
			OnJeopardy: func(time.Duration, string) { warned.Store(true) }})
		// The holder's sidecar keeps running but cannot reach any other node.
		for _, o := range others {
			o.Pause()
		}
		select {
		case <-h.Context().Done():
		case <-time.After(testenv.Timeout):
		}
		if err := context.Cause(h.Context()); !errors.Is(err, ErrLost) {
			t.Errorf("without a quorum, the context's cause is %v, want ErrLost", err)
		}
		for _, o := range others {
			o.Resume()
		}
		released := make(chan error, 1)
		go func() { released <- h.Release(t.Context()) }() // the lease may be renewed again until it is released
		l := mustHold(t, newNodeClient(t, others[0]), "cut", LockOptions{})
		if l.Token() <= h.Token() {
			t.Errorf("token %d after %d", l.Token(), h.Token())
		}
		if err := <-released; !errors.Is(err, ErrLost) {
			t.Errorf("release: %v", err)
		}
		_ = l.Release(t.Context()) // for the next attempt; after an error, the release continues in the background
		if !warned.Load() {
			return errors.New("the lock was lost without a warning")
		}
		return nil
	})
}

func TestCampaign_LeaderResigns_StandbyTakesOver(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	seen := make(chan string, 100)
	observer := newNodeClient(t, g.Nodes[2])
	var wg sync.WaitGroup
	wg.Go(func() {
		for e, err := range observer.Observe(ctx, "scheduler") {
			switch {
			case err != nil:
				t.Error(err)
			case e.Leader != nil:
				seen <- e.Leader.Owner + " " + e.Value
			}
		}
	})
	await := func(want string) {
		for {
			select {
			case got := <-seen:
				if got == want {
					return
				}
			case <-ctx.Done():
				t.Fatalf("timed out waiting to observe %q", want)
			}
		}
	}
	first, err := newNodeClient(t, g.Nodes[0]).Campaign(ctx, "scheduler", "one",
		HoldOptions{TTL: longTTL, Owner: "web-0"})
	if err != nil {
		t.Fatal(err)
	}
	await("web-0 one")
	won := make(chan *Leadership)
	standby := make(chan int, 10)
	second := newNodeClient(t, g.Nodes[1])
	wg.Go(func() {
		l, err := second.Campaign(ctx, "scheduler", "two",
			HoldOptions{TTL: longTTL, Owner: "web-1", OnQueued: func(p int) { standby <- p }})
		if err != nil {
			t.Error(err)
		}
		won <- l
	})
	if p := <-standby; p != 1 {
		t.Errorf("queue position = %d, want 1", p)
	}
	if err := first.SetValue(ctx, "changed"); err != nil {
		t.Error(err)
	}
	await("web-0 changed")
	if err := first.Release(ctx); err != nil {
		t.Error(err)
	}
	l := <-won
	await("web-1 two")
	if l.Token() <= first.Token() {
		t.Errorf("token %d after %d", l.Token(), first.Token())
	}
	if err := l.Release(ctx); err != nil {
		t.Error(err)
	}
	cancel()
	wg.Wait()
}

func TestRead_QuorumLost_OnlyLocalReadsSucceed(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 3)
	c := newNodeClient(t, g.Nodes[0])
	h := mustHold(t, c, "nightly", LockOptions{TTL: longTTL, Owner: "me", Limit: NoLimit,
		Metadata: map[string]string{"build": "7"}})
	got, err := getLock(t.Context(), c, "nightly")
	if err != nil || got.Holders[0].Metadata["build"] != "7" || got.Holders[0].Owner != "me" {
		t.Errorf("%+v, %v", got, err)
	}
	_, err = c.TryLock(t.Context(), "nightly", LockOptions{TTL: time.Millisecond})
	var refused *Error
	if !errors.As(err, &refused) || refused.Code != "invalid_request" || refused.Param != "ttl" {
		t.Errorf("%v", err)
	}
	// Local reads work without a quorum.
	readLocal := func() (*api.Lock, error) {
		l := new(api.Lock)
		return l, c.Do(t.Context(), http.MethodGet, "/v1/locks/nightly", url.Values{"consistency": {"local"}}, l)
	}
	testcluster.Eventually(t, testenv.Timeout, "the replica to catch up", func() error {
		if l, err := readLocal(); err != nil || len(l.Holders) == 0 {
			return fmt.Errorf("%+v, %v", l, err)
		}
		return nil
	})
	for _, o := range g.Nodes[1:] {
		o.Kill()
	}
	local, err := readLocal()
	if err != nil || len(local.Holders) == 0 || local.Holders[0].Token != h.Token() {
		t.Errorf("%+v, %v", local, err)
	}
	hasty := newNodeClient(t, g.Nodes[0], WithRetryTimeout(0))
	if _, err := getLock(t.Context(), hasty, "nightly"); !errors.Is(err, ErrUnavailable) {
		t.Errorf("%v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	// Release ignores a context that is already done, and then waits for its own timeout.
	if err := h.Release(ctx); !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, ErrUnavailable) {
		t.Errorf("%v", err)
	}
}

// The network delivers a sidecar's last messages seconds after the sidecar has died.
func TestLock_DelayedResponses_CancelsBeforeNextGrant(t *testing.T) {
	t.Parallel()
	const ttl = 8 * time.Second
	g := testcluster.Start(t, 3)
	n := g.NodesExcept(g.Leader())[0]
	link := n.StartAPILink()
	c, err := New("http://" + link.Addr)
	if err != nil {
		t.Fatal(err)
	}
	h := mustHold(t, c, "late", LockOptions{TTL: ttl})
	link.Cut()
	<-time.After(ttl / 2) // the sidecar renews the lease and reports it during this time
	n.Kill()
	<-time.After(ttl / 4)
	link.Heal()
	next := mustHold(t, newNodeClient(t, g.Leader()), "late", LockOptions{TTL: longTTL})
	if h.UntilDeadline() > 0 || h.Context().Err() == nil {
		t.Error("the lock was granted to another client before the first holder's deadline")
	}
	mustRelease(t, next)
}

// Clients on different sidecars acquire the same locks in opposite orders.
func TestLockAll_OppositeOrder_NeverDeadlocks(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 3)
	var wg sync.WaitGroup
	var inside sync.Mutex
	for i, names := range [][]string{{"a", "b"}, {"b", "a"}, {"c", "b"}, {"b"}} {
		c := newNodeClient(t, g.Nodes[i%3])
		wg.Go(func() {
			for range 20 {
				ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
				l, err := c.LockAll(ctx, names, HoldOptions{TTL: longTTL})
				cancel()
				if err != nil {
					t.Error(err)
					return
				}
				if !inside.TryLock() { // all of them need b
					t.Error("two hold it")
					return
				}
				inside.Unlock()
				mustRelease(t, l)
			}
		})
	}
	wg.Wait()
	c := newNodeClient(t, g.Nodes[0])
	l := mustHold(t, c, "b", LockOptions{TTL: longTTL})
	if _, err := c.TryLockAll(t.Context(), []string{"a", "b"}, HoldOptions{}); !errors.Is(err, ErrHeld) {
		t.Errorf("without waiting: %v", err)
	}
	mustRelease(t, l)
}
