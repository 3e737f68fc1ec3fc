package raftnode

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/forward"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// slow is a timing with a leader lease so long that a deposed leader believes in itself for a
// while.
func slow(w *world) { w.timing = WAN }

// P11: while a leader is cut off, one way or both, it answers no default read; what is acknowledged
// meanwhile is in every later answer.
func TestDeposedLeaderAnswersNoDefaultRead(t *testing.T) {
	cuts := map[string]func(*world, *host){
		"cut off": func(w *world, l *host) { w.isolate(l) },
		"deaf": func(w *world, l *host) {
			for _, o := range w.others(l) {
				w.net.Cut(o, l.name)
			}
		},
		"dumb": func(w *world, l *host) {
			for _, o := range w.others(l) {
				w.net.Cut(l.name, o)
			}
		},
		// Answers that are on their way keep the leader from noticing until another one has been elected.
		"dumb, with late answers": func(w *world, l *host) {
			for _, o := range w.others(l) {
				w.net.Delay(o, l.name, 1900*time.Millisecond)
			}
			w.sleep(500 * time.Millisecond)
			for _, o := range w.others(l) {
				w.net.Cut(l.name, o)
			}
		},
	}
	for kind, cut := range cuts {
		t.Run(kind, func(t *testing.T) {
			inFakeTime(t, 3, func(w *world) {
				for i := range 4 {
					deposedLeaderIsSilent(w, cut, fmt.Sprintf("l%d", i))
				}
			}, slow)
		})
	}
}

func deposedLeaderIsSilent(w *world, cut func(*world, *host), name string) {
	w.t.Helper()
	q := lease.Query{Kind: lease.QueryName, Space: lease.Locks, Name: name}
	old := w.leader()
	n := old.up()
	cut(w, old)
	type answered struct {
		sent  time.Time
		index uint64
		held  int
	}
	ctx, stop := context.WithCancel(context.Background())
	answers := make(chan []answered, 1)
	asked := 0
	go func() {
		var got []answered
		for ctx.Err() == nil {
			sent := time.Now()
			asked++
			c, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
			a, _, err := n.Query(c, q, locks.Linearizable)
			cancel()
			if err == nil {
				got = append(got, answered{sent, a.Index, a.Info.HolderCount})
			}
			time.Sleep(10 * time.Millisecond)
		}
		answers <- got
	}()
	// The new leader's first acknowledgement, by whichever sidecar of the majority.
	var acked time.Time
	var index uint64
	w.eventually(20*time.Second, "the majority goes on", func() bool {
		for _, h := range w.hosts {
			if h == old {
				continue
			}
			out, err := h.up().Acquire(within(200*time.Millisecond), lockCommand(name, "holder-"+name, time.Minute, 1), 0)
			if err == nil && out.Code == lease.OK {
				acked, index = time.Now(), out.Index
				return true
			}
		}
		return false
	})
	w.sleep(2 * time.Second)
	w.net.HealAll()
	for _, o := range w.others(old) {
		w.net.Delay(o, old.name, 0)
	}
	w.sleep(2 * time.Second)
	stop()
	after := 0
	for _, a := range <-answers {
		if !a.sent.Before(acked) {
			after++
			if a.index < index || a.held != 1 {
				w.t.Errorf("asked %v after an acknowledgement at index %d, the deposed leader answered as of %d", a.sent.Sub(acked),
					index, a.index)
			}
		}
	}
	if asked < 10 || after == 0 {
		w.t.Errorf("%d questions, %d answers after the new leader's first word: too few", asked, after)
	}
	w.ready()
}

// P11: local reads say how old they are, and do not go backwards on one node, also over a restart.
func TestLocalReadsAreLabelledAndNeverGoBackwards(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		q := lease.Query{Kind: lease.QueryName, Space: lease.Locks, Name: "l"}
		f := w.follower()
		last := map[string]uint64{}
		look := func(h *host) (locks.ReadInfo, error) {
			_, info, err := h.up().Query(within(time.Second), q, locks.Local)
			if err == nil {
				if info.Index < last[h.name] {
					t.Errorf("%s went back from %d to %d", h.name, last[h.name], info.Index)
				}
				last[h.name] = info.Index
			}
			return info, err
		}
		for i := range 12 {
			who := fmt.Sprintf("holder%d", i)
			w.mustHold(w.hosts[i%3], lockCommand(who, who, time.Minute, 1))
			w.sleep(400 * time.Millisecond)
			for _, h := range w.hosts {
				info, err := look(h)
				if err != nil {
					t.Errorf("%s: %v", h.name, err)
				}
				if info.Staleness > forward.CalmPingEvery+200*time.Millisecond {
					t.Errorf("%s says it is %v old though all is well", h.name, info.Staleness)
				}
			}
			switch i % 4 {
			case 1: // cut off, it goes on answering, and says how old that is
				w.isolate(f)
				cut := time.Now()
				w.sleep(3 * time.Second)
				info, err := look(f)
				if age := time.Since(cut); err != nil || info.Staleness < age-300*time.Millisecond || info.Staleness > age+
					300*time.Millisecond {
					t.Errorf("cut off for %v it says %v %v", age, info.Staleness, err)
				}
				w.net.HealAll()
			case 3: // restarted alone, it answers only once it has caught up
				f.crash()
				w.isolate(f)
				f.start()
				w.sleep(2 * time.Second)
				if _, err := look(f); codeOf(err) != NotReady {
					t.Errorf("restarted and cut off it answers with %v", err)
				}
				w.net.HealAll()
				w.eventually(5*time.Second, "it catches up", func() bool { _, err := look(f); return err == nil })
			}
			w.ready()
		}
	}, func(w *world) { w.tune = small })
}

