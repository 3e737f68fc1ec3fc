//go:build nextrelease

package autopilot

import (
	"os"
	"time"
)

func init() {
	if delay, err := time.ParseDuration(os.Getenv("TEST_RAISE_AFTER")); err == nil {
		featureLevelUpgradeDelay = delay
	}
}
