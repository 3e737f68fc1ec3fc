package raftnode

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/lease"
)

// acquireLocks acquires count locks through the Raft leader.
func (tc *testCluster) acquireLocks(who string, count int) {
	for i := range count {
		name := fmt.Sprint(who, i)
		tc.mustAcquire(tc.leader(), lockCommand(name, name, time.Hour, 1))
	}
}

// The clone in this drill has a different cluster name, so it never connects to the original.
func TestClonedCluster_DifferentName_BothKeepRunning(t *testing.T) {
	dns := newPodDNS(t, 3)
	runCluster(t, 3, func(tc *testCluster) {
		tc.sleep(5 * time.Second)
		other := tc.cloneCluster(dns, tc.hosts)
		defer other.stopHosts()
		for _, h := range other.hosts {
			dns.set(h.name, true)
			also := h.configure
			h.configure = func(c *Config) { also(c); c.ClusterName = "drill" }
			if h == other.hosts[0] { // this node has detected the original before
				d, err := store.Open(h.dir, store.Options{Fatal: h.fatal, Logger: tc.logger()})
				if err != nil {
					t.Fatal(err)
				}
				if err := d.UpdateMembership(func(m *store.Membership) { m.CloneOf = &store.CloneSource{ClusterName: "web"} }); err != nil {
					t.Error(err)
				}
				if err := d.Close(); err != nil {
					t.Error(err)
				}
			}
			h.start()
		}
		other.eventually(time.Minute, "the copy has a Raft leader", func() bool { return other.leader() != nil })
		tc.sleep(30 * time.Second)
		for _, side := range []*testCluster{tc, other} {
			out, err := side.leader().runningNode().Acquire(timeoutCtx(5*time.Second), lockCommand("l", "l", time.Hour, 1), 0)
			if err != nil || out.State != lease.ClaimHolding {
				t.Errorf("%+v, %v", out, err)
			}
		}
	}, withPodConfig(dns), withClusterName("web"))
}

// A node that joined a restore drill remembers the drill's processes, which started later than the original ones.
func TestClonedCluster_LeftoverNodeReachesOriginal_IsRejected(t *testing.T) {
	drillDNS := newPodDNS(t, 0)
	runCluster(t, 3, func(tc *testCluster) {
		tc.sleep(5 * time.Second)
		drill := tc.cloneCluster(drillDNS, tc.hosts)
		defer drill.stopHosts()
		stray := &testHost{cluster: drill, name: "stray", clock: newSkewedClock(1), dir: filepath.Join(tc.root, "stray"),
			configureDeps: withoutLogCheck, configure: func(c *Config) {
				c.BootstrapExpect, c.MaxVoters, c.JoinOnly = 3, 3, true
				c.JoinAddrs = []string{"c0:5626", "n1:5626", "n2:5626", "n3:5626"}
			}}
		drill.hosts = append(drill.hosts, stray)
		for _, h := range drill.hosts {
			drillDNS.set(h.name, true)
			tc.net.Partition(h.name, tc.otherHostNames(nil)...)
			h.start()
		}
		drill.awaitReady()
		tc.sleep(5 * time.Second)
		stray.stop()
		drill.stopHosts()

		hasAlarm := func() bool {
			return slices.ContainsFunc(tc.hosts, func(h *testHost) bool {
				return alarm.Contains(h.runningNode().self.Status().Alarms, alarm.HistoryConflict)
			})
		}
		tc.net.HealAll()
		stray.start()
		tc.eventually(20*time.Second, "an alarm is raised", hasAlarm)
		tc.transferLeadership()
		tc.sleep(10 * time.Second)
		tc.acquireLocks("original", 1)
		if stray.runningNode().Status().Ready {
			t.Error("the leftover node was admitted")
		}
		stray.stop()
		tc.eventually(2*alarm.RecurrenceWindow, "the alarm is cleared", func() bool { return !hasAlarm() })
	}, withThreeVoters(0))
}

// A voter of the drill has the ID of an original voter and a higher boot count. It probes the others while that voter is away.
func TestClonedCluster_LeftoverVoter_DoesNotSupersedeOriginal(t *testing.T) {
	dns := newPodDNS(t, 0)
	runCluster(t, 3, func(tc *testCluster) {
		tc.sleep(5 * time.Second)
		drill := tc.cloneCluster(dns, tc.hosts)
		defer drill.stopHosts()
		for _, h := range drill.hosts {
			dns.set(h.name, true)
			tc.net.Partition(h.name, tc.otherHostNames(nil)...)
			h.start()
		}
		drill.awaitReady()
		tc.sleep(5 * time.Second)
		drill.stopHosts()

		for _, h := range tc.hosts {
			dns.set(h.name, true)
		}
		original, stray := tc.hosts[0], drill.hosts[0]
		tc.net.HealAll()
		stray.start()
		tc.isolate(original)
		tc.sleep(6 * time.Second)
		tc.net.HealAll()
		tc.awaitReady()
		tc.mustAcquire(original, lockCommand("a", "first", time.Hour, 1))

		original.stop()
		tc.sleep(6 * time.Second)
		stray.stop()
		original.start()
		tc.awaitReady()
	}, withThreeVoters(0))
}
