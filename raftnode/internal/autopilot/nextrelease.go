//go:build nextrelease

package autopilot

import (
	"os"
	"time"
)

func init() {
	if day, err := time.ParseDuration(os.Getenv("TEST_RAISE_AFTER")); err == nil {
		upgradeDelay = day
	}
}
