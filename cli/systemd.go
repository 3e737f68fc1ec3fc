package cli

import (
	"context"
	"os"
	"strconv"
	"time"

	"github.com/sidelock/sidelock/internal/systemd"
)

// feedWatchdog sends pings to systemd's watchdog until ctx ends, if the watchdog is for this process.
// `run` and `elect` send them only while no command runs that could.
func feedWatchdog(ctx context.Context, env environment) {
	interval, err := strconv.Atoi(env["WATCHDOG_USEC"])
	if pid := env["WATCHDOG_PID"]; err != nil || interval <= 0 || pid != "" && pid != strconv.Itoa(os.Getpid()) {
		return
	}
	ping := func() bool {
		_ = systemd.Notify("WATCHDOG=1") // if this fails, systemd restarts the service
		return false
	}
	repeat(ctx, time.Duration(interval)*time.Microsecond/2, ping)
	ping() // so that the command has a whole interval for its first one
}
