package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/lease"
)

// Config configures a replica. All fields except Tune and Spy are required.
type Config struct {
	ID       raft.ServerID
	Dir      *store.Dir
	Timing   Timing
	Settings lease.Settings // of a new group
	Clock    Clock
	Recorder Recorder
	Log      *slog.Logger
	Fatal    func(error) // the process must end
	Observer Observer
	Feed     Feed
	Seen     func(id string, at time.Time) // a peer was alive at a time

	Tune func(*raft.Config) // tests: smaller snapshots; may be nil
	Spy  Spy                // tests
}

// Group connects a replica with the rest of its node. All methods are called concurrently. They
// must not block, except Lead.
type Group interface {
	// Leader returns the ID of the Raft leader, by this node's raft or by what others say; empty if
	// none is known.
	Leader() string
	// LeaderChanged is called after each change of the Raft leader, or of its readiness.
	LeaderChanged()
	// NameOf returns the name of a node, for logs.
	NameOf(id string) string
	// Successor returns the voter to which this Raft leader hands over; empty if there is none.
	Successor(c raft.Configuration) raft.ServerID
	// Lead does the work of a Raft leader for the group's members until ctx ends.
	Lead(ctx context.Context, l *Leadership)
	// Restart asks for a call of Stop and Start, because raft cannot recover otherwise. It must not
	// wait for them.
	Restart(reason string)
}

// Replica is this node's copy of the replicated state, and its part in Raft. An agent has no part
// in Raft: raft is started and stopped with the node's role. Start and Stop must not run
// concurrently; all other methods may.
type Replica struct {
	*machine
	cfg     Config
	raftLog hclog.Logger
	port    *peer.Port // see Connect
	group   Group

	member     atomic.Pointer[Member]     // nil while this node is an agent
	leadership atomic.Pointer[Leadership] // while this node is Raft leader and ready
	unfit      atomic.Pointer[unfit]      // nil if this node could serve in each of its terms
	answered   sync.Map                   // by peer ID: when it last answered an AppendEntries, by the boot clock
	observed   Notifier                   // has a value when raft has changed its state or its leader, or the leader is gone
}

// New returns a replica without a part in Raft.
func New(cfg Config) *Replica {
	r := &Replica{cfg: cfg, observed: NewNotifier(), raftLog: newRaftLogger(cfg.Log)}
	r.machine = newMachine(&cfg)
	r.machine.trim = r.trim
	return r
}

// Connect sets the peer port of this node, and its group. Call it once, before Start.
func (r *Replica) Connect(port *peer.Port, g Group) { r.port, r.group = port, g }

// Member returns this node's part in Raft; nil while it is an agent or has not joined.
func (r *Replica) Member() *Member { return r.member.Load() }

// Leading returns this node's leadership if it is the Raft leader and ready to serve.
func (r *Replica) Leading() *Leadership { return r.leadership.Load() }

// IsRaftLeader reports whether this node is the Raft leader, even if it is not yet ready to serve.
func (r *Replica) IsRaftLeader() bool {
	m := r.Member()
	return m != nil && m.IsRaftLeader()
}

// Start starts raft on the data directory. Until then the peer port refuses vote requests (guard
// 4). When ctx ends, the node stops leading. The caller must still call Stop.
func (r *Replica) Start(ctx context.Context) error {
	logs, stable, log := r.cfg.Dir.RaftStores()
	snapshots, err := r.cfg.Dir.Snapshots()
	if err != nil {
		return err
	}
	m := &Member{id: r.cfg.ID, config: r.raftConfig(), log: log, machine: r.machine,
		down: make(chan struct{}), transfer: make(chan struct{}, 1)}
	m.heard.term, m.startIndex = r.cfg.Dir.Reach()
	m.Transport, err = peer.NewTransport(peer.TransportConfig{Port: r.port, ID: r.cfg.ID, Store: log, Log: r.raftLog,
		ConnectTimeout: r.cfg.Timing.Election / 2, OnStaleRaft: r.group.Restart, OnLeaderGone: r.observed.Notify,
		Boot: r.cfg.Clock.Boot, BeforeSend: r.cfg.Dir.SaveTerm, Replaying: r.Replaying,
		ClusterTime: func(term uint64) int64 {
			now, _ := m.heard.lead(term)
			return int64(now)
		},
		OnClusterTime: func(term uint64, now int64) { m.heard.note(term, lease.Time(now)) }})
	if err != nil {
		return err
	}
	known := noting{snapshots, &m.configured, &m.gaps}
	if err := errors.Join(checkReadable(logs, snapshots, &m.gaps), known.learn()); err != nil {
		return errors.Join(err, m.Transport.Close())
	}
	r.machine.configured, r.machine.awaitDurable = m.configured.note, log.AwaitDurable
	log.Hold(m.Transport.Lacking)
	var started atomic.Pointer[raft.Raft]
	log.SyncLater(func(entries []*raft.Log) bool { return syncsLater(started.Load(), entries) })
	m.Raft, err = raft.NewRaft(m.config, r.machine, gapLog{logs, &m.gaps}, stable, known, m.Transport)
	if err != nil {
		return errors.Join(fmt.Errorf("start raft: %w", err), m.Transport.Close())
	}
	started.Store(m.Raft)
	m.Transport.Bind(peer.MemberView{Raft: m.Raft})
	m.Transport.Observe(r.observe)
	m.Raft.RegisterObserver(raft.NewObserver(nil, false, r.wakeMonitor))
	ctx, cancel := context.WithCancel(ctx)
	m.cancel = cancel
	r.member.Store(m)
	m.work.Go(func() { r.monitor(ctx, m) })
	if c, _ := m.Configuration(); len(c.Servers) == 1 && c.Servers[0].ID == r.cfg.ID && r.cfg.Dir.Boot() == 1 {
		m.work.Go(m.Transport.Campaign) // no other node can lead, so do not wait for the heartbeat timeout
	}
	r.cfg.Log.Info("this node is a member", "id", r.cfg.ID, "last_index", m.Raft.LastIndex())
	return nil
}

