package raftnode

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/forward"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// The cluster remembers more of the follower's progress than the follower does, as if its VM had been reverted to a
// memory snapshot.
func TestHold_MachineReverted_IsLostBeforeNodeStops(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		reverted := tc.follower()
		reverted.fatalErrs = make(chan error, 1)
		hold := tc.mustOpenHold(reverted, lockCommand("a", "held", time.Hour, 1), 0)
		defer hold.Close(disconnectWhileHolding)
		n := reverted.runningNode()
		future := n.self.Identity(n.replica.Incarnation()).Incarnation
		future.CommitIndex, future.LastIndex = future.CommitIndex+1000, future.LastIndex+1000
		for _, h := range tc.hosts {
			if h != reverted {
				h.runningNode().peers.RecordIncarnation(n.self.ID, future)
			}
		}
		tc.net.ResetConns(reverted.name, tc.leader().name) // the next connection starts with a hello
		select {
		case err := <-reverted.fatalErrs:
			if now := hold.State(); now.ClaimState != lease.ClaimAbsent || now.LostReason != locks.LostStaleNode {
				t.Errorf("the node stops (%v), and its client has %+v", err, now)
			}
		case <-time.After(20 * time.Second):
			t.Error("the node is still running")
		}
	}, withThreeVoters(0))
}

// After a pause during which a virtual machine's clocks stopped, the next ping reveals that the connection is gone.
func TestPing_MemberWithHold_IsFrequent(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.sleep(5 * time.Second)
		l, f := tc.leader().runningNode(), tc.follower()
		count := func() (pings int) {
			last := l.peers.Get(f.runningNode().self.ID).ForwardConn.LastPing
			for range 5000 {
				tc.sleep(time.Millisecond)
				if c := l.peers.Get(f.runningNode().self.ID).ForwardConn; c.LastPing.After(last) {
					pings, last = pings+1, c.LastPing
				}
			}
			return pings
		}
		if n := count(); n > 8 {
			t.Errorf("%d pings in 5 s without a hold, want one every %s", n, forward.IdlePingInterval)
		}
		hold := tc.mustOpenHold(f, lockCommand("a", "held", time.Hour, 1), 0)
		defer hold.Close(disconnectWhileHolding)
		tc.sleep(forward.IdlePingInterval)
		if n := count(); n < 19 {
			t.Errorf("%d pings in 5 s with a hold, want one every %s", n, forward.PingInterval)
		}
	})
}
