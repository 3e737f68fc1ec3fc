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

// pausedContext is a context that runs pause at the first use of Done. A function that selects on
// it is held up there.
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
func (w *world) restartRaft(n *Node) {
	w.t.Helper()
	old := n.replica.Member()
	n.group.Restart("test")
	w.eventually(10*time.Second, "an empty state", func() bool {
		m := n.replica.Member()
		return m != nil && m != old && n.replica.Applied() == 0
	})
}

// A query that the leader has confirmed is paused until raft has been restarted there, which
// empties the state.
func TestQuery_RaftRestartsAfterConfirmation_AnswersHeldLock(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		leader := w.leader()
		w.mustHold(leader, lockCommand("held", "client", time.Minute, 1))
		ctx := &pausedContext{Context: within(20 * time.Second), pause: func() {
			w.sleep(100 * time.Millisecond) // a round of confirmation
			w.restartRaft(leader.up())
		}}
		a, _, err := leader.up().Query(ctx, lease.Query{Kind: lease.QueryName, Space: lease.Locks, Name: "held"},
			locks.Linearizable)
		if err != nil || a.Info == nil || a.Info.HolderCount != 1 {
			t.Errorf("a held lock is answered as %+v at index %d, %v", a.Info, a.Index, err)
		}
	})
}

// Local reads and the count of what is held through a sidecar take the member first and the state
// second.
func TestReadUntil_MemberStopped_LeavesStateAlone(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		n := w.follower().up()
		m := n.replica.Member()
		if !n.replica.ReadUntil(m.Down(), func(*lease.State) {}) {
			t.Error("a running member's state is not read")
		}
		n.group.Restart("test")
		w.eventually(10*time.Second, "raft runs again", func() bool {
			return n.replica.Member() != nil &&
				n.replica.Member() != m
		})
		if n.replica.ReadUntil(m.Down(), func(*lease.State) { t.Error("the state of a stopped member is read") }) {
			t.Error("a stopped member's state counts as read")
		}
	})
}

// hangTransfer makes raft's next shutdown take two seconds, as if a transfer of leadership hung.
func hangTransfer(m *replica.Member) {
	transfer := reflect.ValueOf(m).Elem().FieldByName("transfer")
	*(*chan struct{})(transfer.Addr().UnsafePointer()) <- struct{}{}
}
