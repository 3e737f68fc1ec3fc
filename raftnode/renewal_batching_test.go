package raftnode

import (
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// withSlowSyncs makes each sync take a millisecond. In fake time, that is enough for all concurrent requests to
// queue up behind it.
func withSlowSyncs(tc *testCluster) {
	tc.beforeEachSync(func(bool) { time.Sleep(time.Millisecond) })
}

// The disk cost of a renewal falls as the load rises.
func TestRenewals_Concurrent_ShareLogEntries(t *testing.T) {
	const renewals, maxEntries = 1000, 20
	runCluster(t, 3, func(tc *testCluster) {
		l := tc.leader()
		tc.mustAcquire(l, lockCommand("l", "holder", tc.timing.MinTTL*60, 1))
		before := l.runningNode().AppliedIndex()
		var all sync.WaitGroup
		for i := range renewals {
			through := tc.hosts[i%len(tc.hosts)].runningNode()
			all.Go(func() {
				c := lease.Command{Op: lease.OpRenew, Kind: lease.KindLock, Name: "l", Lease: leaseIDFor("holder")}
				if out, err := through.Do(timeoutCtx(tc.timing.MinTTL), c); err != nil || out.Code != lease.OK {
					t.Errorf("%s, %v", out.Code, err)
				}
			})
		}
		all.Wait()
		if n := l.runningNode().AppliedIndex() - before; n > maxEntries {
			t.Errorf("%d renewals took %d log entries, at most %d are expected", renewals, n, maxEntries)
		}
	}, withSlowSyncs)
}
