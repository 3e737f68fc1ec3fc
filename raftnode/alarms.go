package raftnode

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/raftnode/membership/clusterview"
	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/raftnode/store"
)

const (
	selfCheckInterval = time.Second

	// diskStallTimeout is how long a log write may block before the node reports its disk as stalled. The Raft leader
	// reports a member as lagging after the same time.
	diskStallTimeout = 3 * time.Second
)

// registerCapacityAlarms registers the alarms for the limits that reject only some requests. A proxy has no replica,
// so it never raises them, but it shows those of the members.
func (n *Node) registerCapacityAlarms() {
	register := func(t alarm.Type, isFull func() bool, message string) {
		n.deps.Alarms.Register(t, func() string {
			if isFull() {
				return message
			}
			return ""
		})
	}
	register(alarm.RoundsFull, n.replica.RoundsFull, "the cluster cannot record rounds for any more locks, so new "+
		"scheduled jobs are rejected. Forget the rounds of retired jobs (`sidelock jobs forget --help`) or raise "+
		"--max-state-mib (`sidelock limits --help`)")
	register(alarm.ValuesFull, n.replica.ValuesFull, "the storage for lock values is full, so new or larger values "+
		"may be rejected. Delete unused values (`sidelock value delete`) or raise --max-state-mib (`sidelock limits --help`)")
}

// alarmsFromHealthReport returns alarms for problems that the health report already lists. These alarms appear only in
// the metric and the API. They are not sent to other nodes, which would then report each problem twice.
func (n *Node) alarmsFromHealthReport(st *Status) (alarms []alarm.Alarm) {
	if reason := n.replica.LeaderInitError(); reason != "" {
		alarms = append(alarms, alarm.Alarm{
			Type:    alarm.LeaderInitFailed,
			Message: "this node was elected Raft leader but cannot serve: " + reason,
		})
	}
	if other := n.self.Status().ConflictingCluster; other.ClusterID != "" {
		alarms = append(alarms, alarm.Alarm{
			Type:    alarm.SplitBrain,
			Message: fmt.Sprintf("%s at %s is in another cluster that grants the same locks", other.NodeName, other.Address),
		})
	}
	var unhealthy []string
	for _, m := range st.Members {
		if st.IsRaftLeader && m.Health != clusterview.Healthy && !m.StoppedGracefully {
			unhealthy = append(unhealthy, m.Name+" is "+string(m.Health))
		}
	}
	if len(unhealthy) > 0 {
		alarms = append(alarms, alarm.Alarm{
			Type:    alarm.MemberUnhealthy,
			Message: strings.Join(unhealthy, ", "),
		})
	}
	return alarms
}

// runSelfChecks periodically checks the data directory and the members' peer ports, and publishes the results and all
// active alarms in this node's self-reported status. It returns when the node closes.
func (n *Node) runSelfChecks() {
	ticker := time.NewTicker(selfCheckInterval)
	defer ticker.Stop()
	for {
		n.checkDataDir()
		before := n.self.Status().Alarms
		alarms := n.deps.Alarms.Active()
		blocked := n.peers.UndialableLiveAddresses()
		n.self.UpdateStatus(func(c *peer.NodeStatus) {
			c.Alarms = alarms
			c.DataDirDeleted = alarm.Contains(alarms, alarm.DataDirMissing)
			c.UndialableLiveAddresses = blocked
		})
		logAlarmChanges(n.log, before, alarms)
		select {
		case <-n.ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

func logAlarmChanges(log *slog.Logger, before, after []alarm.Alarm) {
	for _, a := range after {
		level := slog.LevelError
		if a.Type.IsAdvisory() {
			level = slog.LevelWarn
		}
		if !slices.Contains(before, a) {
			log.Log(context.Background(), level, "alarm raised", "type", string(a.Type), "details", a.Message)
		}
	}
	for _, a := range before {
		if !alarm.Contains(after, a.Type) {
			log.Info("alarm cleared", "type", string(a.Type))
		}
	}
}

// checkDataDir raises or clears the alarms for a stalled disk and a deleted data directory.
func (n *Node) checkDataDir() {
	alarms := n.deps.Alarms
	if n.isDiskStalled() { // checking the directory could hang too
		alarms.Raise(alarm.DiskStalled, fmt.Sprintf("the disk containing %s is stalled; check it, and thaw its file system "+
			"if it is frozen. This node exits if a write blocks for %v", n.cfg.DataDir, store.StallTimeout))
		if n.replica.IsRaftLeader() { // it has nobody to hand over to
			n.raiseSlowDiskAlarm()
		}
		return
	}
	alarms.Clear(alarm.DiskStalled)
	if err := n.dataDir.CheckNotDeleted(); err != nil {
		alarms.Raise(alarm.DataDirMissing, err.Error())
	} else {
		alarms.Clear(alarm.DataDirMissing)
	}
}

// raiseSlowDiskAlarm reports that this node's disk has delayed the cluster. The alarm outlasts the write, so that the
// cluster does not look healthy between two slow writes, and so that the leadership does not come right back.
func (n *Node) raiseSlowDiskAlarm() {
	n.deps.Alarms.RaiseFor(alarm.DiskSlow, alarm.RecurrenceWindow, fmt.Sprintf("the disk containing %s was slow while this "+
		"node was the Raft leader; check its latency and its I/O limits", n.cfg.DataDir))
}

// raisePacketLossAlarm reports that the links to the given voters lose packets. The alarm outlasts the loss, so that it
// does not flap.
func (n *Node) raisePacketLossAlarm(voters []raft.ServerID) {
	var names []string
	for _, id := range voters {
		names = append(names, n.peers.NameOf(string(id)))
	}
	slices.Sort(names)
	n.deps.Alarms.RaiseFor(alarm.PacketLoss, alarm.RecurrenceWindow, "packet loss is delaying requests, and this node is or "+
		"was the Raft leader; check its network interface and its links to "+strings.Join(names, ", "))
}

// isDiskStalled reports whether a log write has been in progress for diskStallTimeout, counting only the time since
// this process was last paused.
func (n *Node) isDiskStalled() bool {
	since, writing := n.dataDir.LogWriteInProgress()
	return writing && min(time.Since(since), n.pauseDetector.SinceLastPause()) >= diskStallTimeout
}
