package raftnode

import (
	"fmt"
	"sync"
	"testing"
	"time"
)

// Callers that send requests in a loop do not get their responses at the same moment. The Raft leader lingers briefly
// to batch them, because one log entry costs less than several.
func TestGroupCommit_RepeatedCallers_ShareEntries(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		const callers, calls = 32, 50
		l := tc.leader()
		before := l.runningNode().AppliedIndex()
		var all sync.WaitGroup
		for i := range callers {
			all.Go(func() {
				for j := range calls {
					time.Sleep(time.Duration(i) * 10 * time.Microsecond)
					tc.mustAcquire(l, lockCommand(fmt.Sprintf("l-%d-%d", i, j), fmt.Sprintf("c-%d-%d", i, j), tc.timing.MinTTL*60, 1))
				}
			})
		}
		all.Wait()
		if entries := l.runningNode().AppliedIndex() - before; entries > callers*calls/2 {
			t.Errorf("%d calls took %d log entries", callers*calls, entries)
		}
	})
}
