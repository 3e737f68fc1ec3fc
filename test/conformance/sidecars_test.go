//go:build e2e

package conformance

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/client/clienttest"
	"github.com/sidelock/sidelock/test/chaos"
)

// sidecars is a group. The programs use one of its sidecars, and their rivals another one.
type sidecars interface {
	hang()
	restart(meanwhile func()) // kills the sidecar, and starts it after a second or more
	forceRelease(lock string, token uint64)
}

// group is what a test uses. rivals is a client of the other sidecar.
type group struct {
	sidecars
	t      *testing.T
	url    string
	rivals *client.Client
}

// beside runs a test with real sidecars and the programs of all languages, and then with those of
// clienttest and the Go client.
func beside(t *testing.T, test func(g *group, all []*program)) {
	t.Parallel()
	t.Run("real", func(t *testing.T) {
		t.Parallel()
		nodes := chaos.Start(t, 3)
		g := newGroup(t, &real{t, nodes.Nodes[0]}, "http://"+nodes.Nodes[0].API, "http://"+nodes.Nodes[1].API)
		test(g, startAll(t, g.url))
	})
	if *otherProgram != "" {
		return
	}
	t.Run("clienttest", func(t *testing.T) {
		t.Parallel()
		s := clienttest.New(t)
		first, second := httptest.NewServer(s), httptest.NewServer(s.Beside())
		t.Cleanup(func() {
			s.Start()
			first.CloseClientConnections()
			first.Close()
			second.CloseClientConnections()
			second.Close()
		})
		g := newGroup(t, fake{s}, first.URL, second.URL)
		test(g, []*program{start(t, language{"go", []string{os.Args[0]}}, []string{"SIDELOCK_SERVER=" + g.url})})
	})
}

func newGroup(t *testing.T, s sidecars, url, other string) *group {
	c, err := client.New(other, client.WithOwner("rival"))
	if err != nil {
		t.Fatal(err)
	}
	return &group{s, t, url, c}
}

// rival waits for a lock or, if lead is set, to lead an election. It says when it got it, and gives it back
// a moment later.
func (g *group) rival(name string, lead bool) <-chan time.Time {
	g.t.Helper()
	granted, queued := make(chan time.Time, 1), make(chan struct{})
	signalQueued := sync.OnceFunc(func() { close(queued) })
	o := client.HoldOptions{OnQueued: func(int) { signalQueued() }}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	type held interface {
		Release(ctx context.Context) error
	}
	go func() {
		defer cancel()
		var l held
		var err error
		if lead {
			l, err = g.rivals.Campaign(ctx, name, "", o)
		} else {
			l, err = g.rivals.Lock(ctx, name, client.LockOptions{OnQueued: o.OnQueued})
		}
		granted <- time.Now()
		if err != nil {
			g.t.Errorf("the rival for %s: %v", name, err)
			return
		}
		_ = l.Release(ctx)
	}()
	select {
	case <-queued:
	case <-ctx.Done():
		g.t.Fatalf("the rival does not wait for %s", name)
	}
	return granted
}

// holders returns how many hold a lock.
func (g *group) holders(lock string) int {
	g.t.Helper()
	state, err := admin.New(g.rivals).GetLock(g.t.Context(), lock)
	if err != nil {
		g.t.Fatal(err)
	}
	return len(state.Holders)
}

// real is a sidecar as a process.
type real struct {
	t *testing.T
	*chaos.Node
}

func (r *real) hang() {
	r.t.Cleanup(r.Resume)
	r.Pause()
}

func (r *real) restart(meanwhile func()) {
	r.Kill()
	meanwhile()
	r.refuse(time.Second)
	r.Start()
	r.AwaitReady()
}

// refuse answers all requests in place of the sidecar with errors, as a load balancer does.
func (r *real) refuse(d time.Duration) {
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
			_, _ = io.WriteString(w, `{"code":"overloaded","title":"Too much at once","status":429,"retryable":true}`)
		}
	})}
	go func() { _ = s.Serve(l) }()
	<-time.After(d)
	_ = s.Close()
}

func (r *real) forceRelease(lock string, token uint64) {
	c, err := client.New("unix://" + filepath.Join(r.Dir, "admin.sock"))
	if err != nil {
		r.t.Fatal(err)
	}
	defer c.Close()
	if _, err := admin.New(c).ForceRelease(r.t.Context(), client.KindLock, lock, token, "stuck", false); err != nil {
		r.t.Fatal(err)
	}
}

// fake is a sidecar of clienttest.
type fake struct{ s *clienttest.Sidecar }

func (f fake) hang() { f.s.Hang() }

func (f fake) restart(meanwhile func()) {
	f.s.Stop()
	meanwhile()
	<-time.After(time.Second)
	f.s.Start()
}

func (f fake) forceRelease(lock string, _ uint64) { f.s.ForceRelease(lock) }
