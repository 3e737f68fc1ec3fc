package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"
)

// Form runs the agreement until this node belongs to a group, and returns the group. If the node
// has joined before, Form returns its group at once.
//
// If a node without a promise finds exactly one formed group, Form returns it with Met set. The
// caller must then ask that group to take the node in, and call Adopted. If the group does not, the
// caller may call Form again.
//
// The error is that of the context or of the keeper, a *ConflictError, or a *ForgottenError.
func (f *Founder) Form(ctx context.Context) (Group, error) {
	if s := f.Status(); s.Phase == Joined {
		return Group{ClusterID: s.ClusterID, Members: s.Members}, nil
	}
	f.lookAgain()
	looking, stop := context.WithCancel(ctx)
	var lookups sync.WaitGroup
	lookups.Go(func() { f.lookUp(looking) })
	defer func() { stop(); lookups.Wait() }()
	changed, last := time.Now(), ""
	for {
		start := time.Now()
		seen := f.round(ctx)
		if err := ctx.Err(); err != nil {
			return Group{}, fmt.Errorf("forming a group: %w; until then: %s", context.Cause(ctx), f.Waiting())
		}
		if time.Since(start) > f.longestRound(len(seen)) {
			continue // the process was suspended, so the answers are too old
		}
		step, err := f.decide(seen)
		if err != nil {
			return Group{}, err
		}
		switch {
		case step.promise != nil:
			if err := f.promise(*step.promise); err != nil {
				return Group{}, err
			}
			changed = time.Now()
			continue // do not pause: others wait for this promise
		case step.unbind:
			f.cfg.Logger.Info("a node of the list has joined another group; dropping the promise to found one")
			if err := f.Unbind(); err != nil {
				return Group{}, err
			}
			continue
		case step.form:
			return f.join()
		case step.met != nil:
			return *step.met, nil
		}
		if step.waiting != last {
			last, changed = step.waiting, time.Now()
		}
		f.logWaiting(step.waiting)
		f.pause(ctx, time.Since(changed))
	}
}

// decide evaluates one round. It holds the same lock as Answer. So if Answer has told a node that
// this one is fresh, decide knows the candidates of that node.
func (f *Founder) decide(seen map[string]answer) (step, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	known := findings{self: f.snapshot(), seen: seen, labels: f.labels, lookup: f.known.lookup.begun,
		agreed: f.agreed, lasting: f.cfg.StableFor, now: time.Now()}
	s, err := known.decide()
	switch {
	case s.promise != nil:
		f.status.Phase = Writing
	case s.met != nil:
		f.cfg.Logger.Info("met a group; asking it to take this node in", "cluster_id", s.met.ClusterID, "address",
			s.met.Address)
		f.status.Phase, f.status.ClusterID = Joining, s.met.ClusterID // so that others do not count it as a founder
		f.known.setRoute(*s.met)
	}
	f.waiting, f.agreed = s.waiting, s.agreed
	return s, err
}

// lookAgain makes a node that has met a group fresh again, because that group may have lost its
// majority.
func (f *Founder) lookAgain() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.status.Phase == Joining {
		f.status.Phase, f.status.ClusterID = Fresh, ""
		f.known.dropRoute()
	}
}

