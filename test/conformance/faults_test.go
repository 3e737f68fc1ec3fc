//go:build e2e

package conformance

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

// ttl is the TTL of most locks in these tests, in seconds. It must be long enough not to expire on a busy machine.
const ttl = 5

// lossDetectionTimeout is how soon after its program resumes a task must stop if its lock was lost during the pause.
const lossDetectionTimeout = 1500 * time.Millisecond

// TestClient_ConcurrentTasks_AreMutuallyExclusive has several tasks of one program acquire the same lock, through a
// shared lock object if the client offers one. A task that fails must also release the lock.
func TestClient_ConcurrentTasks_AreMutuallyExclusive(t *testing.T) {
	forEachBackend(t, func(f *fixture, programs []*program) {
		for _, p := range programs {
			orders := map[string]string{"a": "finish", "b": "fail", "c": "finish", "d": "finish"}
			outcomes := map[string]string{"finish": "done", "fail": "failed"}
			for task := range orders {
				p.send("lock", task, p.lockName("shared"), "-", ttl)
			}
			last := ""
			for len(orders) > 0 {
				in := p.awaitSoleHolder(orders)
				if in.arg <= last {
					f.t.Errorf("%s: token %s after %s", p.name, in.arg, last)
				}
				last = in.arg
				p.send(orders[in.task], in.task)
				p.await(in.task, outcomes[orders[in.task]])
				delete(orders, in.task)
			}
			if n := f.holderCount(p.lockName("shared")); n != 0 {
				f.t.Errorf("%s: the lock has %d holders after the last task", p.name, n)
			}
		}
	})
}

// awaitSoleHolder waits until one of the tasks holds the lock, and fails the test if two do.
func (p *program) awaitSoleHolder(tasks map[string]string) (in outputLine) {
	p.t.Helper()
	chaos.Eventually(p.t, eventTimeout, p.name+": a task to acquire the lock", func() error {
		for task := range tasks {
			if l, ok := p.find(task, "acquired"); ok && in.task != "" {
				p.t.Fatalf("%s: %s and %s have the lock", p.name, in.task, task)
			} else if ok {
				in = l
			}
		}
		if in.task == "" {
			return errors.New("none has the lock")
		}
		return nil
	})
	return in
}

// TestClient_LockAlreadyHeld_ReportsHeld also reacquires a lock, which must then be renewed beyond its TTL.
func TestClient_LockAlreadyHeld_ReportsHeld(t *testing.T) {
	forEachBackend(t, func(f *fixture, programs []*program) {
		for _, p := range programs {
			p.acquire("first", p.lockName("again"), 2)
			p.send("finish", "first")
			p.await("first", "done")
			p.acquire("second", p.lockName("again"), 2)
			p.send("lock", "at-once", p.lockName("again"), 0, 2)
			p.send("lock", "later", p.lockName("again"), 3, 2)
			p.send("lock", "wrong", "..", "-", ttl)
		}
		for _, p := range programs {
			p.await("wrong", "invalid")
			if early, late := p.await("at-once", "held"), p.await("later", "held"); late.at.Sub(early.at) < 2*time.Second {
				f.t.Errorf("%s: waited only %s longer", p.name, late.at.Sub(early.at))
			}
			p.wantHolding("second")
		}
	})
}

func TestClient_SidecarUnreachable_ReportsUnavailable(t *testing.T) {
	t.Parallel()
	unresponsive, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts connections, but nothing responds
	if err != nil {
		t.Fatal(err)
	}
	defer unresponsive.Close()
	programs := append(startAll(t, "http://127.0.0.1:1"), startAll(t, "http://"+unresponsive.Addr().String())...)
	for _, p := range programs {
		p.send("lock", "a", "payments", 0, ttl)
	}
	for _, p := range programs {
		p.await("a", "unavailable")
	}
}

