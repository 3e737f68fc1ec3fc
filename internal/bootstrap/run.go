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

// Run runs the bootstrap protocol until this node has a cluster, and returns that cluster. It returns immediately if
// the node has already joined one.
//
// If the node has not promised and finds exactly one existing cluster, Run returns it with MustJoin set. The caller
// must then request admission and call MarkJoined. If the node is not admitted, the caller may call Run again.
//
// Run fails with an error from the context or the store, a *ConflictError, or a *LostPromiseError.
func (b *Bootstrapper) Run(ctx context.Context) (Result, error) {
	if s := b.Status(); s.Phase == Joined {
		return Result{ClusterID: s.ClusterID, Members: s.Members}, nil
	}
	b.resetJoining()
	discoveryCtx, stop := context.WithCancel(ctx)
	var lookups sync.WaitGroup
	lookups.Go(func() { b.runDiscovery(discoveryCtx) })
	defer func() { stop(); lookups.Wait() }()
	changed, last := time.Now(), ""
	for {
		start := time.Now()
		probes := b.probeRound(ctx)
		if err := ctx.Err(); err != nil {
			return Result{}, fmt.Errorf("bootstrap cluster: %w; last status: %s", context.Cause(ctx), b.WaitReason())
		}
		if time.Since(start) > b.maxRoundDuration(len(probes)) {
			continue // the process was suspended, so the results are stale
		}
		next, err := b.decide(probes)
		if err != nil {
			return Result{}, err
		}
		switch {
		case next.promise != nil:
			if err := b.makePromise(*next.promise); err != nil {
				return Result{}, err
			}
			changed = time.Now()
			continue // no delay: other nodes are waiting for this promise
		case next.retract:
			b.cfg.Logger.Info("listed node joined another cluster; retracting bootstrap promise")
			if err := b.Retract(); err != nil {
				return Result{}, err
			}
			continue
		case next.bootstrap:
			return b.completeBootstrap()
		case next.join != nil:
			return *next.join, nil
		}
		if next.waitReason != last {
			last, changed = next.waitReason, time.Now()
		}
		b.logWaitReason(next.waitReason)
		b.waitForNextRound(ctx, time.Since(changed))
	}
}

// decide evaluates one round of probes. It holds the same mutex as HandleProbe, so it sees the candidates of every
// node to which this node has reported itself fresh.
func (b *Bootstrapper) decide(probes map[string]probeResult) (action, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	obs := observations{self: b.snapshot(), probes: probes, labels: b.labels, lookupStarted: b.addrs.lastLookup.started,
		agreed: b.agreed, stabilityWindow: b.cfg.StabilityWindow, now: time.Now()}
	s, err := obs.decide()
	switch {
	case s.promise != nil:
		b.status.Phase = Writing
	case s.join != nil:
		b.cfg.Logger.Info("discovered existing cluster; requesting to join", "cluster_id", s.join.ClusterID, "address",
			s.join.Address)
		b.status.Phase, b.status.ClusterID = Joining, s.join.ClusterID // so that others do not list this node
		b.addrs.pinCluster(*s.join)
	}
	b.waitReason, b.agreed = s.waitReason, s.agreed
	return s, err
}

// resetJoining returns a node from the Joining phase to Fresh, because the cluster that it discovered may have lost
// its quorum.
func (b *Bootstrapper) resetJoining() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.status.Phase == Joining {
		b.status.Phase, b.status.ClusterID = Fresh, ""
		b.addrs.unpinCluster()
	}
}

