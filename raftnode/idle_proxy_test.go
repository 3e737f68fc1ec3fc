// These tests cover what an idle proxy costs, and that its slower pings delay no holder and no request.

package raftnode

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/forward"
	"github.com/sidelock/sidelock/raftnode/locks"
	"github.com/sidelock/sidelock/raftnode/membership/liveness"
)

// campaign opens a hold on the election "mail" through h.
func (tc *testCluster) campaign(h *testHost) locks.Hold {
	c := lockCommand("mail", h.name, 15*time.Second, 1)
	c.Kind = lease.KindElection
	return tc.mustOpenHold(h, c, -1)
}

func TestIdleProxy_Standbys_SendLittleAndWriteNothing(t *testing.T) {
	const nodes, seconds = 12, 35
	runLargeCluster(t, nodes, func(tc *testCluster, proxies []*testHost, traffic *peerTraffic) {
		tc.startIdleElection()
		path := filepath.Join(proxies[0].dir, "peers.json")
		before, _ := os.ReadFile(path)
		conns, writes, bytes := traffic.during(func() { tc.sleep(seconds * time.Second) })
		if writes/(nodes*seconds) > 3 || bytes/(nodes*seconds) > 500 || conns > 6 { // voters prewarm their connections
			tc.t.Errorf("got %d writes and %d bytes per second and node, and %d new connections; want at most 3, 500 and 6",
				writes/(nodes*seconds), bytes/(nodes*seconds), conns)
		}
		if after, _ := os.ReadFile(path); len(before) == 0 || string(after) != string(before) {
			tc.t.Errorf("peers.json changed from %q to %q", before, after)
		}
	})
}

func TestIdleProxy_LeaderFallsSilent_OnlyStandbysNoticeLater(t *testing.T) {
	const prompt = 500*time.Millisecond + 20*time.Millisecond // the heartbeat timeout, and one poll
	acquire := func(h *testHost) {
		h.acquireAsync(timeoutCtx(5*time.Second), lockCommand("a", "client", time.Hour, 2), 0)
	}
	for _, c := range []struct {
		name          string
		before, after func(*testHost)
		limit         time.Duration
	}{
		{"holder", func(h *testHost) { h.cluster.campaign(h) }, func(*testHost) {}, prompt},
		{"waiter", func(h *testHost) {
			h.cluster.mustAcquire(h.cluster.hosts[0], lockCommand("b", "holder", time.Hour, 1))
			h.cluster.mustOpenHold(h, lockCommand("b", "waiter", time.Hour, 1), -1)
		}, func(*testHost) {}, prompt},
		{"request", func(*testHost) {}, acquire, prompt},
		{"standby", func(h *testHost) {
			h.cluster.campaign(h.cluster.hosts[0])
			h.cluster.campaign(h)
		}, func(*testHost) {}, prompt + forward.IdlePingInterval - forward.PingInterval},
	} {
		for phase := time.Duration(0); phase < time.Second; phase += forward.PingInterval * 5 / 4 {
			t.Run(fmt.Sprint(c.name, " after ", phase), func(t *testing.T) {
				runLargeCluster(t, 4, func(tc *testCluster, proxies []*testHost, traffic *peerTraffic) {
					c.before(proxies[0])
					tc.sleep(2*time.Second + phase)
					tc.net.Partition(proxies[0].name, tc.leader().name)
					c.after(proxies[0])
					conns := traffic.conns.Load()
					tc.eventually(c.limit, "the proxy asks another member", func() bool { return traffic.conns.Load() > conns })
				})
			})
		}
	}
}

func TestIdleProxy_StandbyIsElected_NoticesSilentLeaderPromptly(t *testing.T) {
	for phase := time.Duration(0); phase < time.Second; phase += forward.PingInterval * 5 / 4 {
		t.Run(fmt.Sprint("after ", phase), func(t *testing.T) {
			runLargeCluster(t, 4, func(tc *testCluster, proxies []*testHost, traffic *peerTraffic) {
				first, standby := tc.campaign(tc.hosts[0]), tc.campaign(proxies[0])
				tc.sleep(2*time.Second + phase)
				first.Close(disconnectWhileHolding)
				tc.awaitHoldState(standby, lease.ClaimHolding, time.Second, "the standby is elected")
				tc.net.Partition(proxies[0].name, tc.leader().name)
				conns := traffic.conns.Load()
				tc.eventually(LANTiming.HeartbeatTimeout+20*time.Millisecond, "the proxy asks another member", func() bool {
					return traffic.conns.Load() > conns
				})
			})
		})
	}
}

func TestIdleProxy_NodeFallsSilent_IsNoLongerReportedAsConnected(t *testing.T) {
	runLargeCluster(t, 5, func(tc *testCluster, proxies []*testHost, _ *peerTraffic) {
		for _, silent := range []*testHost{proxies[1], tc.follower()} {
			tc.sleep(3 * time.Second)
			tc.isolate(silent)
			tc.eventually(liveness.DisconnectTimeout, silent.name+" is disconnected", func() bool {
				m, _ := proxies[0].memberNamed(silent.name)
				return !m.ConnectedToLeader
			})
		}
	})
}

// The proxies are the only witnesses if all voters are restored from a backup.
func TestIdleProxy_GrantThroughAnyNode_LearnsLogIndexThatCoversIt(t *testing.T) {
	runLargeCluster(t, 4, func(tc *testCluster, proxies []*testHost, _ *peerTraffic) {
		leader := tc.leader().runningNode()
		for _, h := range tc.hosts {
			tc.sleep(3 * time.Second)
			tc.mustAcquire(h, lockCommand(h.name, h.name, time.Hour, 1))
			index := leader.replica.LastCommandIndex()
			tc.eventually(liveness.ContactTTL, "the proxy knows of the grant through "+h.name, func() bool {
				return proxies[0].runningNode().peers.Get(leader.self.ID).Incarnation.CommitIndex >= index
			})
		}
	})
}