// TestClient_NoQuorum_SecondRequestFailsFast checks that the second request fails within 3 s. The Go client is
// excluded, because there the caller sets the timeout.
func TestClient_NoQuorum_SecondRequestFailsFast(t *testing.T) {
	t.Parallel()
	nodes := chaos.Start(t, 3)
	programs := slices.DeleteFunc(startAll(t, "http://"+nodes.Nodes[0].API), func(p *program) bool { return p.name == "go" })
	nodes.Nodes[1].Kill()
	nodes.Nodes[2].Kill()
	for _, task := range []string{"first", "second"} {
		start := time.Now()
		for _, p := range programs {
			p.send("lock", task, "payments", 0, ttl)
		}
		for _, p := range programs {
			if took := p.await(task, "unavailable").at.Sub(start); task == "second" && took > 3*time.Second {
				t.Errorf("%s: it took %s", p.name, took)
			}
		}
	}
}

// TestClient_SidecarRestarts_KeepsLock checks that a task keeps its lock beyond the TTL across a restart, and that
// the lock is released promptly afterward. A task that finishes during the outage must also release its lock and
// complete its round.
func TestClient_SidecarRestarts_KeepsLock(t *testing.T) {
	const long = 2 * ttl
	forEachBackend(t, func(f *fixture, programs []*program) {
		granted := map[*program]<-chan time.Time{}
		for _, p := range programs {
			p.acquire("holder", p.lockName("restart"), long)
			p.send("lead", "leader", p.lockName("restart"), long)
			p.await("leader", "acquired")
			granted[p] = f.startCompetitor(p.lockName("restart"), false)
			p.send("lock", "leaver", p.lockName("outage"), "-", 60, "round=monday")
			p.await("leaver", "acquired")
		}
		killed := time.Now()
		f.restart(func() {
			for _, p := range programs {
				p.send("finish", "leaver")
			}
		})
		for _, p := range programs {
			p.await("leaver", "done")
			chaos.Eventually(f.t, 20*time.Second, p.name+": the release", func() error {
				if n := f.holderCount(p.lockName("outage")); n != 0 {
					return fmt.Errorf("%d hold it", n)
				}
				return nil
			})
			p.send("lock", "late", p.lockName("outage"), "-", 60, "round=monday")
			p.await("late", "round-done")
		}
		<-time.After(time.Until(killed.Add((long + 2) * time.Second)))
		for _, p := range programs {
			p.wantHolding("holder")
			p.wantHolding("leader")
			ended := time.Now()
			p.send("finish", "holder")
			if at := <-granted[p]; at.Before(ended) || at.Sub(ended) > 3*time.Second {
				f.t.Errorf("%s: another client has the lock %s after the task finished", p.name, at.Sub(ended))
			}
			p.await("holder", "done")
		}
	})
}

// The program receives no notification, so it must detect the loss on its own.
func TestClient_SidecarHangs_StopsBeforeNextGrant(t *testing.T) {
	forEachBackend(t, func(f *fixture, programs []*program) {
		locks, elections := map[*program]<-chan time.Time{}, map[*program]<-chan time.Time{}
		for _, p := range programs {
			p.send("lock", "holder", p.lockName("hang"), "-", ttl, "round=monday") // completing a round may block, but not once the lock is lost
			p.await("holder", "acquired")
			p.send("lead", "leader", p.lockName("hang"), ttl)
			p.await("leader", "acquired")
			locks[p], elections[p] = f.startCompetitor(p.lockName("hang"), false), f.startCompetitor(p.lockName("hang"), true)
		}
		f.hang()
		for _, p := range programs {
			p.wantStoppedBefore("holder", <-locks[p])
			p.wantStoppedBefore("leader", <-elections[p])
			p.await("holder", "lost")
		}
	})
}

// TestClient_ForceRelease_StopsBeforeNextGrant has an administrator force-release the locks.
func TestClient_ForceRelease_StopsBeforeNextGrant(t *testing.T) {
	forEachBackend(t, func(f *fixture, programs []*program) {
		for _, p := range programs {
			p.send("lock", "a", p.lockName("force_released"), "-", 2*ttl)
			token := p.token("a")
			granted := f.startCompetitor(p.lockName("force_released"), false)
			f.forceRelease(p.lockName("force_released"), token)
			p.wantStoppedBefore("a", <-granted)
			p.await("a", "lost")
		}
	})
}