// A leader that has lost its majority says so, and that nothing happened.
func TestLeaderWithoutMajoritySaysNoQuorum(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		l := w.leader()
		w.isolate(l)
		_, _, err := l.up().Query(within(1500*time.Millisecond), lease.Query{Kind: lease.QueryNames, Space: lease.Locks,
			Limit: 1}, locks.Linearizable)
		if c := codeOf(err); c != NoQuorum && c != NoLeader {
			t.Errorf("answered %v", err)
		}
		began, limit := time.Now(), l.up().port.Within(time.Second)
		c := codeOf(l.up().Confirm(context.Background()))
		if took := time.Since(began); c != NoQuorum && c != NoLeader || took > limit {
			t.Errorf("confirmed after %v: %v", took, c)
		}
	}, slow)
}

// A machine wakes up without a network. Its replica is as old as the sleep was long.
func TestQuery_MachineWasSuspended_LocalReadTellsAge(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		for name, h := range map[string]*host{"follower": w.follower(), "leader": w.leader()} {
			w.isolate(h)
			h.clock.suspend(time.Hour)
			q := lease.Query{Kind: lease.QueryName, Space: lease.Locks, Name: "job"}
			for range 3 {
				_, info, err := h.up().Query(within(time.Second), q, locks.Local)
				if err != nil || info.Staleness < time.Hour {
					t.Errorf("%s: an hour after its last contact, the answer is %v old (%v)", name, info.Staleness, err)
				}
				w.sleep(time.Second)
			}
			w.net.HealAll()
			w.ready()
			w.sleep(time.Second)
		}
	})
}

// Two machines of five wake up without a network to the others. The leader still hears one follower.
func TestQuery_LeaderAndOneFollowerWereSuspended_LocalReadTellsAge(t *testing.T) {
	inFakeTime(t, 5, func(w *world) {
		suspended := []*host{w.leader(), w.follower()}
		for _, h := range w.hosts {
			if !slices.Contains(suspended, h) {
				w.net.Cut(suspended[0].name, h.name)
				w.net.Cut(suspended[1].name, h.name)
			}
		}
		for _, h := range suspended {
			h.clock.suspend(time.Hour)
		}
		for range 3 {
			for _, h := range suspended {
				q := lease.Query{Kind: lease.QueryName, Space: lease.Locks, Name: "job"}
				_, info, err := h.up().Query(within(time.Second), q, locks.Local)
				if err != nil || info.Staleness < time.Hour {
					t.Errorf("%s: an hour after its last contact with a majority, the answer is %v old (%v)", h.name,
						info.Staleness, err)
				}
			}
			w.sleep(time.Second)
		}
	})
}

// The last answers of peers were on their way when a machine was suspended. They arrive after it has
// woken up, and say how things were before.
func TestQuery_SuspendedBeforeAnswersArrive_LocalReadTellsAge(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		for name, h := range map[string]*host{"follower": w.follower(), "leader": w.leader()} {
			for _, o := range w.others(h) {
				w.net.Delay(o, h.name, 800*time.Millisecond)
			}
			w.sleep(5 * time.Second)
			for _, o := range w.others(h) {
				w.net.Cut(h.name, o)
			}
			h.clock.suspend(time.Hour)
			for range 10 {
				q := lease.Query{Kind: lease.QueryName, Space: lease.Locks, Name: "job"}
				_, info, err := h.up().Query(within(time.Second), q, locks.Local)
				if err != nil || info.Staleness < time.Hour {
					t.Errorf("%s: an hour after its last question, the answer is %v old (%v)", name, info.Staleness, err)
				}
				w.sleep(100 * time.Millisecond)
			}
			for _, o := range w.others(h) {
				w.net.Delay(o, h.name, 0)
			}
			w.net.HealAll()
			w.ready()
			w.sleep(time.Second)
		}
	}, slow)
}
