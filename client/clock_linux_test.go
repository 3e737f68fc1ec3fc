package client

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestLock_WallClockSetForward_StaysHeld(t *testing.T) {
	runWithFakeSidecar(t, func(t *testing.T, s *fakeSidecar) {
		ahead := time.Duration(0)
		c := s.newClient()
		c.now = func() dualClockInstant {
			// Simulate setting only the wall clock. Rounding removes the real time between the two readings.
			i := now()
			i.boot += (bootClock(i.mono.Add(ahead)) - bootClock(i.mono)).Round(time.Hour)
			return i
		}
		l, _ := s.acquireLock(background, c, LockOptions{})
		ahead = time.Hour
		if v := l.validFor(); v < 10*time.Second {
			t.Errorf("after the wall clock jumped forward, the lock is valid for %s, want about 15s", v)
		}
		s.releaseLock(l)
	})
}

func TestBootClock_Advances(t *testing.T) {
	began := now()
	<-time.After(20 * time.Millisecond)
	ended := now()
	if passed := ended.boot - began.boot; passed < 15*time.Millisecond || passed > testenv.Timeout {
		t.Errorf("boot clock advanced by %s, want about 20ms", passed)
	}
	if ended.boot == time.Duration(ended.mono.UnixNano()) {
		t.Error("the boot clock is the wall clock, as it should be only in fake time")
	}
}

// Programs that use package clienttest are tested in fake time.
func TestClock_SynctestBubble_IgnoresRealTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := now()
		for start := bootClock(began.mono); bootClock(began.mono)-start < 5*time.Millisecond; {
			runtime.Gosched()
		}
		time.Sleep(time.Millisecond)
		if passed := now().since(began); passed != time.Millisecond {
			t.Errorf("the clock advanced by %v in 1ms of fake time", passed)
		}
	})
}
