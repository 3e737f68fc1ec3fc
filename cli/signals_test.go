package cli

import (
	"context"
	"errors"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestSignals_FirstCancelsSecondForces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals, forced := make(chan os.Signal, 2), 0
		ctx, stop := withSignalCancel(context.Background(), signals, func() { forced++ })
		synctest.Wait()
		if ctx.Err() != nil {
			t.Fatal("stopped without a signal")
		}
		signals <- syscall.SIGTERM
		<-ctx.Done()
		synctest.Wait()
		if forced != 0 {
			t.Error("a single signal forced an immediate exit")
		}
		signals <- os.Interrupt
		synctest.Wait()
		if forced != 1 {
			t.Error("a second signal must")
		}
		stop()
	})
}

// timeout(1) signals its child and then its process group, which includes the child.
func TestSignals_ImmediateDuplicate_IsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals, forced := make(chan os.Signal, 2), 0
		ctx, stop := withSignalCancel(context.Background(), signals, func() { forced++ })
		signals <- syscall.SIGTERM
		signals <- syscall.SIGTERM
		synctest.Wait()
		if forced != 0 {
			t.Error("a duplicate signal was treated as a second signal")
		}
		if why := context.Cause(ctx); why.Error() != "got SIGTERM" || !errors.Is(why, context.Canceled) {
			t.Errorf("context cause = %v, want a cancellation by SIGTERM", why)
		}
		time.Sleep(time.Second)
		signals <- syscall.SIGTERM
		synctest.Wait()
		if forced != 1 {
			t.Error("a later signal did not force an exit")
		}
		stop()
	})
}

func TestSignals_Stop_LeaksNoGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // fails if a goroutine is left
		ctx, stop := withSignalCancel(context.Background(), make(chan os.Signal), func() { t.Error("no signal came") })
		stop()
		<-ctx.Done()
	})
}