// TestClient_DelayedResponses_StopsBeforeNextGrant has the network deliver a sidecar's last responses several seconds
// after it was killed. The sidecar had just renewed the locks, so the responses overstate the remaining validity.
func TestClient_DelayedResponses_StopsBeforeNextGrant(t *testing.T) {
	t.Parallel()
	const long = 2 * ttl
	nodes := chaos.Start(t, 3)
	n := nodes.NodesExcept(nodes.Leader())[0]
	link := n.StartAPILink()
	f := newFixture(t, nil, "http://"+link.Addr, "http://"+nodes.NodesExcept(n)[0].API)
	programs := startAll(t, f.url)
	for _, p := range programs {
		p.send("lock", "a", p.lockName("late"), "-", long)
	}
	granted, renewed := map[*program]<-chan time.Time{}, time.Time{}
	for _, p := range programs {
		renewed = p.await("a", "acquired").at.Add(long * time.Second / 3)
		granted[p] = f.startCompetitor(p.lockName("late"), false)
	}
	<-time.After(time.Until(renewed))
	link.CutResponses()
	<-time.After(2 * time.Second) // meanwhile, the programs poll or receive keepalives
	n.Kill()
	<-time.After(3 * time.Second)
	link.Heal()
	for _, p := range programs {
		p.wantStoppedBefore("a", <-granted[p])
		p.await("a", "lost")
	}
}

// TestClient_ProgramPaused_DetectsLoss pauses the programs for longer than the TTL. If the sidecar renews the locks
// in the meantime, the tasks may continue. The test then pauses the programs again while the sidecar hangs.
func TestClient_ProgramPaused_DetectsLoss(t *testing.T) {
	forEachBackend(t, func(f *fixture, programs []*program) {
		granted := map[*program]<-chan time.Time{}
		for _, p := range programs {
			p.acquire("a", p.lockName("pause"), ttl)
			granted[p] = f.startCompetitor(p.lockName("pause"), false)
		}
		pauseAll(programs)
		for _, p := range programs {
			select {
			case <-granted[p]: // this client renews its own locks
				p.wantStoppedBefore("a", time.Now())
				p.await("a", "lost")
				p.acquire("a", p.lockName("pause"), ttl)
				granted[p] = f.startCompetitor(p.lockName("pause"), false)
			default:
				p.wantHolding("a")
			}
		}
		f.hang()
		pauseAll(programs)
		for _, p := range programs {
			<-granted[p]
			p.wantStoppedBefore("a", time.Now())
		}
	})
}

// pauseAll pauses the programs for longer than the TTL, resumes them, and gives them time to detect a loss.
func pauseAll(programs []*program) {
	for _, p := range programs {
		p.signal(syscall.SIGSTOP)
	}
	<-time.After((ttl + 2) * time.Second)
	for _, p := range programs {
		p.signal(syscall.SIGCONT)
	}
	<-time.After(lossDetectionTimeout)
}

// A child process outlives the program. It must neither release the lock nor keep it alive.
func TestClient_ProgramKilled_FreesLock(t *testing.T) {
	forEachBackend(t, func(f *fixture, programs []*program) {
		for _, p := range programs {
			p.acquire("a", p.lockName("killed"), ttl)
			granted := f.startCompetitor(p.lockName("killed"), false)
			p.send("child", "a")
			p.await("a", "child")
			<-time.After(time.Second / 2)
			killed := time.Now()
			p.signal(syscall.SIGKILL)
			if at := <-granted; at.Before(killed) || at.Sub(killed) > (ttl+3)*time.Second {
				f.t.Errorf("%s: another client has the lock %s after the death of the program", p.name, at.Sub(killed))
			}
		}
	})
}
