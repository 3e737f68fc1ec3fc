package raftnode

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/splitbrain"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// agentOfALostGroup tests what becomes of an agent with a hold, beside another agent. loseGroup is what
// happens to the three members; told says that the other group says that it replaces the agent's, so that it need
// not be sure by itself.
func agentOfALostGroup(t *testing.T, told bool, loseGroup func(w *world, members []*host)) {
	inFakeTime(t, 5, func(w *world) {
		w.settled(20*time.Second, 3, 0, 2)
		agent := w.with(Agent)
		var members, agents []*host
		roles := w.roles()
		for _, h := range w.hosts {
			if roles[h.name] == Agent {
				agents = append(agents, h)
			} else {
				members = append(members, h)
			}
		}
		hold, out, err := agent.up().Hold(within(time.Minute), lockCommand("a", "held", time.Minute, 1), 0)
		if err != nil || hold == nil {
			t.Fatalf("%+v, %v", out, err)
		}
		defer hold.End(locks.Ending{Release: true})
		old := agent.up().self.Cluster()
		// Many commands, and one that goes on: the other group may have given the number of their session
		// to another sidecar.
		for i := range 100 {
			w.mustHold(agent, lockCommand(fmt.Sprint("one-of-many-", i), fmt.Sprint("many-", i), time.Minute, 1))
		}
		waits, hangUp := context.WithCancel(context.Background())
		waiting := agent.background(waits, lockCommand("a", "waits", time.Minute, 1), time.Hour)
		w.queued("a", 1)
		defer func() { hangUp(); <-waiting }()
		loseGroup(w, members)
		took := w.eventually(40*time.Second, "the hold is lost", func() bool { return hold.State().Lost == locks.ClusterReplaced })
		if told && took > 5*time.Second {
			t.Errorf("lost after %v", took)
		}
		for _, h := range agents {
			w.eventually(20*time.Second, h.name+" is of the other group", func() bool {
				st := h.up().Status()
				return st.ClusterID != old && st.Leader != nil
			})
		}
		again, err := agent.up().Do(within(10*time.Second), lockCommand("b", "new", time.Minute, 1))
		if err != nil || again.Standing != lease.Holding || again.Token <= out.Token {
			t.Errorf("%+v after %d, %v", again, out.Token, err)
		}
		for i := range 50 {
			for _, h := range members {
				if h.up() != nil {
					w.mustHold(h, lockCommand(fmt.Sprint("after-", i, h.name), fmt.Sprint("after-", i, h.name), time.Minute, 1))
				}
			}
		}
		if m := agent.up().dir.Membership(); m.ClusterID == old || m.ClusterID != agent.up().self.Cluster() {
			t.Errorf("written down: %+v", m)
		}
	}, crew(0), named("web"))
}

// A recovered group's agents turn to it by themselves, and tell those who hold.
func TestAnAgentTurnsToItsRecoveredGroup(t *testing.T) {
	agentOfALostGroup(t, true, func(w *world, members []*host) {
		for _, h := range members {
			h.crash()
		}
		w.sleep(splitbrain.Patience) // a recovery takes a person longer
		members[0].recover()
		members[0].start()
	})
}

// All disks lost: another group at the addresses of the old one.
func TestAnAgentTurnsToTheGroupThatStandsInThePlaceOfItsOwn(t *testing.T) {
	agentOfALostGroup(t, false, func(w *world, members []*host) {
		for _, h := range members {
			h.crash()
			if err := os.RemoveAll(h.dir); err != nil {
				t.Fatal(err)
			}
		}
		w.ledger = newLedger(w.t) // of another history from here on
		// While it hears of an old group a fresh node waits for that, and an agent that looks for its
		// members tells of it. So the new group comes to be where the agent does not reach.
		for _, h := range w.hosts {
			if !slices.Contains(members, h) {
				w.isolate(h)
			}
		}
		var join []string
		for _, h := range members {
			join = append(join, h.addr())
		}
		for _, h := range members {
			also := h.also
			h.also = func(c *Config) { also(c); c.Join = join }
			h.start()
		}
		w.eventually(20*time.Second, "a new group", func() bool { return w.leader() != nil })
		for _, h := range members {
			w.mustHold(h, lockCommand("first-of-"+h.name, "first-of-"+h.name, time.Minute, 1))
		}
		w.net.HealAll()
	})
}
