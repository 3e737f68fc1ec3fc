//go:build e2e

package conformance

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

// ttl is that of most locks here, in seconds. A busy machine must not use it up.
const ttl = 5

// hearWithin is how soon a work must stop if its lock was lost while its program was stopped.
const hearWithin = 1500 * time.Millisecond

// TestClient_ManyWorks_OneAtATime has works of one program take the same lock, through one lock object
// if the client has such. A work that fails releases it, too.
func TestClient_ManyWorks_OneAtATime(t *testing.T) {
	beside(t, func(g *group, all []*program) {
		for _, p := range all {
			orders := map[string]string{"a": "end", "b": "fail", "c": "end", "d": "end"}
			outcomes := map[string]string{"end": "done", "fail": "failed"}
			for work := range orders {
				p.do("lock", work, p.lock("shared"), "-", ttl)
			}
			last := ""
			for len(orders) > 0 {
				in := p.awaitOne(orders)
				if in.more <= last {
					g.t.Errorf("%s: token %s after %s", p.name, in.more, last)
				}
				last = in.more
				p.do(orders[in.work], in.work)
				p.await(in.work, outcomes[orders[in.work]])
				delete(orders, in.work)
			}
			if n := g.holders(p.lock("shared")); n != 0 {
				g.t.Errorf("%s: %d hold the lock after the last work", p.name, n)
			}
		}
	})
}

// awaitOne waits until one of some works has its lock, and fails the test if two have it.
func (p *program) awaitOne(works map[string]string) (in line) {
	p.t.Helper()
	chaos.Until(p.t, answerWithin, p.name+": a work", func() error {
		for work := range works {
			if l, ok := p.find(work, "in"); ok && in.work != "" {
				p.t.Fatalf("%s: %s and %s have the lock", p.name, in.work, work)
			} else if ok {
				in = l
			}
		}
		if in.work == "" {
			return errors.New("none has the lock")
		}
		return nil
	})
	return in
}

// TestClient_LockIsHeld_SaysSo also takes a lock again, which must then last beyond its TTL.
func TestClient_LockIsHeld_SaysSo(t *testing.T) {
	beside(t, func(g *group, all []*program) {
		for _, p := range all {
			p.take("first", p.lock("again"), 2)
			p.do("end", "first")
			p.await("first", "done")
			p.take("second", p.lock("again"), 2)
			p.do("lock", "at-once", p.lock("again"), 0, 2)
			p.do("lock", "later", p.lock("again"), 3, 2)
			p.do("lock", "wrong", "no/such/name", "-", ttl)
		}
		for _, p := range all {
			p.await("wrong", "refused")
			if early, late := p.await("at-once", "held"), p.await("later", "held"); late.at.Sub(early.at) < 2*time.Second {
				g.t.Errorf("%s: waited only %s longer", p.name, late.at.Sub(early.at))
			}
			p.wantIn("second")
		}
	})
}

func TestClient_NoSidecar_FailsSoon(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0") // the kernel takes connections for it
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	all := append(startAll(t, "http://127.0.0.1:1"), startAll(t, "http://"+silent.Addr().String())...)
	for _, p := range all {
		p.do("lock", "a", "payments", 0, ttl)
	}
	for _, p := range all {
		p.await("a", "unavailable")
	}
}

// TestClient_NoMajority_FailsSooner has the second call fail sooner than the first one. In Go, the caller says
// how long it may take.
func TestClient_NoMajority_FailsSooner(t *testing.T) {
	t.Parallel()
	nodes := chaos.Start(t, 3)
	all := slices.DeleteFunc(startAll(t, "http://"+nodes.Nodes[0].API), func(p *program) bool { return p.name == "go" })
	nodes.Nodes[1].Kill()
	nodes.Nodes[2].Kill()
	for _, work := range []string{"first", "second"} {
		began := time.Now()
		for _, p := range all {
			p.do("lock", work, "payments", 0, ttl)
		}
		for _, p := range all {
			if took := p.await(work, "unavailable").at.Sub(began); work == "second" && took > 3*time.Second {
				t.Errorf("%s: it took %s", p.name, took)
			}
		}
	}
}

// TestClient_SidecarRestarts_KeepsLock has the work go on beyond its TTL, and then its lock is free at once.
// So is that of a work that has ended during the outage, and its round is done.
func TestClient_SidecarRestarts_KeepsLock(t *testing.T) {
	const long = 2 * ttl
	beside(t, func(g *group, all []*program) {
		granted := map[*program]<-chan time.Time{}
		for _, p := range all {
			p.take("holder", p.lock("restart"), long)
			p.do("lead", "leader", p.lock("restart"), long)
			p.await("leader", "in")
			granted[p] = g.rival(p.lock("restart"), false)
			p.do("lock", "leaver", p.lock("outage"), "-", 60, "monday")
			p.await("leaver", "in")
		}
		killed := time.Now()
		g.restart(func() {
			for _, p := range all {
				p.do("end", "leaver")
			}
		})
		for _, p := range all {
			p.await("leaver", "done")
			chaos.Until(g.t, 20*time.Second, p.name+": the release", func() error {
				if n := g.holders(p.lock("outage")); n != 0 {
					return fmt.Errorf("%d hold it", n)
				}
				return nil
			})
			p.do("lock", "late", p.lock("outage"), "-", 60, "monday")
			p.await("late", "held")
		}
		<-time.After(time.Until(killed.Add((long + 2) * time.Second)))
		for _, p := range all {
			p.wantIn("holder")
			p.wantIn("leader")
			ended := time.Now()
			p.do("end", "holder")
			if at := <-granted[p]; at.Before(ended) || at.Sub(ended) > 3*time.Second {
				g.t.Errorf("%s: another client has the lock %s after the end of the work", p.name, at.Sub(ended))
			}
			p.await("holder", "done")
		}
	})
}

