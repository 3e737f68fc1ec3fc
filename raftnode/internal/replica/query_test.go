package replica

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
)

func TestQueryUnlessDone_CallerAtItsShare_DelaysOnlyThatCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newTestFSM(nil)
		var results atomic.Int32
		query := func(c budget.Caller) {
			if _, ok := m.QueryUnlessDone(nil, c, lease.Query{Type: lease.QueryBarrier}, 0); ok {
				results.Add(1)
			}
		}
		wantResults := func(when string, want int32) {
			synctest.Wait()
			if got := results.Swap(0); got != want {
				t.Errorf("%s: got %d results, want %d", when, got, want)
			}
		}
		running := m.runningQueries.TryReserve("busy", maxRunningQueries*3/4)
		go query("busy")
		wantResults("above the share", 0)
		go query("other")
		wantResults("another caller", 1)
		running.Release()
		wantResults("after the earlier queries", 1)
	})
}

func TestQueryUnlessDone_Lag_RunsOneAtATimeOnlyOnFollower(t *testing.T) {
	for _, tt := range []struct {
		name       string
		lags       bool
		leaderTerm uint64
		wantWait   bool
	}{
		{"lagging follower", true, 0, true},
		{"current follower", false, 0, false},
		{"lagging leader", true, 1, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newTestFSM(nil)
				m.leaderTerm.Store(tt.leaderTerm)
				if tt.lags {
					m.lag.recordEntry(m.lag.maxAge+1, m.bootClock())
				}
				m.laggingQueryTurn <- struct{}{} // another query is running
				var finished atomic.Bool
				go func() {
					_, ok := m.QueryUnlessDone(nil, "caller", lease.Query{Type: lease.QueryBarrier}, 0)
					finished.Store(ok)
				}()
				if synctest.Wait(); finished.Load() == tt.wantWait {
					t.Errorf("finished beside another query: %t, want %t", finished.Load(), !tt.wantWait)
				}
				<-m.laggingQueryTurn
				if synctest.Wait(); !finished.Load() {
					t.Error("the query did not run after the other had finished")
				}
				if len(m.laggingQueryTurn) != 0 {
					t.Error("the query kept its turn")
				}
			})
		})
	}
}
