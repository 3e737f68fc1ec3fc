package client

import (
	"testing"
	"time"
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
