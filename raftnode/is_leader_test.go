package raftnode

import (
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// A standby is elected and resigns while its next renewal is in flight. The sidecar learns of the grant from the
// renewal's response, after the resignation has taken effect.
func TestIsLeader_ResignedDuringFirstRenewal_IsFalse(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l := tc.leader()
		tc.mustAcquire(l, candidateCommand("e", "chief", time.Hour, 1))
		deputy := candidateCommand("e", "deputy", time.Hour, 2)
		deputy.Wait = true
		tc.mustSubmit(l, deputy)
		tc.mustSubmit(l, lease.Command{Op: lease.OpRelease, Kind: lease.KindElection, Name: "e", Lease: leaseIDFor("chief")})
		l.clock.freeze() // put both commands in one entry
		var calls sync.WaitGroup
		for _, op := range []lease.Op{lease.OpRenew, lease.OpRelease} {
			calls.Go(func() {
				tc.mustSubmit(l, lease.Command{Op: op, Kind: lease.KindElection, Name: "e", Lease: leaseIDFor("deputy")})
			})
			tc.sleep(time.Millisecond)
		}
		l.clock.thaw()
		calls.Wait()
		if _, valid, leads := l.runningNode().IsLeader("e"); leads {
			t.Errorf("a candidate that has resigned leads for %v", valid)
		}
	})
}

// A candidate has two streams on one sidecar and closes both. The sidecar is partitioned before it learns that
// another candidate has been elected.
func TestIsLeader_BothStreamsClosed_IsFalse(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l, f := tc.leader(), tc.follower()
		c := candidateCommand("e", "chief", time.Minute, 1)
		older := tc.mustOpenHold(f, c, -1)
		c.AcquireAttemptID = 2
		newer := tc.mustOpenHold(f, c, -1)
		tc.net.Cut(l.name, f.name)
		newer.Close(disconnectWhileHolding)
		if _, _, leads := f.runningNode().IsLeader("e"); !leads {
			t.Error("a candidate whose older stream is open does not lead")
		}
		older.Close(disconnectWhileHolding)
		tc.eventually(time.Second, "another candidate leads", func() bool {
			out, err := l.runningNode().Do(timeoutCtx(time.Second), candidateCommand("e", "next", time.Minute, 3))
			return err == nil && out.State == lease.ClaimHolding
		})
		if _, valid, leads := f.runningNode().IsLeader("e"); leads {
			t.Errorf("a candidate that has hung up leads for %v", valid)
		}
		tc.net.HealAll()
	})
}
