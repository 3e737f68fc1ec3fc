//go:build e2e

package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/chaos"
)

// of makes a client of a real sidecar.
func of(t *testing.T, n *chaos.Node, options ...Option) *Client {
	t.Helper()
	c, err := New("http://"+n.API, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestHoldOutlivesItsSidecar(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 3)
	for name, stop := range map[string]func(*chaos.Node){
		"killed":  (*chaos.Node).Kill,
		"stopped": func(n *chaos.Node) { n.Terminate(); n.Wait() },
	} {
		n := g.Leader()
		lock := "outlives-" + name
		h := mustHold(t, of(t, n), lock, LockOptions{TTL: 15 * time.Second})
		stop(n)
		n.Start()
		n.AwaitReady()
		chaos.Until(t, 10*time.Second, "the hold to be resumed", func() error {
			if v := h.valid(); v < 13*time.Second {
				return fmt.Errorf("valid for %s, %v", v, context.Cause(h.Context()))
			}
			return nil
		})
		state, err := getLock(t.Context(), of(t, g.Others(n)[0]), lock)
		if err != nil || len(state.Holders) != 1 || state.Holders[0].Token != h.Token() {
			t.Errorf("%s: %+v, %v; want token %d", name, state, err, h.Token())
		}
		mustRelease(t, h)
		var past api.History
		err = of(t, n).Call(t.Context(), http.MethodGet, "/v1/locks/"+lock+"/history", nil, &past)
		if err != nil || len(past.Events) == 0 || past.Events[len(past.Events)-1].Event != "released" {
			t.Errorf("%s: %+v, %v", name, past, err)
		}
	}
}

func TestHoldIsToldWhenItIsForced(t *testing.T) {
	t.Parallel()
	n := chaos.Start(t, 1).Nodes[0]
	c := of(t, n)
	h := mustHold(t, c, "nightly", LockOptions{TTL: time.Minute, Owner: "web-0"})
	path := fmt.Sprintf("/v1/locks/nightly/holders/%d", h.Token())
	if err := c.Call(t.Context(), http.MethodDelete, path, url.Values{"reason": {"stuck"}}, new(api.Forced)); !errors.Is(err,
		ErrForbidden) {
		t.Errorf("for anybody: %v", err)
	}
	if _, err := force(t, n, "nightly", h.Token()+1); !errors.Is(err, ErrStaleToken) {
		t.Errorf("another token: %v", err)
	}
	forced, err := force(t, n, "nightly", h.Token())
	if err != nil || forced.Owner != "web-0" || forced.Token != h.Token() || forced.FreeIn < 50_000 {
		t.Fatalf("%+v, %v", forced, err)
	}
	<-h.Context().Done()
	var lost *LostError
	if err := context.Cause(h.Context()); !errors.As(err, &lost) || lost.Reason != reasonForced || lost.Why != "stuck" {
		t.Errorf("%v", err)
	}
	// Its work may still be stopping.
	if _, err := c.TryLock(t.Context(), "nightly", LockOptions{}); !errors.Is(err, ErrHeld) {
		t.Errorf("somebody else has it already: %v", err)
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

// force has an administrator end a grant.
func force(t *testing.T, n *chaos.Node, lock string, token uint64) (forced api.Forced, err error) {
	t.Helper()
	admin, err := New("unix://" + filepath.Join(n.Dir, "admin.sock"))
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	path := fmt.Sprintf("/v1/locks/%s/holders/%d", lock, token)
	err = admin.Call(t.Context(), http.MethodDelete, path, url.Values{"reason": {"stuck"}}, &forced)
	return forced, err
}

// TestSession_RealSidecar_KeepsItsLocks restarts the sidecar of a session, and then has one of its
// two locks taken away.
func TestSession_RealSidecar_KeepsItsLocks(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 3)
	n := g.Leader()
	session := of(t, n).NewSession(t.Context())
	var locks []*Lock
	for _, name := range []string{"disk-a", "disk-b"} {
		l, err := session.Lock(t.Context(), name, LockOptions{TTL: 9 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		locks = append(locks, l)
	}
	n.Kill()
	n.Start()
	n.AwaitReady()
	other := of(t, g.Others(n)[0])
	for _, l := range locks {
		chaos.Until(t, 9*time.Second, "the lock to be resumed", func() error {
			if v := l.valid(); v < 7*time.Second {
				return fmt.Errorf("valid for %s, %v", v, context.Cause(l.Context()))
			}
			return nil
		})
		state, err := getLock(t.Context(), other, l.Name())
		if err != nil || len(state.Holders) != 1 || state.Holders[0].Token != l.Token() {
			t.Fatalf("%s: %+v, %v", l, state, err)
		}
	}
	if _, err := force(t, n, "disk-a", locks[0].Token()); err != nil {
		t.Fatal(err)
	}
	<-session.Context().Done()
	<-locks[1].Context().Done()
	var lost *LostError
	if err := context.Cause(locks[1].Context()); !errors.As(err, &lost) || lost.Reason != reasonForced || lost.Name != "disk-a" {
		t.Errorf("the other lock: %v", err)
	}
	if err := session.Release(t.Context()); !errors.Is(err, ErrLost) {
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

func TestHoldsTakeTurns(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 3)
	var inside sync.Mutex
	var tokens []uint64
	var all sync.WaitGroup
	for i := range 9 {
		c := of(t, g.Nodes[i%3])
		all.Go(func() {
			h, err := c.Lock(t.Context(), "turns", LockOptions{TTL: 5 * time.Second})
			if err != nil {
				t.Error(err)
				return
			}
			if !inside.TryLock() {
				t.Error("two at once")
				return
			}
			tokens = append(tokens, h.Token())
			inside.Unlock()
			mustRelease(t, h)
		})
	}
	all.Wait()
	for i := range tokens {
		if i > 0 && tokens[i] <= tokens[i-1] {
			t.Errorf("tokens do not rise: %v", tokens)
		}
	}
	if len(tokens) != 9 {
		t.Errorf("%d turns", len(tokens))
	}
}

// TestHoldIsGivenUpBeforeAnotherMayHaveIt cuts a sidecar off from its majority and lets the rest go
// on.
func TestHoldIsGivenUpBeforeAnotherMayHaveIt(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 3)
	n := g.Others(g.Leader())[0]
	others := g.Others(n)
	jeopardy := make(chan string, 100)
	h := mustHold(t, of(t, n), "cut", LockOptions{TTL: 4 * time.Second, OnJeopardy: func(_ time.Duration, reason string) {
		jeopardy <- reason
	}})
	// The process of the holder's sidecar runs on, without anybody to ask.
	for _, o := range others {
		o.Pause()
	}
	select {
	case <-jeopardy:
	case <-h.Context().Done():
		t.Error("lost without a warning")
	}
	<-h.Context().Done()
	ended := time.Now()
	if err := context.Cause(h.Context()); !errors.Is(err, ErrLost) {
		t.Errorf("%v", err)
	}
	for _, o := range others {
		o.Resume()
	}
	released := make(chan error, 1)
	go func() { released <- h.Release(t.Context()) }() // until then it may be renewed again
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	l, err := of(t, others[0]).Lock(ctx, "cut", LockOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if time.Now().Before(ended) || l.Token() <= h.Token() {
		t.Errorf("token %d after %d", l.Token(), h.Token())
	}
	if err := <-released; !errors.Is(err, ErrLost) {
		t.Errorf("release: %v", err)
	}
}

func TestLeadersFollowEachOther(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	seen := make(chan string, 100)
	observer := of(t, g.Nodes[2])
	var all sync.WaitGroup
	all.Go(func() {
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
				t.Fatalf("nobody saw %q", want)
			}
		}
	}
	first, err := of(t, g.Nodes[0]).Campaign(ctx, "scheduler", "one", HoldOptions{Owner: "web-0"})
	if err != nil {
		t.Fatal(err)
	}
	await("web-0 one")
	won := make(chan *Leadership)
	standby := make(chan int, 10)
	second := of(t, g.Nodes[1])
	all.Go(func() {
		l, err := second.Campaign(ctx, "scheduler", "two",
			HoldOptions{Owner: "web-1", OnQueued: func(p int) { standby <- p }})
		if err != nil {
			t.Error(err)
		}
		won <- l
	})
	if p := <-standby; p != 1 {
		t.Errorf("number %d in line", p)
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
	all.Wait()
}

func TestReadsOfARealSidecar(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 3)
	c := of(t, g.Nodes[0])
	h := mustHold(t, c, "nightly", LockOptions{Owner: "me", Limit: NoLimit, Metadata: map[string]string{"build": "7"}})
	got, err := getLock(t.Context(), c, "nightly")
	if err != nil || got.Holders[0].Metadata["build"] != "7" || got.Holders[0].Owner != "me" {
		t.Errorf("%+v, %v", got, err)
	}
	_, err = c.TryLock(t.Context(), "nightly", LockOptions{TTL: time.Millisecond})
	var refused *Error
	if !errors.As(err, &refused) || refused.Code != "invalid_ttl" {
		t.Errorf("%v", err)
	}
	// Without a majority there are local reads.
	readLocal := func() (*api.Lock, error) {
		l := new(api.Lock)
		return l, c.Call(t.Context(), http.MethodGet, "/v1/locks/nightly", url.Values{"consistency": {"local"}}, l)
	}
	chaos.Until(t, 10*time.Second, "the replica to catch up", func() error {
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
	hasty := of(t, g.Nodes[0], WithRetryFor(0))
	if _, err := getLock(t.Context(), hasty, "nightly"); !errors.Is(err, ErrUnavailable) {
		t.Errorf("%v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := h.Release(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%v", err)
	}
}

// TestLock_LinesHeldBack_EndsBeforeNextGrant has the network deliver the last lines of a sidecar
// seconds after it has died.
func TestLock_LinesHeldBack_EndsBeforeNextGrant(t *testing.T) {
	t.Parallel()
	const ttl = 8 * time.Second
	g := chaos.Start(t, 3)
	n := g.Others(g.Leader())[0]
	link := n.LinkAPI()
	c, err := New("http://" + link.Addr)
	if err != nil {
		t.Fatal(err)
	}
	h := mustHold(t, c, "late", LockOptions{TTL: ttl})
	link.Cut()
	<-time.After(ttl / 2) // in which the sidecar renews, and says so
	n.Kill()
	granted := make(chan time.Time, 1)
	go func() {
		next := mustHold(t, of(t, g.Leader()), "late", LockOptions{})
		at := time.Now()
		mustRelease(t, next)
		granted <- at
	}()
	<-time.After(ttl / 4)
	link.Heal()
	<-h.Context().Done()
	ended := time.Now()
	if at := <-granted; !ended.Before(at) {
		t.Errorf("the context ended %s after another had the lock", ended.Sub(at))
	}
}

// TestLockAll_OppositeOrder_NeverDeadlocks takes the same locks in both orders, through two
// sidecars.
func TestLockAll_OppositeOrder_NeverDeadlocks(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 3)
	var all sync.WaitGroup
	var inside sync.Mutex
	for i, names := range [][]string{{"a", "b"}, {"b", "a"}, {"c", "b"}, {"b"}} {
		c := of(t, g.Nodes[i%3])
		all.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for range 20 {
				l, err := c.LockAll(ctx, names, HoldOptions{})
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
	all.Wait()
	c := of(t, g.Nodes[0])
	l := mustHold(t, c, "b", LockOptions{})
	if _, err := c.TryLockAll(t.Context(), []string{"a", "b"}, HoldOptions{}); !errors.Is(err, ErrHeld) {
		t.Errorf("without waiting: %v", err)
	}
	mustRelease(t, l)
}
