package locker_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/clienttest"
	"github.com/sidelock/sidelock/client/locker"
)

func TestRenewLockLease_MaxHoldExceeded_DoesNotReacquire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := locker.New(clienttest.New(t).Client(), "certs.", client.LockOptions{MaxHold: time.Minute})
		if err := l.Lock(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = l.Unlock(t.Context(), "a") }()
		<-time.After(time.Minute + time.Second)
		if err := l.RenewLockLease(t.Context(), "a", 0); !errors.Is(err, client.ErrLost) {
			t.Errorf("error = %v, want ErrLost", err)
		}
	})
}
