package raftnode

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/lease"
)

func hasAlarm(n *Node, t alarm.Type) bool { return alarm.Contains(n.Status().Alarms, t) }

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
		if !hasAlarm(n, alarm.LeaderInitFailed) {
			t.Errorf("got alarms %v", st.Alarms)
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
		alarms := new(alarm.Set)
		alarms.Raise(alarm.CertificateExpiring, "the certificate expires soon")
		h.configureDeps = func(d *Deps) { d.Alarms = alarms }
		h.start()
		other := tc.hosts[1]
		tc.eventually(30*time.Second, "another node to name the certificate", func() bool {
			st := other.runningNode().Status()
			return st.Health.State == Healthy && slices.Contains(st.Health.Notes, h.name+": the certificate expires soon")
		})
		alarms.Raise(alarm.CertificateExpired, "the certificate has expired")
		tc.eventually(30*time.Second, "another node to report the expiry", func() bool {
			st := other.runningNode().Status()
			return st.Health.State == Degraded && slices.Contains(st.Health.Problems, h.name+": the certificate has expired")
		})
		alarms.Clear(alarm.CertificateExpired)
		tc.eventually(30*time.Second, "the alarm to clear", func() bool { return other.runningNode().Status().Health.State == Healthy })
	})
}

// TestJoin_DuplicateName_WaitsUntilNameIsFree covers a real rejection. In this test, the node was ready before it was
// rejected.
func TestStatus_RejectedByLeader_IsNotReady(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.follower()
		n := h.runningNode()
		n.deps.Alarms.Raise(alarm.APIKeyExpiring, "private key name")
		n.deps.Alarms.Raise(alarm.AuthFileReloadFailed, "private file name")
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
		// The reason is served by /readyz, which requires no API key.
		if st := n.Status(); strings.Contains(st.NotReadyReason, "private") || !strings.Contains(st.Health.Text(), "private") {
			t.Errorf("not ready because %q, with health %q", st.NotReadyReason, st.Health.Text())
		}
		tc.net.HealAll()
		tc.eventually(10*time.Second, "the node to be ready again", func() bool { return n.Status().Ready })
	})
}

func TestStatus_AlarmsActive_StaysReadyAndDoesNotBlockRollout(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.follower()
		h.stop()
		alarms := new(alarm.Set)
		h.configureDeps = func(d *Deps) { d.Alarms = alarms }
		alarms.Raise(alarm.AuthFileReloadFailed, "the auth file is broken")
		alarms.Raise(alarm.AuditLogUnwritable, "the audit log is broken")
		h.start()
		tc.eventually(rolloutBlockTimeout/2, "a degraded node that is ready", func() bool {
			st := h.runningNode().Status()
			return st.Ready && st.RolloutBlocker == "" && st.Health.State == Degraded && st.Health.Available &&
				slices.Equal(st.Health.Problems, []string{h.name + ": the audit log is broken", h.name + ": the auth file is broken"})
		})
	})
}

// The proxy has no replica, and must learn of the alarm from the members.
func TestStatus_ValuesFull_IsReportedOnceByEveryNode(t *testing.T) {
	runCluster(t, 4, func(tc *testCluster) {
		tc.awaitRoles(time.Minute, 3, 0, 1)
		setLimit := func(bytes uint64) {
			tc.mustSubmit(tc.hosts[0], lease.Command{Op: lease.OpConfigure, Settings: &lease.Settings{MaxStateBytes: bytes}})
		}
		awaitHealth := func(want string, problems int) {
			for _, h := range tc.hosts {
				tc.eventually(10*time.Second, h.name+" reports "+want, func() bool {
					health := h.runningNode().Status().Health
					return strings.Contains(health.Text(), want) && len(health.Problems) == problems
				})
			}
		}
		setLimit(1 << 20)
		for i := range 7 {
			tc.mustSubmit(tc.hosts[0], lease.Command{Op: lease.OpStoreLockValue, Kind: lease.KindLock, Name: fmt.Sprint("v", i),
				NewLockValue: &lease.LockValueWrite{Data: strings.Repeat("x", lease.MaxLockValueBytes)}})
		}
		awaitHealth("a storage limit has been reached; the storage for lock values is full", 1)
		setLimit(2 << 20)
		awaitHealth("healthy", 0)
	}, withThreeVoters(0))
}

func TestStatus_MemberUnreachable_RaisesAlarmOnRaftLeader(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		leader := tc.leader().runningNode()
		isRaised := func() bool { return alarm.Contains(leader.Status().Alarms, alarm.MemberUnhealthy) }
		tc.isolate(tc.follower())
		tc.eventually(10*time.Second, "the alarm", isRaised)
		tc.net.HealAll()
		tc.eventually(time.Minute, "the alarm to clear", func() bool { return !isRaised() })
	})
}

func TestStatus_JoinFileMissing_RaisesAlarmUntilItExists(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h, file := tc.follower(), filepath.Join(tc.root, "peers")
		h.stop()
		h.configure = func(c *Config) { c.JoinAddrs = append(slices.Clone(c.JoinAddrs), "file:"+file) }
		n := h.start()
		tc.eventually(time.Minute, "the alarm", func() bool { return hasAlarm(n, alarm.JoinLookupFailed) })
		if err := os.WriteFile(file, []byte(h.addr()+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		tc.eventually(time.Minute, "the alarm to clear", func() bool { return !hasAlarm(n, alarm.JoinLookupFailed) })
	})
}

func TestStatus_ProxyBehindFirewall_RaisesAlarmUntilItIsReachable(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		leader := tc.leader().runningNode()
		tc.net.RejectDials(tc.leader().name, "nat")
		tc.joinNode("nat", func(c *Config) { c.NonVoters = 1 })
		tc.eventually(time.Minute, "the alarm", func() bool { return hasAlarm(leader, alarm.ProxyUnreachable) })
		tc.net.HealAll()
		tc.awaitRoles(time.Minute, 3, 1, 0)
		if hasAlarm(leader, alarm.ProxyUnreachable) {
			t.Error("the alarm is still active although the proxy has become a member")
		}
	}, withThreeVoters(1), func(tc *testCluster) { tc.timing = LANTiming })
}
