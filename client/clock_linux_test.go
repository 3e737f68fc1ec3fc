package client

import (
	"testing"
	"time"
)

func TestLock_WallClockSetForward_StaysHeld(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		ahead := time.Duration(0)
		c := s.newClient()
		c.now = func() dualClockInstant {
			t := time.Now()
			return dualClockInstant{mono: t, boot: bootClock(t.Add(ahead))} // simulate setting only the wall clock
		}
		l, _ := s.acquireLock(background, c, LockOptions{})
		ahead = time.Hour
		if v := l.validFor(); v < 10*time.Second { // almost no real time has passed
			t.Errorf("after the wall clock jumped forward, the lock is valid for %s, want about 15s", v)
		}
		s.releaseLock(l)
	})
}

func TestBootClock_Advances(t *testing.T) {
	began := now()
	<-time.After(20 * time.Millisecond)
	if passed := now().boot - began.boot; passed < 15*time.Millisecond || passed > time.Minute {
		t.Errorf("boot clock advanced by %s, want about 20ms", passed)
	}
}
