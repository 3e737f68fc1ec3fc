package raftnode

import (
	"fmt"
	"testing"
	"time"
)

// Without pacing, these nodes open about 49,000 connections (issue 68).
func TestLargeCluster_FortyNodesStartTogether_OpenFewConnections(t *testing.T) {
	for _, expect := range selectCases([]int{3, 40}) {
		t.Run(fmt.Sprint("expect ", expect), func(t *testing.T) {
			traffic := new(peerTraffic)
			start := time.Time{}
			runCluster(t, 40, func(tc *testCluster) {
				took := time.Since(start)
				tc.sleep(2 * time.Second) // include the first rounds of discovery
				conns := traffic.conns.Load()
				tc.t.Logf("%d connections; ready after %v", conns, took)
				if conns > 4870 {
					tc.t.Error("want at most 4870 connections")
				}
			}, func(tc *testCluster) {
				start = time.Now()
				tc.timing = LANTiming
				tc.configure = func(c *Config) { c.BootstrapExpect, c.MaxVoters = expect, 3 }
				tc.configureDeps = func(d *Deps) { d.Network = countingNetwork{d.Network, traffic} }
			})
		})
	}
}
