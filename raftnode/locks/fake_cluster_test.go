package locks

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// fakeCluster implements ReplicatedState with a single in-memory state machine.
type fakeCluster struct {
	mu         sync.Mutex
	cluster    string
	state      *lease.State
	startedAt  time.Time
	watchers   *replica.Watchers
	watches    int // number of active watches
	hasReplica bool

	down           atomic.Bool            // if set, no command reaches the state machine
	beforeApply    func(c *lease.Command) // called before a command is applied; may be nil
	beforeResponse func(c *lease.Command) // called between applying a command and responding; may be nil

	// afterApply, if not nil, is called with mu held after a command has been applied.
	afterApply func(c *lease.Command, r *lease.Result, events []lease.Event)
}

var _ ReplicatedState = (*fakeCluster)(nil)

func newFakeCluster() *fakeCluster {
	g := &fakeCluster{startedAt: time.Now(), watchers: replica.NewWatchers()}
	g.reset("first")
	return g
}

// reset replaces the cluster with a new, empty one that has the given ID.
func (g *fakeCluster) reset(cluster string) {
	g.cluster = cluster
	settings := lease.DefaultSettings()
	g.state = lease.New()
	g.apply(&lease.Command{Op: lease.OpConfigure, Settings: &settings, MinToken: 1})
}

func (g *fakeCluster) apply(c *lease.Command) lease.Result {
	g.mu.Lock()
	results, events := g.state.Apply(g.state.Index()+1, 1, lease.Entry{Term: 1, Now: lease.ClusterTime(time.Since(g.startedAt)),
		Commands: []lease.Command{*c}})
	if g.afterApply != nil {
		g.afterApply(c, &results[0], events)
	}
	g.mu.Unlock()
	g.watchers.Notify(events)
	return results[0]
}

func (g *fakeCluster) RequireJoined() error { return nil }

func (g *fakeCluster) ClusterID() string { return g.cluster }

// Propose applies the command before it returns.
func (g *fakeCluster) Propose(cluster string, p *replica.Proposal, _ replica.QueueOptions) error {
	var c lease.Command
	if err := lease.DecodeMessage(p.Command, &c); err != nil || g.down.Load() {
		return replica.ErrNotApplied
	}
	p.TryTakeOwnership()
	p.OnResult(g.propose(cluster, &c))
	return nil
}

func (g *fakeCluster) propose(cluster string, c *lease.Command) (lease.Result, error) {
	if g.down.Load() {
		return lease.Result{}, replica.ErrNotApplied
	}
	if cluster != g.cluster {
		return lease.Result{Code: lease.UnknownSession}, nil
	}
	if g.beforeApply != nil {
		g.beforeApply(c)
	}
	res := g.apply(c)
	if g.beforeResponse != nil {
		g.beforeResponse(c)
	}
	return res, nil
}

func (g *fakeCluster) ReadLinearizable(_ context.Context, q lease.Query) (lease.QueryResult, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Query(q), nil
}

func (g *fakeCluster) ReadLocal(_ budget.Caller, q lease.Query) (lease.QueryResult, ReadInfo, error) {
	a, err := g.ReadLinearizable(context.Background(), q)
	return a, ReadInfo{Index: a.Index}, err
}

func (g *fakeCluster) Watch(w replica.Watch, _ Consistency, notify func(replica.Notification)) (stop func()) {
	watcher := g.watchers.Add(w, notify)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.watches++
	if w.IsOutdated(g.state) {
		notify(replica.Notification{})
	}
	return func() {
		g.watchers.Remove(watcher)
		g.mu.Lock()
		defer g.mu.Unlock()
		g.watches--
	}
}

func (g *fakeCluster) CountSidecarClaims(context.Context) (int, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Query(lease.Query{Type: lease.QueryClaimsViaNode, Name: "sidecar"}).ClaimCount, true
}

func (g *fakeCluster) LeaderChanged() <-chan struct{} { return nil }

func (g *fakeCluster) HasReplica() bool { return g.hasReplica }

// withService runs f in fake time with a Service backed by a fakeCluster.
func withService(t *testing.T, f func(t *testing.T, g *fakeCluster, s *Service)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		g := newFakeCluster()
		f(t, g, startService(ctx, g, "sidecar", &running))
	})
}

// startService starts a sidecar's Service, which runs until ctx is done.
func startService(ctx context.Context, g ReplicatedState, name string, running *sync.WaitGroup) *Service {
	began, log := time.Now(), slog.New(slog.DiscardHandler)
	boot := func() time.Duration { return time.Since(began) }
	return New(ctx, Config{State: g, ElectionCache: NewElectionCache(), NodeID: name, NodeName: name,
		Log: log, BootTime: boot, PauseDetector: replica.NewPauseDetector(boot, log),
		OnBudgetExceeded: func(_, _ string) {},
		StartGoroutine: func(f func()) bool {
			if ctx.Err() != nil {
				return false
			}
			running.Go(f)
			return true
		}})
}

// Acquire calls AcquireUntil without an abort channel.
func (s *Service) Acquire(ctx context.Context, c lease.Command, wait time.Duration) (TimedResult, error) {
	return s.AcquireUntil(ctx, c, wait, nil)
}

func acquireCmd(space lease.ResourceKind, name, owner string) lease.Command {
	return lease.Command{Op: lease.OpAcquire, Kind: space, Name: name, Lease: lease.ID(owner + "-0123456789abcdefghijklmn"),
		Owner: owner, TTL: 10 * time.Second,
		HolderLimit: 1, AcquireAttemptID: 1}
}

func releaseCmd(c lease.Command) lease.Command {
	return lease.Command{Op: lease.OpRelease, Kind: c.Kind, Name: c.Name, Lease: c.Lease}
}
