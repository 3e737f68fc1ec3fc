package raftnode

import (
	"fmt"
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
