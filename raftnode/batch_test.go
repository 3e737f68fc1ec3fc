package raftnode

import (
	"fmt"
	"sync"
	"testing"
	"time"
)

// Callers that call again and again are not answered at the same moment. The Raft leader waits a little
// for all of them, because one log entry for all costs less than several.
func TestLeadership_CallersReturn_ShareEntries(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		const callers, calls = 32, 50
		l := w.leader()
		before := l.up().Index()
		var all sync.WaitGroup
		for i := range callers {
			all.Go(func() {
				for j := range calls {
					time.Sleep(time.Duration(i) * 10 * time.Microsecond)
					w.mustHold(l, lockCommand(fmt.Sprintf("l-%d-%d", i, j), fmt.Sprintf("c-%d-%d", i, j), w.timing.MinTTL*60, 1))
				}
			})
		}
		all.Wait()
		if entries := l.up().Index() - before; entries > callers*calls/2 {
			t.Errorf("%d calls took %d log entries", callers*calls, entries)
		}
	})
}
