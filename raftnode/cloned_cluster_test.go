package raftnode

import (
	"fmt"
	"strings"
	"testing"
	"time"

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

// A restore drill starts copies of all disks in a separate network, which is later connected to the original one.
func TestSplitBrain_CloneReachesOriginal_CloneExits(t *testing.T) {
	for _, c := range []struct {
		what              string
		originals, copied int // locks granted before the networks are connected
		electing          bool
	}{{"original busy", 50, 0, false}, {"copy busy", 0, 50, false}, {"original elects meanwhile", 0, 5, true}} {
		t.Run(c.what, func(t *testing.T) {
			dns := newPodDNS(t, 3)
			runCluster(t, 5, func(tc *testCluster) {
				tc.awaitRoles(20*time.Second, 3, 0, 2)
				tc.sleep(5 * time.Second)
				other := tc.cloneCluster(dns, tc.hosts)
				defer other.stopHosts()
				for _, h := range other.hosts {
					dns.set(h.name, true)
					tc.net.Partition(h.name, tc.otherHostNames(nil)...)
				}
				for _, h := range other.hosts {
					h.start()
				}
				other.eventually(time.Minute, "the copy has a Raft leader", func() bool { return other.leader() != nil })
				tc.acquireLocks("original", c.originals)
				other.acquireLocks("copy", c.copied)
				tc.sleep(10 * time.Second)
				if c.electing {
					old := tc.leader()
					old.kill()
					defer old.start()
				}
				tc.net.HealAll()
				met := time.Now()
				for _, h := range other.hosts {
					select {
					case err := <-h.fatalErrs:
						if !strings.Contains(err.Error(), "copy of a cluster that has been running longer") {
							t.Error(err)
						}
						h.stop()
					case <-time.After(time.Minute):
						t.Fatalf("%s does not end: %+v", h.name, h.runningNode().Status())
					}
				}
				if took := time.Since(met); took > 15*time.Second {
					t.Errorf("the clone exited after %v, want within 15s", took)
				}
				tc.sleep(10 * time.Second)
				if tc.leader() == nil {
					t.Fatal("the original cluster has no Raft leader")
				}
				tc.mustAcquire(tc.leader(), lockCommand("afterwards", "afterwards", time.Hour, 1))
				if _, err := other.hosts[0].tryStart(); err == nil || !strings.Contains(err.Error(), "--cluster-name") {
					t.Errorf("the copy starts again: %v", err)
				}
			}, withPodConfig(dns))
		})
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
