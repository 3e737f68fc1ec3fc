package raftnode

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// A client waits at a sidecar that crashes and repeats the call at another one with the same lease.
// When it is told that others hold the lock, it must be out of the queue, whether it waited or not.
func TestWaitTimeout_AfterSidecarCrash_LeavesQueue(t *testing.T) {
	for _, c := range []struct {
		wait time.Duration
		want lease.Code
	}{{2 * time.Second, lease.WaitTimeout}, {0, lease.LockHeld}} {
		t.Run(string(c.want), func(t *testing.T) {
			inFakeTime(t, 3, func(w *world) {
				w.mustHold(w.leader(), lockCommand("a", "x", time.Hour, 1))
				first := w.follower()
				gone := lockCommand("a", "gone", 15*time.Second, 11)
				first.background(within(time.Minute), gone, 30*time.Second)
				w.queued("a", 1)
				first.crash()
				gone.Attempt = 12
				out, err := w.leader().up().Acquire(within(time.Minute), gone, c.wait)
				if err != nil || out.Code != c.want {
					t.Fatalf("%+v, %v", out, err)
				}
				if info := w.look("a"); info.QueueLength != 0 {
					t.Errorf("still in the queue: %+v", info.Queue)
				}
				w.mustRelease(w.leader(), "a", "x")
				w.mustHold(w.leader(), lockCommand("a", "next", 15*time.Second, 1))
			})
		})
	}
}

// The history must accept such an answer: the log says wait_timeout, and the caller did not wait.
func TestHistory_CallWithoutWait_IsOfTheLog(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		w.mustHold(w.leader(), lockCommand("a", "x", time.Hour, 1))
		c := &client{w: w, h: newHistory(), name: "client"}
		first, gone := w.follower(), lockCommand("a", "gone", 15*time.Second, 0)
		first.background(within(time.Minute), gone, 30*time.Second)
		w.queued("a", 1)
		first.crash()
		if got := c.sayAt(w.leader(), w.leader().up(), gone, 0, 0); got.code() != lease.LockHeld {
			t.Fatalf("%+v, %v", got.out, got.err)
		}
		c.h.check(t, w.ledger)
	})
}

// A hold that will not wait leaves the queue, too.
func TestHold_WithoutWaitAfterSidecarCrash_LeavesQueue(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		w.mustHold(w.leader(), lockCommand("a", "x", time.Hour, 1))
		first := w.follower()
		if _, _, err := first.up().Hold(within(time.Second), lockCommand("a", "gone", time.Minute, 11), -1); err != nil {
			t.Fatal(err)
		}
		w.queued("a", 1)
		first.crash()
		h, out, err := w.leader().up().Hold(within(time.Second), lockCommand("a", "gone", time.Minute, 12), 0)
		if err != nil || h != nil || out.Code != lease.LockHeld {
			t.Fatalf("%+v, %v", out, err)
		}
		if info := w.look("a"); info.QueueLength != 0 {
			t.Errorf("still in the queue: %+v", info.Queue)
		}
	})
}

// A client repeats its call elsewhere, and the wait of the first one ends. The lease is still in
// the queue, so that one must not be told otherwise.
func TestWaitTimeout_LaterAttemptWaits_IsUnknown(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		w.mustHold(w.leader(), lockCommand("a", "x", time.Hour, 1))
		first := w.follower().background(within(time.Minute), lockCommand("a", "b", time.Minute, 1), 2*time.Second)
		w.queued("a", 1)
		second := w.leader().background(within(time.Minute), lockCommand("a", "b", time.Minute, 2), 30*time.Second)
		var made *Error
		if got := <-first; !errors.As(got.err, &made) || made.Code != OutcomeUnknown {
			t.Errorf("%+v, %v", got.out, got.err)
		}
		w.queued("a", 1)
		w.mustRelease(w.leader(), "a", "x")
		w.wantGrant(second, time.Second, "the later attempt")
	})
}

// closing is the context of a request whose client closes its sending side right after the command
// took effect.
type closing struct {
	context.Context
	closed *atomic.Bool
}

func (c closing) Err() error {
	if c.closed.Load() {
		return context.Canceled
	}
	return c.Context.Err()
}

// A grant that is being given back must not be reported as held: the client may still read.
func TestHangUp_DuringGrant_IsNotToldHeld(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		n := w.leader().up()
		for _, space := range []lease.Space{lease.Locks, lease.Elections} {
			closed := new(atomic.Bool)
			n.replica.Watchers.Add(replica.Watch{Key: replica.Key{Space: space, Name: "l"}}, func() { closed.Store(true) })
			ctx := closing{within(5 * time.Second), closed}
			c := lockCommand("l", "first-"+space.String(), time.Minute, 1)
			c.Space, c.Wait = space, space == lease.Elections
			acquire := n.Do
			if space == lease.Locks {
				acquire = func(ctx context.Context, c lease.Command) (locks.Outcome, error) { return n.Acquire(ctx, c, 0) }
			}
			var made *Error
			if out, err := acquire(ctx, c); !errors.As(err, &made) || made.Code != OutcomeUnknown {
				t.Errorf("%v: told %v, %v", space, out.Standing, err)
			}
			w.sleep(time.Second)
			c = lockCommand("l", "second-"+space.String(), time.Minute, 2)
			c.Space = space
			if second, err := n.Do(within(5*time.Second), c); err != nil || second.Standing != lease.Holding {
				t.Errorf("%v: the grant was not given back: %+v, %v", space, second, err)
			}
		}
	})
}
