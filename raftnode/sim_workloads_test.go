package raftnode_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/test/support/history"
)

// programsPerPhase is the number of programs that run random workloads concurrently.
const programsPerPhase = 5

// runPrograms starts the programs for one phase of fault injection.
func runPrograms(s *raftnode.NemesisRun) (finish func()) {
	var all sync.WaitGroup
	recorder := &history.Recorder{}
	names := fmt.Sprint(time.Now().Unix())
	programs := make([]*simProgram, programsPerPhase)
	for i := range programs {
		p := newSimProgram(s, recorder, i, randomProgramConfig(s.Rand))
		programs[i] = p
		all.Go(func() { p.run(names) })
	}
	// Two pairs of programs have their connections closed all the time. Each pair competes for its own lock.
	for i, config := range []programConfig{
		{proxied: true, colocated: true}, {proxied: true},
		{colocated: true}, {colocated: true},
	} {
		p := newSimProgram(s, recorder, len(programs), config)
		programs = append(programs, p)
		all.Go(func() {
			for time.Now().Before(s.Until) {
				p.closedConnWorkload(fmt.Sprint(names, "-closed-", i/2))
			}
		})
	}
	for i := range 3 { // these compete with plain requests
		p := newSimProgram(s, recorder, len(programs), programConfig{colocated: i > 0})
		programs = append(programs, p)
		all.Go(func() {
			for time.Now().Before(s.Until) {
				p.plainWorkload(names + "-plain")
			}
		})
	}
	return func() {
		all.Wait()
		for _, p := range programs {
			p.http.CloseIdleConnections()
		}
		intervals := recorder.Intervals()
		for _, violation := range history.CheckExclusive(intervals) {
			s.Errorf("%v", violation)
		}
		s.Count("grants to programs", len(intervals))
	}
}

// run executes random workloads until fault injection stops. All programs compete for the same few resources.
func (p *simProgram) run(names string) {
	for i := 0; time.Now().Before(p.nemesis.Until); i++ {
		own := fmt.Sprintf("%s-%s-%d", names, p.name, i)
		if p.rng.IntN(8) == 0 { // strikes at any step of the workload, such as while a grant is in flight
			delay := time.Duration(p.rng.IntN([]int{10, 3000}[p.rng.IntN(2)])) * time.Millisecond
			fault := p.path.randomFault(p.rng)
			time.AfterFunc(delay, func() { p.path.inject(fault) })
		}
		switch p.rng.IntN(9) {
		case 0:
			p.cancelWorkload(own)
		case 1:
			p.reacquireWorkload(own)
		case 2:
			p.sessionWorkload(names+"-lock", names+"-hold")
		case 3:
			p.electionWorkload(names + "-election")
		case 4:
			p.failoverWorkload(names + "-hold")
		case 5:
			p.silentLeaderWorkload(names + "-election")
		default:
			p.lockWorkload(names + "-hold")
		}
		time.Sleep(time.Duration(p.rng.IntN(300)) * time.Millisecond)
	}
}

func (p *simProgram) randomTTL() time.Duration { return time.Duration(1+p.rng.IntN(5)) * time.Second }

// randomLockOptions returns options that may limit the client's silence and the hold time.
func (p *simProgram) randomLockOptions() client.LockOptions {
	o := client.LockOptions{TTL: p.randomTTL()}
	if p.rng.IntN(2) == 0 {
		o.MaxSilence = o.TTL
	}
	if p.rng.IntN(4) == 0 {
		o.MaxHold = p.randomTTL()
	}
	return o
}

// requestContext returns a context for one request, with timeout d.
func requestContext(d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), d)
}

// lockWorkload works under a lock and then releases it.
func (p *simProgram) lockWorkload(name string) {
	ctx, cancel := requestContext(time.Duration(1+p.rng.IntN(6)) * time.Second)
	defer cancel()
	l, err := p.c.Lock(ctx, name, p.randomLockOptions())
	if err != nil {
		return
	}
	defer p.release(l.Release)
	p.work(name, l)
}

// electionWorkload works as the leader of an election and then resigns.
func (p *simProgram) electionWorkload(name string) {
	ctx, cancel := requestContext(time.Duration(2+p.rng.IntN(20)) * time.Second)
	defer cancel()
	l, err := p.c.Campaign(ctx, name, p.name, client.LeaseOptions{TTL: p.randomTTL()})
	if err != nil {
		return
	}
	defer p.release(l.Release)
	p.work(name, l)
}

// silentLeaderWorkload pauses a leader for about its TTL, so that it may wake up just before or after the sidecar gives
// its leadership to another program. It keeps working if it still believes that it leads.
func (p *simProgram) silentLeaderWorkload(name string) {
	ctx, cancel := requestContext(5 * time.Second)
	defer cancel()
	ttl := time.Duration(1+p.rng.IntN(2)) * time.Second
	l, err := p.c.Campaign(ctx, name, p.name, client.LeaseOptions{TTL: ttl})
	if err != nil {
		return
	}
	defer p.release(l.Release)
	if p.rng.IntN(3) == 0 {
		_ = l.SetValue(ctx, "changed") // renews the lease outside the hold
	}
	p.work(name, l)
	p.pause(ttl + time.Duration(p.rng.IntN(1200)-400)*time.Millisecond)
	p.work(name, l)
}

