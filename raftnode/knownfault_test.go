//go:build knownfault

// This test demonstrates a known limitation, so it is expected to fail.

package raftnode

import (
	"context"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// A hypervisor pauses a virtual machine for a minute, and the machine's clocks stop during that time.
func TestKnownFault_PausedVM_ClocksStop_HoldIsLostInTime(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		paused, other := tc.follower(), tc.leader()
		hold := tc.mustOpenHold(paused, lockCommand("l", "paused", 10*time.Second, 1), -1)
		next := other.acquireAsync(context.Background(), lockCommand("l", "next", time.Minute, 2), time.Hour)
		tc.sleep(3 * time.Second)
		tc.isolate(paused)
		paused.clock.setRate(0)
		tc.sleep(time.Minute)
		tc.wantGrant(next, time.Second, "the next waiter")
		paused.clock.setRate(1)
		begin := time.Now()
		if now := hold.State(); now.ClaimState == lease.ClaimHolding {
			t.Errorf("another client holds the lock, but this sidecar reports it as held for %v", now.ValidFor)
		}
		tc.net.HealAll()
		for hold.State().ClaimState == lease.ClaimHolding && time.Since(begin) < time.Minute {
			tc.sleep(time.Millisecond)
		}
		t.Logf("two holders for %v after the machine resumed", time.Since(begin))
		hold.Close(disconnectWhileHolding)
	})
}