// Retract discards this node's promise and cluster and makes it fresh again. Call it only if the cluster that the
// node has joined or promised can no longer exist.
func (b *Bootstrapper) Retract() error {
	if err := b.store.Unbind(); err != nil {
		return fmt.Errorf("leave defunct cluster: %w", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.status.Phase, b.status.Promise, b.status.ClusterID = Fresh, nil, ""
	b.addrs.unpinCluster()
	return nil
}

// runDiscovery calls Config.Find at least once per StabilityWindow until ctx is done. It runs concurrently with the
// probe rounds, because a hanging lookup would otherwise make their results stale.
func (b *Bootstrapper) runDiscovery(ctx context.Context) {
	for ctx.Err() == nil {
		started := time.Now()
		addrs, errs := b.cfg.Find(ctx)
		if ctx.Err() != nil {
			return
		}
		b.mu.Lock()
		b.addrs.addLookup(started, addrs, errs)
		b.mu.Unlock()
		sleep(ctx, b.cfg.StabilityWindow/2)
	}
}

// logWaitReason logs the reason when it changes, but at most once per LogInterval, because the text of a network
// error may differ on every attempt.
func (b *Bootstrapper) logWaitReason(reason string) {
	if reason == b.logged || time.Since(b.loggedAt) < LogInterval {
		return
	}
	b.logged, b.loggedAt = reason, time.Now()
	b.cfg.Logger.Info("waiting to bootstrap or join a cluster", "reason", reason)
}

// waitForNextRound sleeps for PollInterval, or longer if nothing has changed for a while. The delay is capped at the
// stability window, which is shorter for a node that needs no peers, so that such a node starts quickly.
func (b *Bootstrapper) waitForNextRound(ctx context.Context, unchanged time.Duration) {
	d := min(PollInterval, b.cfg.StabilityWindow)
	if unchanged > PollBackoffThreshold {
		d = MaxPollInterval
	}
	sleep(ctx, d)
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// makePromise persists a promise and then publishes it.
func (b *Bootstrapper) makePromise(p Promise) error {
	b.cfg.Logger.Info("promising to bootstrap cluster", "nodes", p.Nodes, "voters", p.Voters, "cluster_id", p.ClusterID())
	b.mu.Lock()
	members := p.labels(b.labels)
	b.mu.Unlock()
	if err := b.store.SavePromise(p, members); err != nil {
		return fmt.Errorf("save bootstrap promise: %w", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.setPromise(p)
	return nil
}

// completeBootstrap persists this node's membership and then publishes it.
func (b *Bootstrapper) completeBootstrap() (Result, error) {
	p := *b.Status().Promise
	cluster := p.ClusterID()
	if err := b.store.SaveJoined(p); err != nil {
		return Result{}, fmt.Errorf("save membership of cluster %s: %w", cluster, err)
	}
	b.MarkJoined(cluster)
	b.cfg.Logger.Info("bootstrapped cluster", "cluster_id", cluster, "members", len(p.Nodes))
	return Result{ClusterID: cluster, Members: b.Status().Members}, nil
}

// probeRound probes all addresses and records the responses.
func (b *Bootstrapper) probeRound(ctx context.Context) map[string]probeResult {
	self := b.Status()
	probes := b.probeAll(ctx, self)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, addr := range slices.Sorted(maps.Keys(probes)) {
		if probes[addr].err == nil {
			b.recordStatus(probes[addr].status, false)
		} else if b.addrs.isOwn(addr) {
			probes[addr] = probeResult{status: self}
		}
	}
	probes[self.Address] = probeResult{status: self}
	return probes
}

// probeResult is the result of probing one address.
type probeResult struct {
	status Status
	err    error
}

// probeAll probes every address in this node's union except its own, and returns the results by address.
func (b *Bootstrapper) probeAll(ctx context.Context, self Status) map[string]probeResult {
	addrs := slices.DeleteFunc(slices.Clone(self.Union), func(a string) bool { return a == self.Address })
	results := make([]probeResult, len(addrs))
	slots := make(chan struct{}, maxConcurrentProbes)
	var wg sync.WaitGroup
	for i, addr := range addrs {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			results[i] = b.probe(ctx, addr, self)
		})
	}
	wg.Wait()
	probes := make(map[string]probeResult, len(addrs))
	for i, addr := range addrs {
		probes[addr] = results[i]
	}
	return probes
}

func (b *Bootstrapper) probe(ctx context.Context, addr string, self Status) probeResult {
	ctx, cancel := context.WithTimeout(ctx, b.cfg.ProbeTimeout)
	defer cancel()
	self.DialedAddr = addr
	s, err := b.prober.Probe(ctx, addr, self)
	if dial, ok := errors.AsType[*net.OpError](err); ok && dial.Op == "dial" {
		err = dial.Err // the wait reason already includes the address
	}
	if errors.Is(err, ErrClusterNameMismatch) {
		return probeResult{err: err}
	}
	if err != nil {
		return probeResult{err: fmt.Errorf("unreachable (%w)", err)}
	}
	return probeResult{status: s, err: s.Validate()}
}

// maxRoundDuration returns the longest time that a round of n probes can take. A longer round means that the process
// was suspended.
func (b *Bootstrapper) maxRoundDuration(n int) time.Duration {
	return 2 * b.cfg.ProbeTimeout * time.Duration(1+n/maxConcurrentProbes)
}
