package client

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

func TestLockAll_MinuteOver_EntersQueuesAgain(t *testing.T) {
	in(t, func(t *testing.T, s *sidecar) {
		var retries int
		c := s.client(WithOnRetry(func(error) { retries++ }))
		granted := make(chan *Lock, 1)
		go func() {
			l, err := c.LockAll(background, []string{"a", "b"}, HoldOptions{})
			if err != nil {
				t.Error(err)
			}
			granted <- l
		}()
		first := s.next("POST /v1/holds")
		for range 12 { // a minute
			first.queued(1)
			time.Sleep(5 * time.Second)
		}
		first.say(`{"event":"lost","reason":"wait_timeout"}`)
		first.finish()
		left := time.Now()
		second := s.next("POST /v1/holds")
		if pause := time.Since(left); pause != turnOfOthers {
			t.Errorf("it keeps the free lock from others again after %v", pause)
		}
		second.held(7, 15000)
		l := <-granted
		if l.Name() != "a,b" || l.Token() != 7 || retries != 0 {
			t.Errorf("%v after %d retries", l, retries)
		}
		released := make(chan error, 1)
		go func() { released <- l.Release(background) }()
		s.next("DELETE /v1/locks/a").released()
		if err := <-released; err != nil {
			t.Error(err)
		}
	})
}

// TestLockAll_OppositeOrder_NeverDeadlocks takes the same locks in both orders, through two
// sidecars.
func TestLockAll_OppositeOrder_NeverDeadlocks(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 3)
	var all sync.WaitGroup
	var inside sync.Mutex
	for i, names := range [][]string{{"a", "b"}, {"b", "a"}, {"c", "b"}, {"b"}} {
		c := of(t, g.Nodes[i%3])
		all.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for range 20 {
				l, err := c.LockAll(ctx, names, HoldOptions{})
				if err != nil {
					t.Error(err)
					return
				}
				if !inside.TryLock() { // all of them need b
					t.Error("two hold it")
					return
				}
				inside.Unlock()
				mustRelease(t, l)
			}
		})
	}
	all.Wait()
	c := of(t, g.Nodes[0])
	l := mustHold(t, c, "b", LockOptions{})
	if _, err := c.TryLockAll(t.Context(), []string{"a", "b"}, HoldOptions{}); !errors.Is(err, ErrHeld) {
		t.Errorf("without waiting: %v", err)
	}
	mustRelease(t, l)
}
