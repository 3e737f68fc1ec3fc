package raftnode

import (
	"context"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
)

// A clock that is wrong at bootstrap could make fencing tokens go backward, so the node grants nothing and reports
// why.
func TestStatus_ClockBeforeBuildTime_ReportsNoLeader(t *testing.T) {
	root := dataRoot(t)
	synctest.Test(t, func(t *testing.T) { // fake time starts in the year 2000
		n := openSingleNode(t, root)
		time.Sleep(time.Minute)
		st := n.Status()
		if st.Ready || st.Leader != nil || !strings.Contains(st.NotReadyReason, "system time 2000-01-01") {
			t.Errorf("ready %v, Raft leader %+v, not ready because %q", st.Ready, st.Leader, st.NotReadyReason)
		}
		if err := n.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
}

func TestStatus_DataDirectoryDeleted_RaisesAlarm(t *testing.T) {
	runCluster(t, 1, func(tc *testCluster) {
		h := tc.hosts[0]
		h.fatalErrs = make(chan error, 1) // its writes at shutdown fail without the directory
		if err := os.RemoveAll(h.dir); err != nil {
			t.Fatal(err)
		}
		tc.eventually(10*time.Second, "the loss to be reported", func() bool {
			st := h.runningNode().Status()
			return st.Ready && st.Health.State == Degraded && strings.Contains(st.Health.Text(), h.dir)
		})
	})
}

// Established connections keep working, so locks are still granted, and every node reports the certificate.
func TestStatus_CertificateExpires_WarnsThenRaisesAlarm(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.hosts[0]
		h.stop()
		var ended, soon atomic.Value
		ended.Store("")
		soon.Store("the certificate expires soon")
		h.configureDeps = func(d *Deps) {
			d.CertificateProblems = func() (string, string) { return ended.Load().(string), soon.Load().(string) }
		}
		h.start()
		other := tc.hosts[1]
		tc.eventually(30*time.Second, "another node to name the certificate", func() bool {
			st := other.runningNode().Status()
			return st.Health.State == Healthy && slices.Contains(st.Health.Notes, h.name+": the certificate expires soon")
		})
		ended.Store("the certificate has expired")
		tc.eventually(30*time.Second, "another node to report the expiry", func() bool {
			st := other.runningNode().Status()
			return st.Health.State == Degraded && slices.Contains(st.Health.Problems, h.name+": the certificate has expired")
		})
	})
}

// TestJoin_DuplicateName_WaitsUntilNameIsFree covers a real rejection. In this test, the node was ready before it was
// rejected.
func TestStatus_RejectedByLeader_IsNotReady(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.follower()
		n := h.runningNode()
		tc.isolate(h)
		tc.eventually(10*time.Second, "the loss of the Raft leader", n.forwarder.IsLeaderless)
		if st := n.Status(); !st.Ready {
			t.Errorf("not ready without a Raft leader: %s", st.NotReadyReason)
		}
		n.forwarder.RecordRejection(string(tc.leader().runningNode().raftID()),
			&peer.HelloError{Code: peer.CodeNameInUse, Message: "the name is in use"})
		if st := n.Status(); st.Ready || !strings.Contains(st.NotReadyReason, "the name is in use") {
			t.Errorf("ready %v, not ready because %q", st.Ready, st.NotReadyReason)
		}
		tc.net.HealAll()
		tc.eventually(10*time.Second, "the node to be ready again", func() bool { return n.Status().Ready })
	})
}

// The node's peer port is open, but the Raft leader gets no response from it.
func TestStatus_DiskHangs_ReportsNoOtherCause(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.follower()
		h.stop()
		h.disk = newSimDisk(1)
		h.start()
		tc.awaitReady()
		defer tc.startWriteLoad()()
		h.disk.extraLatency.Store(int64(20 * time.Second))
		tc.sleep(5 * time.Second)
		for range 12 {
			tc.sleep(time.Second)
			for _, o := range tc.hosts {
				says := o.runningNode().Status().Health
				if len(says.Problems) != 1 || !strings.HasPrefix(says.Problems[0], h.name+": the disk containing "+h.dir+" is stalled") {
					t.Fatalf("%s: got health %+v, want a stalled disk as the only cause", o.name, says)
				}
			}
		}
		h.disk.extraLatency.Store(0)
		tc.eventually(time.Minute, "all is well", func() bool { return tc.leader().runningNode().Status().Health.State == Healthy })
	})
}