// sessionWorkload works under two locks of one session. It releases some of them individually.
func (p *simProgram) sessionWorkload(name, other string) {
	ctx, cancel := requestContext(time.Duration(1+p.rng.IntN(6)) * time.Second)
	defer cancel()
	session := p.c.NewLockGroup(context.Background())
	defer p.release(session.Release)
	for _, name := range []string{name, other} {
		l, err := session.Lock(ctx, name, client.LockOptions{TTL: p.randomTTL()})
		if err != nil {
			continue
		}
		p.work(name, l)
		if p.rng.IntN(2) == 0 {
			p.release(l.Release)
		}
	}
}

// failoverWorkload holds a lock through one sidecar and then through another, as a program does when its sidecar has
// died.
func (p *simProgram) failoverWorkload(name string) {
	ctx, cancel := requestContext(3 * time.Second)
	defer cancel()
	var now atomic.Value
	now.Store(p.sidecar.Name)
	c, transport := p.newClient(func() string { return now.Load().(string) }, false, p.address)
	defer transport.CloseIdleConnections()
	l, err := c.Lock(ctx, name, p.randomLockOptions())
	if err != nil {
		return
	}
	defer p.release(l.Release)
	p.work(name, l)
	now.Store(p.nemesis.Sidecars[p.rng.IntN(len(p.nemesis.Sidecars))].Name)
	// The partition makes the client consider its stream broken and open another.
	p.partition(time.Duration(p.rng.IntN(9000)) * time.Millisecond)
	p.work(name, l)
}

// closedConnWorkload has the intermediary close the connection of a holder. The program keeps working for as long as it
// believes that it holds the lock, sometimes past the deadline that it had then.
func (p *simProgram) closedConnWorkload(name string) {
	const step = 10 * time.Millisecond
	defer time.Sleep(step)
	ctx, cancel := requestContext(6 * time.Second)
	defer cancel()
	options := p.randomLockOptions()
	l, err := p.c.Lock(ctx, name, options)
	if err != nil {
		return
	}
	defer p.release(l.Release)
	time.Sleep(time.Duration(p.rng.IntN(100)) * time.Millisecond)
	if l.Context().Err() != nil {
		return
	}
	extend := p.recorder.StartInterval(name, p.name, l.Token())
	fault := p.path.randomFault(p.rng)
	p.path.inject(fault)
	if fault.reset {
		p.nemesis.Count(raftnode.StatHolderReset, 1)
	} else {
		p.nemesis.Count(raftnode.StatHolderClosed, 1)
	}
	length := 300 * time.Millisecond
	if fault.outage > options.TTL/2 {
		length = options.TTL + time.Second
	}
	for range length / step {
		time.Sleep(step)
		if l.Context().Err() != nil {
			p.nemesis.Count("losses after a closed connection", 1)
			return
		}
		extend()
	}
}

// ownership is a held lock or leadership.
type ownership interface {
	Context() context.Context
	Token() uint64
}

// work processes work items for as long as the program believes that it holds the resource. Some programs stop
// immediately.
func (p *simProgram) work(name string, held ownership) {
	if held.Context().Err() != nil {
		return
	}
	extend := p.recorder.StartInterval(name, p.name, held.Token())
	for range p.rng.IntN(6) {
		if !p.colocated && p.rng.IntN(3) == 0 {
			p.partition(time.Duration(p.rng.IntN(9000)) * time.Millisecond)
		}
		if p.rng.IntN(6) == 0 {
			p.path.inject(p.path.randomFault(p.rng))
		}
		switch {
		case p.mode == modePaused && p.rng.IntN(3) == 0:
			p.pause(time.Duration(p.rng.IntN(9000)) * time.Millisecond)
		case p.mode == modeBusy:
			time.Sleep(time.Duration(p.rng.IntN(3000)) * time.Millisecond)
		default:
			time.Sleep(time.Duration(p.rng.IntN(800)) * time.Millisecond)
		}
		if held.Context().Err() != nil {
			p.nemesis.Count("losses of programs", 1)
			return
		}
		extend()
	}
}

func (p *simProgram) release(how func(context.Context) error) {
	ctx, cancel := requestContext(10 * time.Second)
	defer cancel()
	_ = how(ctx)
}

// cancelWorkload cancels a request at about the time that the lock is granted. Once the client's cleanup has received
// a response, nothing may remain of a grant that the program never saw.
func (p *simProgram) cancelWorkload(name string) {
	ctx, cancel := requestContext(time.Duration(p.rng.IntN(8)) * time.Millisecond)
	defer cancel()
	if l, err := p.c.Lock(ctx, name, client.LockOptions{TTL: p.randomTTL()}); err == nil {
		p.release(l.Release)
		return
	}
	time.Sleep(time.Second)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.released["/v1/locks/"+name] {
		p.nemesis.Count("given up", 1)
		p.nemesis.MustBeFree(name)
	}
}

// reacquireWorkload checks that a lock is free as soon as its release is acknowledged. A TryLock that gets no
// response within its TTL retries with another lease and can then be blocked by its own first grant, so that case is
// exempt.
func (p *simProgram) reacquireWorkload(name string) {
	ctx, cancel := requestContext(20 * time.Second)
	defer cancel()
	h, err := p.c.Lock(ctx, name, client.LockOptions{TTL: p.randomTTL()})
	if err != nil || h.Release(ctx) != nil {
		return
	}
	const ttl = time.Second
	start := time.Now()
	l, err := p.c.TryLock(ctx, name, client.LockOptions{TTL: ttl})
	if errors.Is(err, client.ErrHeld) && time.Since(start) < ttl {
		p.nemesis.Errorf("NOT FREE: %s released %s, and right after it is held: %v", p.name, name, err)
	}
	if err == nil {
		p.nemesis.Count("taken after a release", 1)
		p.release(l.Release)
	}
}
