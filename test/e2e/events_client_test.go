//go:build e2e

package e2e_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

func newGoClient(t *testing.T, n *testcluster.Node) *client.Client {
	t.Helper()
	c, err := client.New("http://"+n.API, client.WithRetryTimeout(testenv.Timeout))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// TestEvents_SidecarRestarts_AreComplete subscribes to events through a sidecar that is killed and restarted, and
// checks that none are missed.
func TestEvents_SidecarRestarts_AreComplete(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	watched, worker := g.Nodes[0], newGoClient(t, g.Nodes[1])
	events := make(chan admin.Event, 100)
	feed := admin.New(newGoClient(t, watched))
	var wg sync.WaitGroup
	wg.Go(func() {
		for e, err := range feed.Events(ctx, admin.EventsOptions{Kind: client.KindLock, Prefix: "seen"}) {
			if err != nil {
				t.Error(err)
			}
			events <- e
		}
	})
	next := func() admin.Event {
		select {
		case e := <-events:
			return e
		case <-ctx.Done():
			t.Fatal("no event")
			return admin.Event{}
		}
	}
	if e := next(); e.Event != "state" || e.More || len(e.Locks) != 0 {
		t.Fatalf("%+v", e)
	}
	lockAndRelease := func(i int) uint64 {
		l, err := worker.TryLock(ctx, fmt.Sprint("seen-", i), client.LockOptions{TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Release(ctx); err != nil {
			t.Fatal(err)
		}
		return l.Token()
	}
	want := func(i int, token uint64) {
		for _, what := range []string{"granted", "released", "available"} {
			e := next()
			if e.Event == "state" {
				t.Fatalf("got a new state although the sidecar still has all events: %+v", e)
			}
			if what == "available" && e.Event != what {
				return
			}
			if e.Event != what || e.Name != fmt.Sprint("seen-", i) || *e.Token != token {
				t.Fatalf("%+v, want %s of %d with token %d", e, what, i, token)
			}
			if what == "released" {
				return
			}
		}
	}
	want(0, lockAndRelease(0))
	watched.Kill()
	token := lockAndRelease(1)
	watched.Start()
	want(1, token)
	want(2, lockAndRelease(2))
	cancel()
	wg.Wait()
}
