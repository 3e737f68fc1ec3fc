package cli

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/cli/internal/process"
)

func TestRoundReport_RequestToStop_CancelsUnlessSIGHUP(t *testing.T) {
	for _, sig := range []os.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT} {
		synctest.Test(t, func(t *testing.T) {
			stop := make(chan os.Signal, 1)
			h := &holdRunner{invocation: &invocation{lifecycle: &process.Lifecycle{Stop: stop}}}
			ctx, cancel := h.cancelOnSignal(t.Context())
			defer cancel()
			for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGHUP, sig} {
				stop <- s
				time.Sleep(time.Minute)
				if canceled := ctx.Err() != nil; canceled != (s == sig) {
					t.Errorf("after %v, the report is canceled: %t", s, canceled)
				}
			}
		})
	}
}
