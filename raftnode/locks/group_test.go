package locks

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// memoryGroup is a group whose only replica is a state in memory.
type memoryGroup struct {
	mu       sync.Mutex
	cluster  string
	state    *lease.State
	began    time.Time
	watchers *replica.Watchers
	watches  int // that have not been stopped
	replica  bool

	down      atomic.Bool            // no command reaches it
	before    func(c *lease.Command) // called before a command is applied; may be nil
	answering func(c *lease.Command) // called between applying a command and its answer; may be nil

	// applied is called when a command has been applied, with mu locked; may be nil.
	applied func(c *lease.Command, r *lease.Result, events []lease.Event)
}

var _ Group = (*memoryGroup)(nil)

func newMemoryGroup() *memoryGroup {
	g := &memoryGroup{began: time.Now(), watchers: replica.NewWatchers()}
	g.reset("first")
	return g
}

// reset makes another group stand in the place of this one.
func (g *memoryGroup) reset(cluster string) {
	g.cluster = cluster
	settings := lease.DefaultSettings()
	g.state = lease.New()
	g.apply(&lease.Command{Op: lease.OpConfigure, Settings: &settings, MinToken: 1})
}

func (g *memoryGroup) apply(c *lease.Command) lease.Result {
	g.mu.Lock()
	results, events := g.state.Apply(g.state.Index()+1, 1, lease.Entry{Term: 1, Now: lease.Time(time.Since(g.began)),
		Commands: []lease.Command{*c}})
	if g.applied != nil {
		g.applied(c, &results[0], events)
	}
	g.mu.Unlock()
	g.watchers.Notify(events)
	return results[0]
}

func (g *memoryGroup) Admit() error { return nil }

func (g *memoryGroup) Cluster() string { return g.cluster }

// Propose applies the command before it returns.
func (g *memoryGroup) Propose(cluster string, p *replica.Proposal, _ replica.Rank) error {
	var c lease.Command
	if err := lease.Decode(p.Command, &c); err != nil || g.down.Load() {
		return replica.ErrNotApplied
	}
	p.Claim()
	p.Done(g.propose(cluster, &c))
	return nil
}

func (g *memoryGroup) propose(cluster string, c *lease.Command) (lease.Result, error) {
	if g.down.Load() {
		return lease.Result{}, replica.ErrNotApplied
	}
	if cluster != g.cluster {
		return lease.Result{Code: lease.UnknownSession}, nil
	}
	if g.before != nil {
		g.before(c)
	}
	res := g.apply(c)
	if g.answering != nil {
		g.answering(c)
	}
	return res, nil
}

func (g *memoryGroup) Read(_ context.Context, q lease.Query) (lease.Answer, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Answer(q), nil
}

func (g *memoryGroup) ReadLocal(q lease.Query) (lease.Answer, ReadInfo, error) {
	a, err := g.Read(context.Background(), q)
	return a, ReadInfo{Index: a.Index}, err
}

func (g *memoryGroup) Watch(w replica.Watch, _ Consistency, notify func()) (stop func()) {
	one := g.watchers.Add(w, notify)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.watches++
	if w.Outdated(g.state) {
		notify()
	}
	return func() {
		g.watchers.Remove(one)
		g.mu.Lock()
		defer g.mu.Unlock()
		g.watches--
	}
}

func (g *memoryGroup) CountPlaces(context.Context) (int, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Answer(lease.Query{Kind: lease.QueryVia, Name: "sidecar"}).Places, true
}

func (g *memoryGroup) LeaderChanged() <-chan struct{} { return nil }

func (g *memoryGroup) HasReplica() bool { return g.replica }

// withService runs f with a service of a group in memory, in fake time.
func withService(t *testing.T, f func(t *testing.T, g *memoryGroup, s *Service)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		g := newMemoryGroup()
		f(t, g, startService(ctx, g, "sidecar", &running))
	})
}

// startService starts the service of a sidecar, which stops when ctx ends.
func startService(ctx context.Context, g Group, name string, running *sync.WaitGroup) *Service {
	began, log := time.Now(), slog.New(slog.DiscardHandler)
	boot := func() time.Duration { return time.Since(began) }
	return New(ctx, Config{Group: g, Leaderships: NewLeaderships(), NodeID: name, Name: name,
		Log: log, Boot: boot, Pauses: replica.NewPauses(boot, log),
		Go: func(f func()) bool {
			if ctx.Err() != nil {
				return false
			}
			running.Go(f)
			return true
		}})
}

// Acquire is AcquireUntil without another end of the wait.
func (s *Service) Acquire(ctx context.Context, c lease.Command, wait time.Duration) (Outcome, error) {
	return s.AcquireUntil(ctx, c, wait, nil)
}

func acquire(space lease.Space, name, who string) lease.Command {
	return lease.Command{Op: lease.OpAcquire, Space: space, Name: name, Lease: lease.ID(who + "-0123456789abcdefghijklmn"),
		Owner: who, TTL: 10 * time.Second,
		Limit: 1, Attempt: 1}
}

func release(c lease.Command) lease.Command {
	return lease.Command{Op: lease.OpRelease, Space: c.Space, Name: c.Name, Lease: c.Lease}
}
