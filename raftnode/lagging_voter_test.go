package raftnode

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
)

// startWriteLoad acquires 60 locks a second on the Raft leader, each with 4 KB of metadata, until stop is called.
func (tc *testCluster) startWriteLoad() (stop func()) {
	leader := tc.leader()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for n := 0; ctx.Err() == nil; n++ {
			c := lockCommand("large", fmt.Sprint("w", n), time.Second, 1)
			c.Metadata = []lease.MetadataPair{{Key: "k", Value: strings.Repeat("x", 4000)}}
			_, _ = leader.runningNode().Do(timeoutCtx(5*time.Second), c)
			time.Sleep(15 * time.Millisecond)
		}
	}()
	return func() { cancel(); <-ended }
}

// throttleHost limits a host's links to 1 Mbit/s, which is half of what startWriteLoad needs. Pings and heartbeats
// still pass.
func (tc *testCluster) throttleHost(h *testHost) {
	for _, o := range tc.otherHostNames(h) {
		tc.net.LimitBandwidth(o, h.name, 1_000_000/8)
		tc.net.ResetConns(o, h.name) // new connections buffer less
	}
}

// The new leader needs the lagging voter for a quorum, and no node evaluates member health until it has one. The
// previous leader is dead, so its health reports no longer count.
func TestLaggingVoter_NewLeaderNotReady_NoNodeReportsAvailable(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		leader, behind := tc.leader(), tc.follower()
		stop := tc.startWriteLoad()
		tc.sleep(3 * time.Second)
		tc.throttleHost(behind)
		tc.sleep(8 * time.Second)
		stop()
		leader.crash()
		unled := 0
		for range 100 {
			tc.sleep(100 * time.Millisecond)
			if tc.leader() != nil {
				break
			}
			if unled++; unled < 15 {
				continue
			}
			for _, h := range tc.hosts {
				if h == leader {
					continue
				}
				if st := h.runningNode().Status(); st.Health.Available {
					t.Fatalf("after %d00 ms, %s is available, want unavailable: %s", unled, h.name, st.Health.Text())
				}
			}
		}
		if unled < 20 {
			t.Errorf("another one led after %d00 ms", unled)
		}
	}, func(tc *testCluster) { tc.timing = LANTiming })
}