// Unbind makes this node fresh again. Call it only if the group of this node, or the one that it has
// promised to found, cannot exist any more.
func (f *Founder) Unbind() error {
	if err := f.keeper.Unbind(); err != nil {
		return fmt.Errorf("leaving a group that is gone: %w", err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.status.Phase, f.status.Promise, f.status.ClusterID = Fresh, nil, ""
	f.known.dropRoute()
	return nil
}

// lookUp calls Config.Find at least once in each StableFor until ctx ends. It runs concurrently
// with the rounds, because a lookup that hangs would make their answers too old.
func (f *Founder) lookUp(ctx context.Context) {
	for ctx.Err() == nil {
		begun := time.Now()
		addrs, faults := f.cfg.Find(ctx)
		if ctx.Err() != nil {
			return
		}
		f.mu.Lock()
		f.known.addLookup(begun, addrs, faults)
		f.mu.Unlock()
		sleep(ctx, f.cfg.StableFor/2)
	}
}

// logWaiting logs a reason when it changes, at most every LogEvery. The text of a network error may
// change with every try.
func (f *Founder) logWaiting(why string) {
	if why == f.logged || time.Since(f.loggedAt) < LogEvery {
		return
	}
	f.logged, f.loggedAt = why, time.Now()
	f.cfg.Logger.Info("waiting to form a group", "reason", why)
}

// pause waits until the next round: for PollEvery, or longer if nothing has changed for a long time.
// A node that needs no others has a shorter StableFor, and must not lose time.
func (f *Founder) pause(ctx context.Context, unchanged time.Duration) {
	d := min(PollEvery, f.cfg.StableFor)
	if unchanged > PatientAfter {
		d = MaxPoll
	}
	sleep(ctx, d)
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// promise stores a promise and then publishes it.
func (f *Founder) promise(p Promise) error {
	f.cfg.Logger.Info("promising to found a group", "nodes", p.Nodes, "voters", p.Voters, "cluster_id", p.ClusterID())
	f.mu.Lock()
	members := p.labels(f.labels)
	f.mu.Unlock()
	if err := f.keeper.SavePromise(p, members); err != nil {
		return fmt.Errorf("writing the promise to found a group: %w", err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.setPromise(p)
	return nil
}

// join stores the membership and then publishes it.
func (f *Founder) join() (Group, error) {
	p := *f.Status().Promise
	cluster := p.ClusterID()
	if err := f.keeper.SaveJoined(p); err != nil {
		return Group{}, fmt.Errorf("writing membership of cluster %s: %w", cluster, err)
	}
	f.Adopted(cluster)
	f.cfg.Logger.Info("group formed", "cluster_id", cluster, "members", len(p.Nodes))
	return Group{ClusterID: cluster, Members: f.Status().Members}, nil
}

// round probes all addresses and records the answers.
func (f *Founder) round(ctx context.Context) map[string]answer {
	mine := f.Status()
	seen := f.probeAll(ctx, mine)
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, addr := range slices.Sorted(maps.Keys(seen)) {
		if seen[addr].err == nil {
			f.learn(seen[addr].status, false)
		} else if f.known.isOwn(addr) {
			seen[addr] = answer{status: mine}
		}
	}
	seen[mine.Address] = answer{status: mine}
	return seen
}

// answer is the answer of one address in one round.
type answer struct {
	status Status
	err    error
}

// probeAll probes each address of this node's union except its own. It returns the answers by
// address.
func (f *Founder) probeAll(ctx context.Context, mine Status) map[string]answer {
	addrs := slices.DeleteFunc(slices.Clone(mine.Union), func(a string) bool { return a == mine.Address })
	answers := make([]answer, len(addrs))
	slots := make(chan struct{}, probesAtOnce)
	var wg sync.WaitGroup
	for i, addr := range addrs {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			answers[i] = f.probe(ctx, addr, mine)
		})
	}
	wg.Wait()
	seen := make(map[string]answer, len(addrs))
	for i, addr := range addrs {
		seen[addr] = answers[i]
	}
	return seen
}

func (f *Founder) probe(ctx context.Context, addr string, mine Status) answer {
	ctx, cancel := context.WithTimeout(ctx, f.cfg.ProbeTimeout)
	defer cancel()
	mine.Asked = addr
	s, err := f.prober.Probe(ctx, addr, mine)
	if dial, ok := errors.AsType[*net.OpError](err); ok && dial.Op == "dial" {
		err = dial.Err // without the address, which the reason names already
	}
	if errors.Is(err, ErrOtherName) {
		return answer{err: err}
	}
	if err != nil {
		return answer{err: fmt.Errorf("cannot be reached (%w)", err)}
	}
	return answer{status: s, err: s.Check()}
}

// longestRound returns the maximum duration of a round of n probes. A longer round means that the
// process was suspended.
func (f *Founder) longestRound(n int) time.Duration {
	return 2 * f.cfg.ProbeTimeout * time.Duration(1+n/probesAtOnce)
}
