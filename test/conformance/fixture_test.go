//go:build e2e

package conformance

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/client/clienttest"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// faultInjector injects faults into the sidecar that the programs use.
type faultInjector interface {
	hang()
	restart(meanwhile func()) // kills the sidecar and restarts it after at least a second
	forceRelease(lock string, token uint64)
}

// fixture is the environment of one test. The programs use the sidecar at url, and competitor is a client of a
// different sidecar.
type fixture struct {
	faultInjector
	t          *testing.T
	url        string
	competitor *client.Client
}

// forEachBackend runs test twice: against real sidecars with the programs of all languages, and against clienttest
// with the Go program.
func forEachBackend(t *testing.T, test func(f *fixture, all []*program)) {
	t.Parallel()
	t.Run("real", func(t *testing.T) {
		t.Parallel()
		nodes := testcluster.Start(t, 3)
		f := newFixture(t, &realSidecar{t, nodes.Nodes[0]}, "http://"+nodes.Nodes[0].API, "http://"+nodes.Nodes[1].API)
		test(f, startAll(t, f.url))
	})
	if !isSelected("go") {
		return
	}
	t.Run("clienttest", func(t *testing.T) {
		t.Parallel()
		s := clienttest.New(t)
		first, second := httptest.NewServer(s), httptest.NewServer(s.NewPeer())
		t.Cleanup(func() {
			s.Start()
			first.CloseClientConnections()
			first.Close()
			second.CloseClientConnections()
			second.Close()
		})
		f := newFixture(t, fakeSidecar{s}, first.URL, second.URL)
		test(f, []*program{start(t, language{"go", []string{os.Args[0]}}, []string{"SIDELOCK_SERVER=" + f.url})})
	})
}

// startWithSingleNode starts the programs of all languages against a single-node cluster. It suits a test that has to
// wait, because the programs can do so together.
func startWithSingleNode(t *testing.T, env ...string) (*fixture, []*program) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	url := "http://" + n.API
	return newFixture(t, &realSidecar{t, n}, url, url), startAll(t, url, env...)
}

// forEachLanguage runs test as a subtest for each language. The subtests share a single-node cluster.
func forEachLanguage(t *testing.T, test func(f *fixture, p *program)) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	url := "http://" + n.API
	for _, l := range languages(t) {
		t.Run(l.name, func(t *testing.T) {
			test(newFixture(t, &realSidecar{t, n}, url, url), start(t, l, []string{"SIDELOCK_SERVER=" + url}))
		})
	}
}

func newFixture(t *testing.T, s faultInjector, url, other string, options ...client.Option) *fixture {
	options = append(options, client.WithOwner("competitor"), client.WithRetryTimeout(testenv.Timeout))
	c, err := client.New(other, options...)
	if err != nil {
		t.Fatal(err)
	}
	return &fixture{s, t, url, c}
}

// competitorGranted is the event that [fixture.startCompetitor] adds to the output of a program.
const competitorGranted = "competitor-granted"

// startCompetitor queues for the lock that a task holds or, if lead is set, campaigns in its election. It releases the
// grant as soon as it has recorded it.
//
// It records the grant by writing the event [competitorGranted] to the pipe that carries the program's output. The
// grant and the program's own events are therefore in order, no matter how late the test reads them.
func (f *fixture) startCompetitor(p *program, task, name string, lead bool) {
	f.t.Helper()
	ctx, queued := f.t.Context(), make(chan struct{})
	signalQueued := sync.OnceFunc(func() { close(queued) })
	o := client.HoldOptions{TTL: longTTL * time.Second, OnQueued: func(int) { signalQueued() }}
	type held interface {
		Release(ctx context.Context) error
	}
	finished := make(chan struct{})
	f.t.Cleanup(func() { <-finished }) // reporting an error after the test has completed would panic
	go func() {
		defer close(finished)
		var l held
		var err error
		if lead {
			l, err = f.competitor.Campaign(ctx, name, "", o)
		} else {
			l, err = f.competitor.Lock(ctx, name, client.LockOptions{TTL: o.TTL, OnQueued: o.OnQueued})
		}
		if err == nil {
			_, err = fmt.Fprintln(p.output, task, competitorGranted)
			_ = l.Release(ctx)
		}
		if err != nil && ctx.Err() == nil {
			f.t.Errorf("the competitor for %s: %v", name, err)
		}
	}()
	select {
	case <-queued:
	case <-finished:
	case <-time.After(testenv.Timeout):
		f.t.Fatalf("the competitor is not queued for %s", name)
	}
}

// lockState returns the state of a lock.
func (f *fixture) lockState(lock string) *api.Lock {
	f.t.Helper()
	state, err := admin.New(f.competitor).GetLock(f.t.Context(), lock)
	if err != nil {
		f.t.Fatal(err)
	}
	return state
}

