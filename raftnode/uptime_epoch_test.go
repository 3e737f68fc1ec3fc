package raftnode

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
)

// viewBlocker rejects new forwarding connections while it is enabled. Raft and probes still work, but no node gets a
// cluster view from a new leader. It prolongs a state that normally lasts a few round trips.
type viewBlocker struct {
	peer.PlaintextSecurity
	enabled atomic.Bool
}

func (b *viewBlocker) VerifyIdentity(_ net.Conn, h peer.Hello) error {
	if b.enabled.Load() && h.Kind == peer.KindForward {
		return errors.New("forwarding connections are blocked")
	}
	return nil
}

// transferLeadershipTo makes h the Raft leader and waits until it has published a view.
func (tc *testCluster) transferLeadershipTo(h *testHost) {
	tc.t.Helper()
	n := h.runningNode()
	tc.eventually(time.Minute, h.name+" is the Raft leader", func() bool {
		if old := tc.leader(); old != nil && old != h {
			inst := old.runningNode().replica.Instance()
			c, _ := inst.Configuration()
			for _, s := range c.Servers {
				if s.ID == n.raftID() {
					_ = inst.Raft.LeadershipTransferToServer(s.ID, s.Address).Error() // retried
				}
			}
		}
		term, view := n.replica.ActiveLeaderTerm(), n.peers.View()
		return term != nil && view != nil && view.Term == term.Term
	})
}

// runWithTwoEpochs runs f in a cluster whose leader was elected right after a restart. That leader has started an epoch
// which the other nodes do not know. Afterward, all nodes must be running in one epoch.
func runWithTwoEpochs(t *testing.T, timing Timing, f func(tc *testCluster, restarted *testHost)) {
	views := &viewBlocker{}
	runCluster(t, 3, func(tc *testCluster) {
		epochOf := func(h *testHost) string { return h.runningNode().peers.View().UptimeEpoch.ID }
		tc.sleep(5 * time.Second)
		restarted := tc.follower()
		restarted.kill()
		views.enabled.Store(true)
		restarted.start()
		tc.sleep(2 * time.Second)
		tc.transferLeadershipTo(restarted)
		if epochOf(restarted) == epochOf(tc.follower()) {
			tc.t.Fatal("the restarted leader did not start an epoch")
		}

		f(tc, restarted)

		views.enabled.Store(false)
		tc.sleep(10 * time.Second)
		tc.awaitReady()
		for _, h := range tc.hosts {
			if got, want := epochOf(h), epochOf(tc.leader()); got != want {
				tc.t.Errorf("%s is in epoch %s, want %s", h.name, got, want)
			}
		}
	}, func(tc *testCluster) {
		tc.timing = timing
		tc.configureDeps = func(d *Deps) { d.Security = views }
	})
}

// An isolated leader does not step down until its lease times out. Meanwhile, the others continue the older epoch.
func TestUptimeEpoch_RestartedLeaderIsIsolated_NoNodeExits(t *testing.T) {
	for _, timing := range selectCases([]Timing{WANTiming, LANTiming, FastTiming}) {
		for _, isolation := range selectCases([]time.Duration{5 * time.Second, 3 * time.Second, 7 * time.Second}) {
			t.Run(fmt.Sprint(timing.Name, " for ", isolation), func(t *testing.T) {
				runWithTwoEpochs(t, timing, func(tc *testCluster, restarted *testHost) {
					tc.isolate(restarted)
					tc.sleep(isolation)
					tc.net.HealAll()
					tc.sleep(10 * time.Second)
				})
			})
		}
	}
}

// Each leader revives its own epoch, so the two epochs take turns for longer than splitbrain.CloneConfirmDelay.
func TestUptimeEpoch_LeadersAlternate_NoNodeExits(t *testing.T) {
	for _, turn := range selectCases([]time.Duration{2 * time.Second, 500 * time.Millisecond, 5 * time.Second}) {
		t.Run(fmt.Sprint("every ", turn), func(t *testing.T) {
			runWithTwoEpochs(t, FastTiming, func(tc *testCluster, restarted *testHost) {
				leaders := []*testHost{tc.follower(), restarted}
				for i := range int(20 * time.Second / turn) {
					tc.sleep(turn)
					tc.transferLeadershipTo(leaders[i%2])
				}
			})
		})
	}
}

// The restarted voters start a new epoch. If the proxy kept the old one, it would take them for a clone forever.
func TestUptimeEpoch_AllVotersRestart_SurvivingProxyRejoins(t *testing.T) {
	runCluster(t, 4, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 0, 1)
		tc.sleep(5 * time.Second)
		proxy := tc.hostWithRole(Proxy)
		tc.isolate(proxy)
		voters := slices.DeleteFunc(slices.Clone(tc.hosts), func(h *testHost) bool { return h == proxy })
		oldLeader := tc.leader()
		for _, h := range voters {
			h.kill()
		}
		for _, h := range voters {
			if h != oldLeader { // so that the proxy has to search
				h.start()
			}
		}
		tc.sleep(15 * time.Second)
		tc.net.HealAll()
		tc.eventually(time.Minute, "the proxy joins the new epoch", func() bool {
			return proxy.runningNode().peers.View().LeaderID == tc.leader().runningNode().self.ID
		})
	}, withThreeVoters(0))
}
