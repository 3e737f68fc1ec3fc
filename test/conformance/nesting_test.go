//go:build e2e

package conformance

import "testing"

// A client cannot tell whether the holder is waiting for the other task.
func TestRule4_LongWaitForOwnGrant_Warns(t *testing.T) {
	_, all := startWithSingleNode(t)
	for _, p := range all {
		p.acquire("parent", p.lockName("own"), longTTL)
		p.send("lock", "child", p.lockName("own"), "-", longTTL)
	}
	for _, p := range all {
		p.awaitLog(p.lockName("own"), "deadlock")
		p.wantSlogWarning(p.lockName("own"))
	}
}
