package raftnode

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// newEmptyCluster returns a test cluster without hosts on the same network.
func (tc *testCluster) newEmptyCluster() *testCluster {
	return &testCluster{t: tc.t, net: tc.net, root: tc.root, timing: tc.timing, appliedLog: newAppliedLog(tc.t)}
}

// copyDisk copies the data directory of a host, which may be running, and returns the path of the
// copy.
func (tc *testCluster) copyDisk(h *testHost, name string) string {
	tc.t.Helper()
	dir := filepath.Join(tc.root, name)
	synctest.Wait()
	if err := copyDir(h.dir, dir); err != nil {
		tc.t.Fatal(err)
	}
	os.Remove(filepath.Join(dir, "lock"))
	return dir
}

// cloneToTestMachine copies the data directory of a running node to a test machine whose address the cluster knows.
func (tc *testCluster) cloneToTestMachine(h *testHost) *testHost {
	tc.t.Helper()
	dir := tc.copyDisk(h, "copy")
	return &testHost{cluster: tc.newEmptyCluster(), name: "n9", clock: newSkewedClock(1), dir: dir, fatalErrs: make(chan error, 1),
		configure: func(c *Config) {
			c.BootstrapExpect, c.MaxVoters, c.JoinAddrs = 1, 1, nil
		}}
}

// addTestMachineToJoinList restarts all nodes so that they also look for peers at the test machine's address.
func (tc *testCluster) addTestMachineToJoinList() {
	for _, h := range tc.hosts {
		h.stop()
		also := h.configure
		h.configure = func(c *Config) {
			if also != nil {
				also(c)
			}
			c.JoinAddrs = append(c.JoinAddrs, "n9:5626")
		}
		h.start()
		tc.awaitReady()
	}
}

// An operator recovers a member's own directory by mistake, while the others have a leader.
func TestRecover_MemberOfHealthyCluster_Exits(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.follower()
		h.stop()
		if _, err := Recover(h.dir, "test", confirmRecovery); err != nil {
			t.Fatal(err)
		}
		h.fatalErrs = make(chan error, 1)
		h.start()
		if err := <-h.fatalErrs; !strings.Contains(err.Error(), "has a Raft leader") {
			t.Errorf("unexpected fatal error: %v", err)
		}
		h.stop()
		tc.sleep(30 * time.Second)
		tc.mustAcquire(tc.leader(), lockCommand("a", "first", time.Hour, 1))
	})
}

// startRecoveredCopy returns a test machine that serves from a recovered copy of a node's data directory while
// partitioned from the cluster.
func (tc *testCluster) startRecoveredCopy(h *testHost) *testHost {
	tc.t.Helper()
	clone := tc.cloneToTestMachine(h)
	if _, err := Recover(clone.dir, "test", confirmRecovery); err != nil {
		tc.t.Fatal(err)
	}
	tc.isolate(clone)
	clone.start()
	tc.eventually(10*time.Second, "the copy serves", func() bool { return clone.runningNode().replica.ActiveLeaderTerm() != nil })
	clone.cluster.mustAcquire(clone, lockCommand("a", "tester", time.Hour, 1))
	return clone
}