// Stop ends this node's part in Raft. Unless keepState is set, the state is emptied: a later Start
// applies the log again.
func (r *Replica) Stop(keepState bool) error {
	m := r.member.Swap(nil)
	if m == nil {
		return nil
	}
	m.cancel()
	m.endTransfer()
	err := errors.Join(m.Raft.Shutdown().Error(), m.Transport.Close())
	close(m.down)
	m.work.Wait()
	if !keepState {
		r.machine.reset()
		r.group.LeaderChanged()
	}
	return err
}

// observe is called for each AppendEntries that a peer answered with success. The peer counts as
// alive when the request was sent, because the answer may have been delayed.
func (r *Replica) observe(peer raft.ServerID, term, number uint64, sent time.Duration) {
	r.cfg.Seen(string(peer), r.since(sent))
	r.answered.Store(peer, sent)
	if l := r.leadership.Load(); l != nil {
		l.confirms.observe(peer, term, number)
	}
}

// wakeMonitor is called by raft for each observation, and must not block. It returns false, so that
// raft sends nothing to the observer's channel.
func (r *Replica) wakeMonitor(o *raft.Observation) bool {
	switch o.Data.(type) {
	case raft.LeaderObservation, raft.RaftState:
		r.observed.Notify()
	}
	return false
}

// Life returns the progress of this node's data directory, which peers remember (guard 15).
func (r *Replica) Life() peer.Life {
	l := peer.Life{Boot: r.cfg.Dir.Boot()}
	if m := r.Member(); m != nil {
		l.Term, l.Committed = r.cfg.Dir.StoredTerm(), m.Committed() // a crash undoes neither
		l.LastIndex = max(m.Raft.LastIndex(), l.Committed)
		return l
	}
	// Without raft, read the progress from the disk. Peers refuse a node that reports less than
	// before.
	l.Term, l.LastIndex = r.cfg.Dir.Reach()
	return l
}

// startLeadership runs a leadership in the background. The returned function ends it and waits.
func (r *Replica) startLeadership(ctx context.Context, l *Leadership) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		level := lease.Level(1)
		if founded := r.cfg.Dir.Membership().Promise; founded != nil {
			level = min(lease.Level(founded.Level), lease.NewestLevel()) // this sidecar may have gone back
		}
		stopYielding := r.yieldWhileReplaying(ctx, l.Member)
		err := l.prepare(ctx, r.cfg.Settings, level)
		if stopYielding(); err != nil {
			r.cannotServe(ctx, l, err)
			return
		}
		r.leadership.Store(l)
		r.machine.leading.Store(l.Term)
		r.group.LeaderChanged()
		var kept sync.WaitGroup
		kept.Go(func() { r.group.Lead(ctx, l) })
		defer kept.Wait()
		l.run(ctx)
		cancel()
	}()
	return func() {
		retire := func() {
			if r.leadership.CompareAndSwap(l, nil) {
				if at, known := r.majorityContact(); known {
					l.Member.fresh.led(at)
				}
			}
			r.machine.leading.Store(0)
		}
		retire()
		cancel()
		<-done
		retire()                       // it may have begun to serve just now
		r.machine.Watchers.NotifyAll() // watchers must ask the next Raft leader
		r.group.LeaderChanged()
	}
}

// cannotServe ends a leadership that could not begin, and hands over to another voter.
func (r *Replica) cannotServe(ctx context.Context, l *Leadership, err error) {
	defer l.setOver()
	if ctx.Err() != nil || !l.Current() || errors.Is(err, ErrNotApplied) {
		return
	}
	l.failed.Store(true)
	if errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		r.countRefusal(l)
		return
	}
	r.unfit.Store(&unfit{l, err.Error()})
	r.cfg.Log.Error("cannot serve as Raft leader", "term", l.Term, "err", err)
	r.HandOver(ctx)
}

// countRefusal restarts raft if it goes on refusing entries because it hands leadership over. A
// transfer ends within about an election timeout, unless the replication to the chosen follower
// hangs: then raft waits forever, still leads, and refuses every entry (guard 7, hashicorp/raft
// #696).
func (r *Replica) countRefusal(l *Leadership) {
	s := &l.Member.refusals
	if s.term != l.Term {
		s.term, s.times = l.Term, 0
	}
	if s.times++; s.times > transferTries {
		r.group.Restart("it has refused every entry since it tried to hand leadership over")
	}
}

// unfit is a term in which this node was elected Raft leader and could not serve.
type unfit struct {
	leadership *Leadership
	reason     string
}

// Unfit returns why this node, though elected Raft leader, cannot serve; empty if it can, or is not
// the leader.
func (r *Replica) Unfit() string {
	u := r.unfit.Load()
	if u == nil || r.Leading() != nil || !u.leadership.Current() {
		return ""
	}
	return u.reason
}
