//go:build e2e

package conformance

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestHolders_ListsCurrentHoldersInOrder(t *testing.T) {
	forEachBackend(t, func(f *fixture, all []*program) {
		wantHolders(all, "free")

		holder := f.addHolder("held", 1, "web-0", "a")
		all[0].send("lock", "waiter", "held", "-", longTTL)
		f.awaitQueueLength("held", 1)
		wantHolders(all, "held", holder)

		first := f.addHolder("semaphore", 3, "web-2", "")
		second := f.addHolder("semaphore", 3, "web-1", "b")
		wantHolders(all, "semaphore", first, second)
	})
}

func TestHolders_RevokedHolder_IsOmitted(t *testing.T) {
	forEachBackend(t, func(f *fixture, all []*program) {
		all[0].acquire("revoked", "a", longTTL, "limit=2", "ignore_loss=true")
		f.forceRelease("a", all[0].token("revoked"))
		wantHolders(all, "a", f.addHolder("a", 2, "web-0", ""))
		if n := f.holderCount("a"); n != 2 {
			f.t.Errorf("the sidecar lists %d holders, want 2 including the revoked one", n)
		}
	})
}

func TestHolders_TruncatedList_IsAnError(t *testing.T) {
	f, all := startWithSingleNode(t)
	for range 80 { // their metadata exceeds 256 KiB
		f.addHolder("a", client.NoLimit, "web", strings.Repeat("x", 4000))
	}
	readHolders(all, "a", func(p *program, task string) {
		if got := p.await(task, "error").arg; !strings.Contains(got, "lists only") {
			t.Errorf("%s: %s failed with %q, want an error about the truncation", p.name, task, got)
		}
	})
}

func TestHoldersAndLeader_Unknown_IsAnError(t *testing.T) {
	t.Parallel()
	for name, response := range map[string]struct {
		status            int
		contentType, body string
	}{
		"no quorum":       {http.StatusServiceUnavailable, "application/problem+json", `{"code":"no_leader","retryable":true}`},
		"another service": {http.StatusOK, "application/json", `{"name":"shop"}`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := startRelay(t, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", response.contentType)
				w.WriteHeader(response.status)
				_, _ = io.WriteString(w, response.body)
			})
			all := startAll(t, server)
			readHolders(all, "a", func(p *program, task string) { p.await(task, "unavailable") })
			wantLeaderResult(all, "read", "unavailable")
		})
	}
}

func TestRule7_WaitTimesOut_NamesHolder(t *testing.T) {
	forEachBackend(t, func(f *fixture, all []*program) {
		f.addHolder("invoices", 1, "billing-7", "")
		for _, p := range all {
			p.awaitHeldBy("billing-7", "single", "invoices")
			p.awaitHeldBy("billing-7", "multi", "free,invoices", "async=true")
			p.awaitHeldBy("billing-7", "round", "invoices", "round=monday")
		}
		f.awaitQueueLength("invoices", 0)
	})
}

// awaitHeldBy has a task wait for a lock for a second, and expects an error that names the owner. A client does not
// wait for a slow sidecar to name it, so the test repeats the request until it is answered in time.
func (p *program) awaitHeldBy(owner, task, lock string, options ...any) {
	p.t.Helper()
	attempts := 0
	testcluster.Eventually(p.t, testenv.Timeout, p.name+": "+task+" to name the holder", func() error {
		finished := p.count(task, "held") + p.count(task, "unavailable") + p.count(task, "error")
		last, _ := p.find(task, "held")
		if strings.Contains(last.arg, owner) {
			return nil
		}
		if finished == attempts {
			p.send("lock", append([]any{task, lock, 1, longTTL}, options...)...)
			attempts++
		}
		return fmt.Errorf("after %d attempts, the error is %q", attempts, last.arg)
	})
}

// addHolder acquires a lock until the test finishes, and returns the holder as a program reports it.
func (f *fixture) addHolder(lock string, limit int, owner, metadata string) string {
	f.t.Helper()
	o := client.LockOptions{TTL: longTTL * time.Second, Limit: limit, Owner: owner}
	if metadata != "" {
		o.Metadata = map[string]string{"key": metadata}
	}
	l, err := f.competitor.TryLock(f.t.Context(), lock, o)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = l.Release(context.Background()) })
	return fmt.Sprintf("%s,%d,%s", owner, l.Token(), metadata)
}

// readHolders has every program read the holders of a lock with its blocking and its asynchronous API, and calls check
// for each read. The tasks are named after the lock, so a test can read each lock only once.
func readHolders(all []*program, lock string, check func(p *program, task string)) {
	for _, p := range all {
		p.send("holders", "sync-"+lock, lock)
		p.send("holders", "async-"+lock, lock, "async=true")
	}
	for _, p := range all {
		check(p, "sync-"+lock)
		check(p, "async-"+lock)
	}
}

// wantHolders fails the test unless every program reports exactly these holders.
func wantHolders(all []*program, lock string, want ...string) {
	readHolders(all, lock, func(p *program, task string) {
		if got := p.await(task, "holders").arg; got != strings.Join(want, " ") {
			p.t.Errorf("%s: %s reports the holders %q, want %q", p.name, task, got, want)
		}
	})
}
