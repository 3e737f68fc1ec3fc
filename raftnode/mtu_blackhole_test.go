package raftnode

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// addMTUBlackHole lets only pings and small requests pass between two hosts. Dials still succeed.
func (tc *testCluster) addMTUBlackHole(a, b *testHost) {
	tc.net.LimitMTU(a.name, b.name, 4<<10)
	tc.net.LimitMTU(b.name, a.name, 4<<10)
}

// openManyHolds opens enough holds that the command which renews them all is large.
func (tc *testCluster) openManyHolds(h *testHost) (all []locks.Hold) {
	for i := range 300 {
		name := fmt.Sprint("lock-", i)
		all = append(all, tc.mustOpenHold(h, lockCommand(name, name, 15*time.Second, 1), -1))
	}
	return all
}

// checkHoldsLast checks that all holds stay valid for the given duration.
func (tc *testCluster) checkHoldsLast(all []locks.Hold, lasts time.Duration) {
	tc.t.Helper()
	for end := time.Now().Add(lasts); time.Now().Before(end); tc.sleep(100 * time.Millisecond) {
		for _, h := range all {
			if now := h.State(); now.ClaimState != lease.ClaimHolding || now.ValidFor == 0 {
				tc.t.Fatalf("%v before the end: %+v", time.Until(end), now)
			}
		}
	}
}

func (h *testHost) relayID(t *testing.T) string {
	t.Helper()
	conn, err := h.runningNode().forwarder.LeaderConn()
	if err != nil {
		t.Fatalf("%s has no connection to the Raft leader: %v", h.name, err)
	}
	return conn.RelayID
}

// No other route is better, so the direct one stays in use.
func TestMTUBlackHole_AllRoutes_SmallRequestsPass(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		victim := tc.follower()
		for _, h := range tc.hosts {
			if h != victim {
				tc.addMTUBlackHole(victim, h)
			}
		}
		tc.net.ResetConns(victim.name, tc.leader().name)
		for i := range 50 {
			name := fmt.Sprint("lock-", i)
			start := time.Now()
			tc.mustAcquire(victim, lockCommand(name, name, time.Minute, 1))
			if took := time.Since(start); took > time.Second {
				t.Errorf("lock %d was granted after %v", i, took)
			}
			tc.sleep(300 * time.Millisecond)
		}
	})
}

// The leader's responses are late, but there is nothing wrong with the route.
func TestRoute_LeaderHasSlowDisk_StaysDirect(t *testing.T) {
	relayed := relayCounter{requests: new(atomic.Int64)}
	runCluster(t, 3, func(tc *testCluster) {
		tc.restartWithDisks(func(i int) *simDisk { return newSimDisk(uint64(i)) })
		tc.awaitReady()
		leader := tc.leader()
		leader.disk.extraLatency.Store(int64(4 * time.Second))
		for end := time.Now().Add(time.Minute); time.Now().Before(end); tc.sleep(time.Second) {
			for _, h := range tc.hosts {
				h.runningNode().Acquire(timeoutCtx(2*time.Second), lockCommand("l", h.name, time.Minute, 1), 0)
			}
		}
		if n := relayed.requests.Load(); n > 0 {
			t.Errorf("%d requests went through another member", n)
		}
	}, func(tc *testCluster) { tc.configureDeps = func(d *Deps) { d.Recorder = relayed } })
}

// A route is suspect only for one particular Raft leader.
func TestMTUBlackHole_Failover_ConnectsDirectly(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		victim, leader := tc.follower(), tc.leader()
		holds := tc.openManyHolds(victim)
		tc.addMTUBlackHole(victim, leader)
		tc.sleep(4 * time.Second) // the connection has just been found unresponsive
		leader.kill()
		if next := tc.awaitNewLeader(leader); next != victim {
			tc.eventually(time.Second, "a direct connection to the next leader", func() bool {
				conn, err := victim.runningNode().forwarder.LeaderConn()
				return err == nil && conn.RelayID == ""
			})
		}
		tc.checkHoldsLast(holds, 30*time.Second)
	})
}
