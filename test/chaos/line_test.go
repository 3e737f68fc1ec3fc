//go:build e2e

package chaos_test

import (
	"context"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const linePath = "/v1/locks/line"

// inLine is one who waits in line for a lock, works a little when it has it, and lets go in its own
// way. A sidecar that fails it is left for another, with the same lease.
type inLine struct {
	t     *testing.T
	group *chaos.Group
	owner string
	lease string
	at    int // the node that it asks
	began int // the one that it asked first
	rng   *mathrand.Rand

	token  uint64    // it was told that it holds
	told   time.Time // when
	left   bool      // it hung up before
	gaveUp string    // how it let go, as the events call it
}

func (w *inLine) node() *chaos.Node { return w.group.Nodes[w.at%len(w.group.Nodes)] }

func (w *inLine) pairs(ttl time.Duration) []string {
	return []string{"owner", w.owner, "lease", w.lease, "ttl", ttl.String()}
}

func (w *inLine) work(ctx context.Context) {
	pause(ctx, time.Duration(60+w.rng.IntN(80))*time.Millisecond)
}

// gone says that the lease is over: its sidecar was away for too long.
func gone(a chaos.Answer) bool { return a.Status == 410 }

// holds stands in line with a stream, until it holds or patience is over.
func (w *inLine) holds(ctx context.Context, patience time.Duration) *chaos.Stream {
	over := time.Now().Add(patience)
	for ctx.Err() == nil {
		s := w.node().Impatient(3*time.Second).Hold(linePath, w.pairs(10*time.Second)...)
		if gone(s.Answer) {
			return nil
		}
		for s.Status == 200 {
			f, err := s.Next(min(50*time.Millisecond, time.Until(over)))
			if err == chaos.ErrQuiet && time.Now().Before(over) && ctx.Err() == nil {
				continue
			}
			if err == chaos.ErrQuiet {
				w.left = true
				s.Close()
				return nil
			}
			if err != nil || f.Event == "lost" {
				break
			}
			if f.Event == "held" {
				w.token, w.told = f.Token, f.At
				return s
			}
		}
		s.Close()
		w.at++
		pause(ctx, 50*time.Millisecond)
	}
	return nil
}

// asks stands in line with one request after another, until it holds or patience is over.
func (w *inLine) asks(ctx context.Context, ttl, patience time.Duration) (held bool) {
	over, stop := context.WithTimeout(ctx, patience)
	defer stop()
	for over.Err() == nil {
		a := w.node().Ask(over, "POST", linePath, append(w.pairs(ttl), "wait", "5m")...)
		switch {
		case a.Status == 201 || a.Status == 200:
			w.token, w.told = a.Body.Token, a.Got
			return true
		case gone(a):
			return false
		case a.Status != 423:
			w.at++
			pause(over, 50*time.Millisecond)
		}
	}
	w.left = ctx.Err() == nil
	return false
}

// letsGo releases, through one sidecar or another.
func (w *inLine) letsGo(ctx context.Context) {
	for ctx.Err() == nil {
		try, cancel := context.WithTimeout(ctx, 2*time.Second)
		a := w.node().Ask(try, "DELETE", linePath, "lease", w.lease)
		cancel()
		if a.Status == 200 || gone(a) {
			return
		}
		w.at++
		pause(ctx, 50*time.Millisecond)
	}
}

// kinds are the ways of those in line.
var kinds = []func(w *inLine, ctx context.Context){
	closes, closes, closes, releases, releases, releases, forgets, diesAsAProcess, losesPatienceAsking,
	losesPatienceHolding,
}

func closes(w *inLine, ctx context.Context) {
	if s := w.holds(ctx, time.Hour); s != nil {
		w.work(ctx)
		w.hangsUp(ctx, s.Close)
	}
}

// hangsUp lets go by closing the connection. After the crash of a sidecar that it came through
// before, only a release does so at once.
func (w *inLine) hangsUp(ctx context.Context, closes func()) {
	w.gaveUp = "disconnected"
	if w.at != w.began {
		w.gaveUp = "released"
		w.letsGo(ctx)
	}
	closes()
}

func releases(w *inLine, ctx context.Context) {
	if w.asks(ctx, 10*time.Second, time.Hour) {
		w.work(ctx)
		w.gaveUp = "released"
		w.letsGo(ctx)
	}
}

func forgets(w *inLine, ctx context.Context) { w.asks(ctx, 1200*time.Millisecond, time.Hour) }

func losesPatienceAsking(w *inLine, ctx context.Context) {
	if w.asks(ctx, 10*time.Second, w.patience()) {
		w.letsGo(ctx)
	}
}

func losesPatienceHolding(w *inLine, ctx context.Context) {
	if s := w.holds(ctx, w.patience()); s != nil {
		s.Close()
	}
}

func (w *inLine) patience() time.Duration {
	return time.Duration(2000+w.rng.IntN(3000)) * time.Millisecond
}

// diesAsAProcess is a curl that is killed when it holds.
func diesAsAProcess(w *inLine, ctx context.Context) {
	for ctx.Err() == nil {
		app := startApplication(w.t, "exec "+strings.Replace(curl(w.node(), linePath, w.pairs(10*time.Second)...), "-sN",
			"-sfN", 1))
		for f := range app.lines {
			if f.Event == "held" {
				w.token, w.told = f.Token, f.At
				w.work(ctx)
				w.hangsUp(ctx, func() { app.signal(syscall.SIGKILL) })
				return
			}
		}
		w.at++ // it has ended
		if gone(w.node().Get("/v1/leases/" + w.lease)) {
			return
		}
	}
}

// TestFiftyWaitersAreServedInOrderThroughLeaderChanges: those who wait in line at three sidecars
// are granted in the order in which they came, each as soon as the one before has let go, been
// killed or expired, and none who has left. An observer reads it from the events.
func TestFiftyWaitersAreServedInOrderThroughLeaderChanges(t *testing.T) {
	testenv.Require(t, "curl")
	t.Parallel()
	const waiters = 50
	g := chaos.StartLinked(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	observers := []*watcher{newWatcher(g, "an observer", 0, "prefix", "line"),
		newWatcher(g, "another", 1, "prefix", "line")}
	observers[0].stays, observers[1].stays = true, true
	watch, unwatch := context.WithCancel(t.Context())
	defer unwatch()
	watched := watchAll(watch, observers)
	chaos.Until(t, 10*time.Second, "the observers to be there", func() error {
		for _, o := range observers {
			if o.position() == "" {
				return fmt.Errorf("%s has seen nothing", o.name)
			}
		}
		return nil
	})

	first := g.Nodes[0].Post(linePath, "ttl", "1h", "owner", "first").Want(t, 201).Body
	seed := uint64(time.Now().UnixNano())
	var line []*inLine
	var all sync.WaitGroup
	for i := range waiters {
		w := &inLine{t: t, group: g, owner: fmt.Sprintf("w%02d", i), lease: ownLease(i), at: i, began: i,
			rng: mathrand.New(mathrand.NewPCG(seed, uint64(i)))}
		line = append(line, w)
		all.Go(func() { kinds[i%len(kinds)](w, ctx) })
	}
	chaos.Until(t, 20*time.Second, "all to stand in line", func() error {
		if a := g.Nodes[0].Get(linePath); len(a.Body.Queue) < waiters*8/10 { // some are impatient
			return fmt.Errorf("%d wait", len(a.Body.Queue))
		}
		return nil
	})
	term := groupTerm(g)
	g.Nodes[0].Delete(linePath, "lease", first.Lease).Want(t, 200)
	changeLeaders(ctx, g)
	all.Wait()
	if ctx.Err() != nil {
		t.Error("those in line were not served in time")
	}
	chaos.Until(t, 15*time.Second, "the last one to expire", func() error {
		if a := g.Nodes[0].Get(linePath); a.Body.State != "free" {
			return fmt.Errorf("%s", a)
		}
		return nil
	})
	finish(t, g, observers, "line-is-over")
	unwatch()
	watched()
	changes := groupTerm(g) - term

	c := compare(t, observers)
	l := readLine(t, slices.DeleteFunc(c.sorted, func(e chaos.Frame) bool { return e.Name != "line" }))
	l.want(line)
	t.Logf(
		"%d were granted, %d left; %d lost their place or their grant with a sidecar, %d let go in vain; %d leader changes; seed %d",
		len(l.granted), len(l.left), l.lost, l.overdue, changes, seed)
	if l.overdue > 3 { // that a sidecar died in the moment of a close is rare
		t.Errorf("%d let go, and yet their grants ended otherwise", l.overdue)
	}
	if changes < 2 || len(l.granted) < waiters*6/10 {
		t.Error("the test has seen too little")
	}
}

// changeLeaders takes the Raft leader away in three ways.
func changeLeaders(ctx context.Context, g *chaos.Group) {
	for _, fault := range []func(*chaos.Node){
		func(n *chaos.Node) {
			g.Links.Isolate(n.Name)
			pause(ctx, time.Second)
			g.Links.HealAll()
		},
		func(n *chaos.Node) {
			n.Kill()
			pause(ctx, 200*time.Millisecond)
			n.Start()
		},
		func(n *chaos.Node) {
			n.Pause()
			pause(ctx, 800*time.Millisecond)
			n.Resume()
		},
	} {
		pause(ctx, 300*time.Millisecond)
		fault(g.Leader())
		g.AwaitReady()
	}
}

// readLine is what the events of one lock tell.
type lineRead struct {
	t       *testing.T
	granted map[string]chaos.Frame // by owner
	left    map[string]chaos.Frame
	ended   map[string]chaos.Frame
	lost    int // grants or places, with a sidecar
	overdue int // grants that outlived their holder's letting go
}

// readLine follows the queue through the events, and checks that each grant was the next one's, in
// the entry that made it possible.
func readLine(t *testing.T, events []chaos.Frame) *lineRead {
	t.Helper()
	l := &lineRead{t: t, granted: map[string]chaos.Frame{}, left: map[string]chaos.Frame{},
		ended: map[string]chaos.Frame{}}
	var queue []string
	holder := ""
	for i, e := range events {
		switch e.Event {
		case "queued":
			queue = append(queue, e.Owner)
		case "left":
			at := slices.Index(queue, e.Owner)
			if at < 0 {
				t.Fatalf("left without standing in line: %s", e)
			}
			queue = slices.Delete(queue, at, at+1)
			l.left[e.Owner] = e
		case "granted":
			if holder != "" {
				t.Errorf("granted while %s held: %s", holder, e)
			}
			if len(queue) > 0 && queue[0] != e.Owner {
				t.Errorf("%s was first in line: %s", queue[0], e)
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
				t.Errorf("nobody was granted after %s, with %v in line", e, queue)
			}
		}
	}
	if holder != "" || len(queue) > 0 {
		t.Errorf("%q holds in the end, and %v wait", holder, queue)
	}
	return l
}

// want compares what those in line were told with what the events say.
func (l *lineRead) want(line []*inLine) {
	l.t.Helper()
	for _, w := range line {
		granted, was := l.granted[w.owner]
		_, left := l.left[w.owner]
		end := l.ended[w.owner]
		switch {
		case was == left:
			l.t.Errorf("%s was granted: %v, left: %v", w.owner, was, left)
		case w.token != 0 && w.token != granted.Token:
			l.t.Errorf("%s was told token %d: %s", w.owner, w.token, granted)
		case w.token != 0:
			if late := w.told.Sub(granted.At); late > lateBy {
				l.t.Errorf("%s heard of its grant %s later", w.owner, late)
			}
		case was && w.left && end.Event == "released":
			l.t.Errorf("%s hung up, and yet its grant ended as %s", w.owner, end)
		case was && !w.left && end.Event != "expired":
			l.t.Errorf("%s was never told of its grant, which ended as %s", w.owner, end)
		case !w.left:
			l.lost++
		}
		if w.token != 0 && w.gaveUp != "" && w.gaveUp != end.Event {
			l.overdue++
		}
	}
}