// TestClient_SidecarHangs_StopsInTime: nobody tells the program anything.
func TestClient_SidecarHangs_StopsInTime(t *testing.T) {
	beside(t, func(g *group, all []*program) {
		locks, elections := map[*program]<-chan time.Time{}, map[*program]<-chan time.Time{}
		for _, p := range all {
			p.do("lock", "holder", p.lock("hang"), "-", ttl, "monday") // the end of a round may wait, but not if it is lost
			p.await("holder", "in")
			p.do("lead", "leader", p.lock("hang"), ttl)
			p.await("leader", "in")
			locks[p], elections[p] = g.rival(p.lock("hang"), false), g.rival(p.lock("hang"), true)
		}
		g.hang()
		for _, p := range all {
			p.wantOutBefore("holder", <-locks[p])
			p.wantOutBefore("leader", <-elections[p])
			p.await("holder", "lost")
		}
	})
}

// TestClient_LockTakenAway_StopsInTime has an administrator end the grants.
func TestClient_LockTakenAway_StopsInTime(t *testing.T) {
	beside(t, func(g *group, all []*program) {
		for _, p := range all {
			p.do("lock", "a", p.lock("forced"), "-", 2*ttl)
			token, err := strconv.ParseUint(p.await("a", "in").more, 10, 64)
			if err != nil {
				g.t.Fatal(err)
			}
			granted := g.rival(p.lock("forced"), false)
			g.forceRelease(p.lock("forced"), token)
			p.wantOutBefore("a", <-granted)
			p.await("a", "lost")
		}
	})
}

// TestClient_AnswersLate_StopsInTime has the network deliver the last answers of a sidecar seconds after
// its death. They say how long the locks were valid then: the sidecar has just renewed them.
func TestClient_AnswersLate_StopsInTime(t *testing.T) {
	t.Parallel()
	const long = 2 * ttl
	nodes := chaos.Start(t, 3)
	n := nodes.Others(nodes.Leader())[0]
	link := n.LinkAPI()
	g := newGroup(t, nil, "http://"+link.Addr, "http://"+nodes.Others(n)[0].API)
	all := startAll(t, g.url)
	for _, p := range all {
		p.do("lock", "a", p.lock("late"), "-", long)
	}
	granted, renewed := map[*program]<-chan time.Time{}, time.Time{}
	for _, p := range all {
		renewed = p.await("a", "in").at.Add(long * time.Second / 3)
		granted[p] = g.rival(p.lock("late"), false)
	}
	<-time.After(time.Until(renewed))
	link.CutAnswers()
	<-time.After(2 * time.Second) // in which the programs ask, or are told
	n.Kill()
	<-time.After(3 * time.Second)
	link.Heal()
	for _, p := range all {
		p.wantOutBefore("a", <-granted[p])
		p.await("a", "lost")
	}
}

// TestClient_ProgramPaused_HearsOfLoss stops the programs for longer than the TTL. If the sidecar keeps the
// locks meanwhile, the works may go on. Then the programs are stopped while the sidecar hangs.
func TestClient_ProgramPaused_HearsOfLoss(t *testing.T) {
	beside(t, func(g *group, all []*program) {
		granted := map[*program]<-chan time.Time{}
		for _, p := range all {
			p.take("a", p.lock("pause"), ttl)
			granted[p] = g.rival(p.lock("pause"), false)
		}
		pauseAll(all)
		for _, p := range all {
			select {
			case <-granted[p]: // the client renews its locks itself
				p.wantOutBefore("a", time.Now())
				p.await("a", "lost")
				p.take("a", p.lock("pause"), ttl)
				granted[p] = g.rival(p.lock("pause"), false)
			default:
				p.wantIn("a")
			}
		}
		g.hang()
		pauseAll(all)
		for _, p := range all {
			<-granted[p]
			p.wantOutBefore("a", time.Now())
		}
	})
}

// pauseAll stops the programs for longer than the TTL, and then gives them time to hear of a loss.
func pauseAll(all []*program) {
	for _, p := range all {
		p.signal(syscall.SIGSTOP)
	}
	<-time.After((ttl + 2) * time.Second)
	for _, p := range all {
		p.signal(syscall.SIGCONT)
	}
	<-time.After(hearWithin)
}

// TestClient_ProgramKilled_LockIsFree: a child of the program lives on. It neither releases nor keeps the
// lock.
func TestClient_ProgramKilled_LockIsFree(t *testing.T) {
	beside(t, func(g *group, all []*program) {
		for _, p := range all {
			p.take("a", p.lock("killed"), ttl)
			granted := g.rival(p.lock("killed"), false)
			p.do("child", "a")
			p.await("a", "child")
			<-time.After(time.Second / 2)
			killed := time.Now()
			p.signal(syscall.SIGKILL)
			if at := <-granted; at.Before(killed) || at.Sub(killed) > (ttl+3)*time.Second {
				g.t.Errorf("%s: another client has the lock %s after the death of the program", p.name, at.Sub(killed))
			}
		}
	})
}
