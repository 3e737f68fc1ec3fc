package raftnode

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/forward"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// The group remembers more of the follower than the follower itself, as after its machine was
// reverted to a snapshot of its memory.
func TestHold_MachineReverted_IsLostBeforeNodeStops(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		reverted := w.follower()
		reverted.fatals = make(chan error, 1)
		hold := w.mustBegin(reverted, lockCommand("a", "held", time.Hour, 1), 0)
		defer hold.End(hungUpHolding)
		n := reverted.up()
		future := n.self.Identity(n.replica.Life()).Life
		future.Committed, future.LastIndex = future.Committed+1000, future.LastIndex+1000
		for _, h := range w.hosts {
			if h != reverted {
				h.up().peers.Advance(n.self.ID, future)
			}
		}
		w.net.Drop(reverted.name, w.leader().name) // the next connection begins with a hello
		select {
		case err := <-reverted.fatals:
			if now := hold.State(); now.Standing != lease.Absent || now.Lost != locks.StaleSidecar {
				t.Errorf("the node stops (%v), and its client has %+v", err, now)
			}
		case <-time.After(20 * time.Second):
			t.Error("the node goes on")
		}
	}, crew(0))
}

// After a pause in which the clocks of a virtual machine stood still, the next ping shows that the
// connection is gone.
func TestPing_MemberWithHold_IsFrequent(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		w.sleep(5 * time.Second)
		l, f := w.leader().up(), w.follower()
		count := func() (pings int) {
			last := l.peers.Get(f.up().self.ID).Conn.Pinged
			for range 5000 {
				w.sleep(time.Millisecond)
				if c := l.peers.Get(f.up().self.ID).Conn; c.Pinged.After(last) {
					pings, last = pings+1, c.Pinged
				}
			}
			return pings
		}
		if n := count(); n > 8 {
			t.Errorf("%d pings in 5 s without a hold, want one every %s", n, forward.CalmPingEvery)
		}
		hold := w.mustBegin(f, lockCommand("a", "held", time.Hour, 1), 0)
		defer hold.End(hungUpHolding)
		w.sleep(forward.CalmPingEvery)
		if n := count(); n < 19 {
			t.Errorf("%d pings in 5 s with a hold, want one every %s", n, forward.PingEvery)
		}
	})
}