// awaitEvent waits until the history of a lock or an election has the given event.
func (f *fixture) awaitEvent(kind client.Kind, name, event string) {
	f.t.Helper()
	testcluster.Eventually(f.t, testenv.Timeout, fmt.Sprintf("%s %s: %s", kind, name, event), func() error {
		history, err := admin.New(f.competitor).History(f.t.Context(), kind, name)
		if err == nil && !slices.ContainsFunc(history.Events, func(e api.HistoryEvent) bool { return e.Event == event }) {
			return fmt.Errorf("its history is %+v", history.Events)
		}
		return err
	})
}

// holderCount returns the number of holders of a lock.
func (f *fixture) holderCount(lock string) int {
	f.t.Helper()
	return len(f.lockState(lock).Holders)
}

// awaitQueueLength waits until a lock has exactly want waiters.
func (f *fixture) awaitQueueLength(lock string, want int) {
	f.t.Helper()
	testcluster.Eventually(f.t, testenv.Timeout, "the queue of "+lock, func() error {
		if n := len(f.lockState(lock).Queue); n != want {
			return fmt.Errorf("it has %d waiters, want %d", n, want)
		}
		return nil
	})
}

// awaitElection waits until an election has the given leader value and number of other candidates. An empty value
// means that there is no leader.
func (f *fixture) awaitElection(name, value string, waiting int) {
	f.t.Helper()
	testcluster.Eventually(f.t, testenv.Timeout, "election "+name, func() error {
		state, err := f.competitor.GetElection(f.t.Context(), name)
		if err == nil && (state.Value != value || state.Standbys != waiting || (state.Leader == nil) != (value == "")) {
			return fmt.Errorf("its state is %+v, want value %q and %d waiting", state, value, waiting)
		}
		return err
	})
}

// realSidecar is a sidecar process.
type realSidecar struct {
	t *testing.T
	*testcluster.Node
}

func (r *realSidecar) hang() {
	r.t.Cleanup(r.Resume)
	r.Pause()
}

func (r *realSidecar) restart(meanwhile func()) {
	r.Kill()
	meanwhile()
	r.serveErrors(time.Second)
	r.Start()
	r.AwaitReady()
}

// serveErrors listens on the sidecar's address for d and responds to every request with an error, as a load balancer
// would.
func (r *realSidecar) serveErrors(d time.Duration) {
	l, err := net.Listen("tcp", r.API)
	if err != nil {
		r.t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		switch time.Now().UnixNano() % 3 {
		case 0:
			w.WriteHeader(http.StatusBadGateway)
			_, _ = io.WriteString(w, "<html>Bad gateway</html>")
		case 1:
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, `{"code":"not_ready","title":"Not ready yet","status":503,"retryable":true}`)
		case 2:
			w.WriteHeader(http.StatusTooManyRequests)
			_, _ = io.WriteString(w, `{"code":"overloaded","title":"Overloaded","status":429,"retryable":true}`)
		}
	})}
	go func() { _ = s.Serve(l) }()
	<-time.After(d)
	_ = s.Close()
}

func (r *realSidecar) forceRelease(lock string, token uint64) {
	r.forceReleaseResource(client.KindLock, lock, token)
}

func (r *realSidecar) forceReleaseResource(kind client.Kind, name string, token uint64) {
	if _, err := r.admin().ForceRelease(r.t.Context(), kind, name, token, "stuck", false); err != nil {
		r.t.Fatal(err)
	}
}

// transferLeadership asks the leader with the given token to hand over, and waits for its successor.
func (r *realSidecar) transferLeadership(election string, token uint64) {
	ctx, cancel := context.WithTimeout(r.t.Context(), testenv.Timeout)
	defer cancel()
	if _, err := r.admin().TransferLeadership(ctx, election, token, ""); err != nil {
		r.t.Fatal(err)
	}
}

// admin returns a client of the sidecar's admin socket.
func (r *realSidecar) admin() *admin.Admin {
	c, err := client.New("unix://" + filepath.Join(r.Dir, "admin.sock"))
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { c.Close() })
	return admin.New(c)
}

// fakeSidecar is an in-process sidecar from package clienttest.
type fakeSidecar struct{ s *clienttest.Sidecar }

func (f fakeSidecar) hang() { f.s.Hang() }

func (f fakeSidecar) restart(meanwhile func()) {
	f.s.Stop()
	meanwhile()
	<-time.After(time.Second)
	f.s.Start()
}

func (f fakeSidecar) forceRelease(lock string, _ uint64) { f.s.ForceRelease(lock) }
