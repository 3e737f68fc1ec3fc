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

// programsPerStorm is how many programs run at a time.
const programsPerStorm = 5

// runPrograms starts the programs of a storm.
func runPrograms(s *raftnode.Storm) (finish func()) {
	var all sync.WaitGroup
	recorder := &history.Recorder{}
	names := fmt.Sprint(time.Now().Unix())
	programs := make([]*program, programsPerStorm)
	for i := range programs {
		p := newProgram(s, recorder, i)
		programs[i] = p
		all.Go(func() { p.live(names) })
	}
	return func() {
		all.Wait()
		for _, p := range programs {
			p.http.CloseIdleConnections()
		}
		intervals := recorder.Intervals()
		for _, violation := range history.CheckExclusive(intervals) {
			s.Fail("%v", violation)
		}
		s.Count("grants to programs", len(intervals))
	}
}

// live is what a program does until the storm ends. All programs compete for the same few names.
func (p *program) live(names string) {
	for i := 0; time.Now().Before(p.storm.Until); i++ {
		own := fmt.Sprintf("%s-%s-%d", names, p.name, i)
		switch p.rng.IntN(8) {
		case 0:
			p.giveUp(own)
		case 1:
			p.releaseAndTake(own)
		case 2:
			p.share(names+"-lock", names+"-hold")
		case 3:
			p.lead(names + "-election")
		case 4:
			p.move(names + "-hold")
		default:
			p.hold(names + "-hold")
		}
		time.Sleep(time.Duration(p.rng.IntN(300)) * time.Millisecond)
	}
}

func (p *program) ttl() time.Duration { return time.Duration(1+p.rng.IntN(5)) * time.Second }

// patience returns a context for a call of the program.
func patience(d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), d)
}

// hold works under a lock, and releases it.
func (p *program) hold(name string) {
	ctx, cancel := patience(time.Duration(1+p.rng.IntN(6)) * time.Second)
	defer cancel()
	l, err := p.c.Lock(ctx, name, client.LockOptions{TTL: p.ttl()})
	if err != nil {
		return
	}
	defer p.release(l.Release)
	p.work(name, l)
}

// lead works as the leader of an election, and resigns.
func (p *program) lead(name string) {
	ctx, cancel := patience(time.Duration(2+p.rng.IntN(20)) * time.Second)
	defer cancel()
	l, err := p.c.Campaign(ctx, name, p.name, client.HoldOptions{TTL: p.ttl()})
	if err != nil {
		return
	}
	defer p.release(l.Release)
	p.work(name, l)
}

// share works under two locks of one session. It releases the first one by itself.
func (p *program) share(name, other string) {
	ctx, cancel := patience(time.Duration(1+p.rng.IntN(6)) * time.Second)
	defer cancel()
	session := p.c.NewSession(context.Background())
	defer p.release(session.Release)
	for _, name := range []string{name, other} {
		l, err := session.Lock(ctx, name, client.LockOptions{TTL: p.ttl()})
		if err != nil {
			continue
		}
		p.work(name, l)
		if p.rng.IntN(2) == 0 {
			p.release(l.Release)
		}
	}
}

// move holds a lock through one sidecar and then through another one, as a program does whose
// sidecar has died.
func (p *program) move(name string) {
	ctx, cancel := patience(3 * time.Second)
	defer cancel()
	var now atomic.Value
	now.Store(p.sidecar.Name)
	c, transport := p.client(func() string { return now.Load().(string) }, false, p.address)
	defer transport.CloseIdleConnections()
	l, err := c.Lock(ctx, name, client.LockOptions{TTL: p.ttl()})
	if err != nil {
		return
	}
	defer p.release(l.Release)
	p.work(name, l)
	now.Store(p.storm.Sidecars[p.rng.IntN(len(p.storm.Sidecars))].Name)
	// the client takes its stream for broken, and opens another
	p.cutOff(time.Duration(p.rng.IntN(9000)) * time.Millisecond)
	p.work(name, l)
}

// tenure is a lock or a leadership that is held.
type tenure interface {
	Context() context.Context
	Token() uint64
}

// work does items of work for as long as the program believes that it holds the name. Some programs
// stop at once.
func (p *program) work(name string, held tenure) {
	if held.Context().Err() != nil {
		return
	}
	extend := p.recorder.Begin(name, p.name, held.Token())
	for range p.rng.IntN(6) {
		if !p.near && p.rng.IntN(3) == 0 {
			p.cutOff(time.Duration(p.rng.IntN(9000)) * time.Millisecond)
		}
		switch {
		case p.manner == paused && p.rng.IntN(3) == 0:
			p.pause(time.Duration(p.rng.IntN(9000)) * time.Millisecond)
		case p.manner == busy:
			time.Sleep(time.Duration(p.rng.IntN(3000)) * time.Millisecond)
		default:
			time.Sleep(time.Duration(p.rng.IntN(800)) * time.Millisecond)
		}
		if held.Context().Err() != nil {
			p.storm.Count("losses of programs", 1)
			return
		}
		extend()
	}
}

func (p *program) release(how func(context.Context) error) {
	ctx, cancel := patience(10 * time.Second)
	defer cancel()
	_ = how(ctx)
}

// giveUp ends a call about when the lock is granted. Nothing may be left of a grant that the
// program was not told of, once the client's clean-up has had an answer.
func (p *program) giveUp(name string) {
	ctx, cancel := patience(time.Duration(p.rng.IntN(8)) * time.Millisecond)
	defer cancel()
	if l, err := p.c.Lock(ctx, name, client.LockOptions{TTL: p.ttl()}); err == nil {
		p.release(l.Release)
		return
	}
	time.Sleep(time.Second)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.returned["/v1/locks/"+name] {
		p.storm.Count("given up", 1)
		p.storm.MustBeFree(name)
	}
}

// releaseAndTake demands that a lock is free as soon as its release has been answered. A TryLock that
// gets no answer within its TTL tries again with another lease. Then its own first grant can refuse it.
func (p *program) releaseAndTake(name string) {
	ctx, cancel := patience(20 * time.Second)
	defer cancel()
	h, err := p.c.Lock(ctx, name, client.LockOptions{TTL: p.ttl()})
	if err != nil || h.Release(ctx) != nil {
		return
	}
	const ttl = time.Second
	began := time.Now()
	l, err := p.c.TryLock(ctx, name, client.LockOptions{TTL: ttl})
	if errors.Is(err, client.ErrHeld) && time.Since(began) < ttl {
		p.storm.Fail("NOT FREE: %s released %s, and right after it is held: %v", p.name, name, err)
	}
	if err == nil {
		p.storm.Count("taken after a release", 1)
		p.release(l.Release)
	}
}
