package raftnode

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// withClusterName configures a cluster name on every host.
func withClusterName(name string) func(*testCluster) {
	return func(tc *testCluster) {
		also := tc.configure
		tc.configure = func(c *Config) {
			if also != nil {
				also(c)
			}
			c.ClusterName = name
		}
	}
}

// startNeighborCluster starts another deployment on the same network and returns it. It may reuse the address of a
// host that is down.
func (tc *testCluster) startNeighborCluster(clusterName string, hosts ...string) *testCluster {
	other := tc.newEmptyCluster()
	var join []string
	for _, name := range hosts {
		join = append(join, name+":5626")
	}
	for i, name := range hosts {
		other.hosts = append(other.hosts, &testHost{cluster: other, name: name, clock: newSkewedClock(1),
			dir: filepath.Join(tc.root, fmt.Sprint(clusterName, i)), configure: func(c *Config) {
				c.Name, c.ClusterName = fmt.Sprint(clusterName, "-", i), clusterName
				c.BootstrapExpect, c.MaxVoters, c.JoinAddrs = len(hosts), len(hosts), join
			}})
	}
	for _, h := range other.hosts {
		h.start()
	}
	return other
}

func (tc *testCluster) stopHosts() {
	for _, h := range tc.hosts {
		h.stop()
	}
}

// A new deployment has the same secret, and one of its nodes gets the address of a dead member.
func TestClusterName_AddressReused_DeploymentsStayApart(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.sleep(5 * time.Second)
		dead := tc.hostWithRole(Voter)
		dead.crash()
		tc.sleep(2 * time.Second)
		other := tc.startNeighborCluster("staging", dead.name, "s2", "s3")
		defer other.stopHosts()
		other.eventually(20*time.Second, "the new deployment elects a leader", func() bool { return other.leader() != nil })
		tc.sleep(20 * time.Second)
		group := tc.leader().runningNode().Status()
		if len(group.Members) != 3 || group.ClusterName != "production" {
			t.Errorf("unexpected status of the old cluster: %+v", group)
		}
		for _, h := range other.hosts {
			if st := h.runningNode().Status(); st.ClusterID == group.ClusterID || !st.Ready || len(st.Members) != 3 {
				t.Errorf("unexpected status of the new cluster: %+v", st)
			}
		}
	}, withThreeVoters(2), withClusterName("production"))
}

// A running cluster is given a name, one node at a time. A node with a different name is rejected.
func TestClusterName_RollingIntroduction_KeepsCluster(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.mustAcquire(tc.leader(), lockCommand("nightly", "first", time.Hour, 1))
		for _, h := range tc.hosts {
			h.stop()
			h.configure = func(c *Config) { c.ClusterName = "production" }
			h.start()
			tc.awaitReady()
		}
		if n := tc.holderCount(tc.hosts[0], "nightly"); n != 1 {
			t.Errorf("%d hold the lock", n)
		}
		wrong := tc.follower()
		wrong.stop()
		wrong.configure = func(c *Config) { c.ClusterName = "produktion" }
		wrong.start()
		tc.eventually(10*time.Second, "the rejection is reported", func() bool {
			st := wrong.runningNode().Status()
			return !st.Ready && st.Leader == nil && strings.Contains(st.NotReadyReason, "give both the same --cluster-name")
		})
	})
}
