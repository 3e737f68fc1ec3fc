package raftnode

import (
	"context"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// pausedContext is a context that calls pause on the first call to Done, which blocks a function that selects on it.
type pausedContext struct {
	context.Context
	once  sync.Once
	pause func()
}

func (c *pausedContext) Done() <-chan struct{} {
	c.once.Do(c.pause)
	return c.Context.Done()
}

// restartRaft restarts raft on a node and returns while its state is still empty.
func (tc *testCluster) restartRaft(n *Node) {
	tc.t.Helper()
	old := n.replica.Instance()
	n.membership.RequestRaftRestart("test")
	tc.eventually(10*time.Second, "an empty state", func() bool {
		m := n.replica.Instance()
		return m != nil && m != old && n.replica.LastCommandIndex() == 0
	})
}

// After the leader has confirmed its leadership for a query, the query is paused until Raft has restarted on that
// node, which empties the state.
func TestQuery_RaftRestartsAfterReadIndex_ReturnsHeldLock(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		leader := tc.leader()
		tc.mustAcquire(leader, lockCommand("held", "client", time.Minute, 1))
		ctx := &pausedContext{Context: timeoutCtx(20 * time.Second), pause: func() {
			tc.sleep(100 * time.Millisecond) // time for the leadership check
			tc.restartRaft(leader.runningNode())
		}}
		a, _, err := leader.runningNode().Query(ctx, lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: "held"},
			locks.Linearizable)
		if err != nil || a.Resource == nil || a.Resource.HolderCount != 1 {
			t.Errorf("read of a held lock: got %+v at index %d, error %v; want one holder", a.Resource, a.Index, err)
		}
	})
}

// Local reads and claim counts get the Raft instance first and the state second, so Raft can stop in between.
func TestReadUntil_RaftStopped_DoesNotReadState(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		n := tc.follower().runningNode()
		m := n.replica.Instance()
		if !n.replica.ReadStateUnlessDone(m.Done(), func(*lease.State) {}) {
			t.Error("a running member's state is not read")
		}
		n.membership.RequestRaftRestart("test")
		tc.eventually(10*time.Second, "raft runs again", func() bool {
			return n.replica.Instance() != nil &&
				n.replica.Instance() != m
		})
		if n.replica.ReadStateUnlessDone(m.Done(), func(*lease.State) { t.Error("the state of a stopped member is read") }) {
			t.Error("a stopped member's state counts as read")
		}
	})
}

// hangTransfer makes Raft's next shutdown take two seconds, as if a leadership transfer were hanging.
func hangTransfer(m *replica.Instance) {
	transfer := reflect.ValueOf(m).Elem().FieldByName("transferSem")
	*(*chan struct{})(transfer.Addr().UnsafePointer()) <- struct{}{}
}
