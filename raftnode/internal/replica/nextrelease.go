//go:build nextrelease

package replica

import "time"

func init() { snapshotCheckInterval, snapshotThresholdEntries = 500*time.Millisecond, 100 }
