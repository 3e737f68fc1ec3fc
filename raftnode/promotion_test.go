package raftnode

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
)

// A cluster has three nodes with persistent disks and two without. The three are upgraded as documented, with 8s of
// downtime each. Then both ephemeral nodes, which run on spot instances, are lost at the same time.
func TestPromotion_MixedClusterUpgraded_PersistentNodesVote(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		durable := slices.Clone(tc.hosts)
		var ephemeralHosts []*testHost
		for _, name := range []string{"e1", "e2"} {
			ephemeralHosts = append(ephemeralHosts, tc.joinNode(name, func(c *Config) { c.Ephemeral, c.NonVoters = true, 2 }))
		}
		tc.awaitRoles(30*time.Second, 3, 2, 0)
		for _, h := range durable {
			tc.sleep(10 * time.Second)
			h.stop()
			tc.sleep(8 * time.Second)
			h.start()
			tc.awaitRoles(30*time.Second, 3, 2, 0)
		}
		for _, h := range ephemeralHosts { // the Raft leader is replaced too
			if tc.roles()[h.name] == Voter && h != tc.leader() {
				tc.makeLeader(h)
				break
			}
		}
		t.Logf("after the upgrade: %v", tc.roles())
		took := tc.eventually(3*time.Minute, "all with disks vote", func() bool {
			roles := tc.roles()
			return roles["n1"] == Voter && roles["n2"] == Voter && roles["n3"] == Voter
		})
		t.Logf("all with disks vote %v after the upgrade", took)
		tc.awaitRoles(10*time.Second, 3, 2, 0)
		for _, h := range ephemeralHosts {
			h.crash()
		}
		begin := time.Now()
		tc.mustAcquire(durable[0], lockCommand("nightly", "first", time.Hour, 1))
		if took := time.Since(begin); took > 100*time.Millisecond {
			t.Errorf("a lock is granted after %v", took)
		}
	}, withThreeVoters(2), func(tc *testCluster) { tc.timing = LANTiming })
}

// Twelve nodes can reach the cluster, but a firewall or NAT keeps the cluster from reaching them. One more node is
// reachable.
func TestPromotion_ProxiesBehindFirewall_AreNotPromoted(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		core := slices.Clone(tc.hosts)
		for i := range 12 {
			name := fmt.Sprint("nat", i)
			for _, h := range core {
				tc.net.RejectDials(h.name, name)
			}
			for k := range 12 {
				tc.net.RejectDials(fmt.Sprint("nat", k), name)
			}
			tc.joinNode(name, func(c *Config) { c.NonVoters = 2 })
		}
		tc.joinNode("open", func(c *Config) { c.NonVoters = 2 })
		tc.awaitRoles(30*time.Second, 3, 1, 12)
		dials := tc.net.DialCount()
		tc.sleep(time.Minute)
		if n := (tc.net.DialCount() - dials) / 60; n > 5 {
			t.Errorf("%d dials a second", n)
		}
		tc.awaitRoles(time.Second, 3, 1, 12)
		if tc.roles()["open"] != NonVoter {
			t.Errorf("got roles %v, want the reachable node to be a non-voter", tc.roles())
		}
	}, withThreeVoters(2), func(tc *testCluster) { tc.timing = LANTiming })
}

// A new node's peer port opens late, as happens with the network policy of a new pod. Until the node replaces a dead
// voter, the cluster cannot tolerate another failure.
func TestPromotion_PeerPortOpensLate_PromotesQuickly(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.follower().crash()
		for _, h := range slices.Clone(tc.hosts) {
			tc.net.RejectDials(h.name, "late")
		}
		tc.joinNode("late", nil)
		tc.sleep(10 * time.Second) // by now the dead voter is due to be replaced
		if role := tc.roles()["late"]; role != Proxy {
			t.Fatalf("it is a %s", role)
		}
		tc.net.HealAll()
		tc.eventually(15*time.Second, "it votes", func() bool { return tc.roles()["late"] == Voter })
	}, func(tc *testCluster) { tc.timing = LANTiming })
}

// blackHoleNAT is a network on which dials to nodes behind NAT hang instead of being refused.
type blackHoleNAT struct{ peer.Network }

func (n blackHoleNAT) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if strings.HasPrefix(addr, "nat") {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return n.Network.Dial(ctx, addr)
}

// The unreachable nodes are in their own zone, which would otherwise make them the preferred non-voters.
func TestPromotion_DialsHang_DoNotDelayOtherNodes(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for i := range 12 {
			tc.joinNode(fmt.Sprint("nat", i), func(c *Config) { c.NonVoters, c.Zone = 1, "b" })
		}
		tc.sleep(30 * time.Second)
		tc.joinNode("open", func(c *Config) { c.NonVoters, c.Zone = 1, "a" })
		tc.eventually(5*time.Second, "the new sidecar is a non-voter", func() bool { return tc.roles()["open"] == NonVoter })
		tc.sleep(3 * time.Second)
		tc.follower().crash()
		tc.eventually(7*time.Second, "it votes in place of a dead voter", func() bool { return tc.roles()["open"] == Voter })
	}, func(tc *testCluster) {
		tc.timing = LANTiming
		tc.configure = func(c *Config) { c.MaxVoters, c.NonVoters, c.Zone = 3, 1, "a" }
		tc.configureDeps = func(d *Deps) { d.Network = blackHoleNAT{d.Network} }
	})
}

// A member can still reach the others, but they can no longer dial it. It keeps working through reverse connections.
func TestMembership_InboundConnectionsRefused_StaysMember(t *testing.T) {
	for _, role := range []Role{Voter, NonVoter} {
		t.Run(string(role), func(t *testing.T) {
			runCluster(t, 8, func(tc *testCluster) {
				tc.awaitRoles(30*time.Second, 3, 2, 3)
				tc.sleep(time.Second) // let a new non-voter receive the configuration
				cut := tc.hostWithRole(role)
				for _, name := range tc.otherHostNames(cut) {
					tc.net.RejectDials(name, cut.name)
					tc.net.ResetConns(name, cut.name)
				}
				tc.sleep(10 * time.Second)
				dials := tc.net.DialCount()
				tc.sleep(time.Minute)
				if n := tc.net.DialCount() - dials; n > 300 {
					t.Errorf("%d dials a minute", n)
				}
				tc.awaitRoles(time.Second, 3, 2, 3)
				if now := tc.roles()[cut.name]; now != role {
					t.Errorf("it is a %s", now)
				}
				tc.mustAcquire(cut, lockCommand("l", "new", time.Minute, 1))
			}, withThreeVoters(2), func(tc *testCluster) {
				tc.timing = LANTiming
				tc.configure = func(c *Config) { c.MaxVoters, c.NonVoters = 3, 2 }
			})
		})
	}
}
