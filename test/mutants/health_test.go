package mutants

// Bugs in the reporting of cluster health and data loss.
var healthBugs = []mutant{
	{"status: a dead voter delays the others", "raftnode/status.go", "n.hasCaughtUp() {\n", "n.hasCaughtUp() && n.peers.View() != nil && !slices.ContainsFunc(n.peers.View().Nodes, func(s *peers.Node) bool { return !n.memberStatus(*s).Healthy }) {\n", "./raftnode", "TestReady_"},
	{"status: a rolling update waits for a voter that was dead before", "raftnode/status.go", "m.LastContact >= 0 && m.LastContact < uptime", "m.LastContact < uptime || !m.Healthy", "./raftnode", "TestDescribeMissingVoter_CountsVotersAliveAtStartup"},
	{"status: a voter that the log does not reach is never ready", "raftnode/internal/forward/relay.go", "c.cfg.Peers.View().HealthOf(c.cfg.Peers.Self.ID) == peers.Healthy", "peers.Healthy == \"\"", "./raftnode", "TestLaggingVoter_NoReplacement_AllStayReady"},
	{"status: a disk that hangs looks like a closed port", "raftnode/alarms.go", "\tif n.isDiskStalled() {", "	if false {", "./raftnode", "TestStatus_DiskHangs"},
	{"status: problems are not reported to the leader", "raftnode/internal/forward/ping.go", "table.RecordIncomingPing(h, p.Leaving, p.LogPosition, p.NodeStatus)", "table.RecordIncomingPing(h, p.Leaving, p.LogPosition, peer.NodeStatus{})", "./raftnode", "TestDataDirectory_"},
	{"status: all voters without a directory leave immediately", "raftnode/internal/membership/health.go", "\t\tcase lost && voter == \"\":\n\t\t\tvoter = server.ID\n", "\t\tcase lost:\n\t\t\tids = append(ids, server.ID)\n", "./raftnode", "TestDataDirectory_"},
	{"status: a probe clears the rejection by another cluster", "internal/peer/dial_status.go", "k != KindProbe || old.RejectionMessage == \"\" || old.fromProbe", "k != \"\" || old.fromProbe", "./internal/peer", "TestDialStatus_ProbeSucceedsAfterRejection_KeepsRejection"},
	{"status: lost disks look like sidecars that are down", "raftnode/status.go", "s.DataDirDeleted || !m.Healthy && s.Role != Proxy && n.peers.RejoinedWithNewID(s.ID, s.Name)", "s.DataDirDeleted", "./raftnode", "TestDisksLost_"},
	{"status: a graceful shutdown is reported as a fault", "raftnode/node.go", "\t\tn.announceShutdown(ctx)\n", "", "./raftnode", "TestHealth_"},
	{"status: an expired certificate is only a warning", "internal/alarm/types.go", "return slices.Contains(advisoryTypes, t)", "return t == CertificateExpired || slices.Contains(advisoryTypes, t)", "./raftnode", "TestStatus_CertificateExpires_WarnsThenRaisesAlarm"},
	{"status: the exit code ignores how many may fail", "raftnode/internal/health/member_summary.go", "\treturn s.failureTolerance == 0 && (", "\treturn s.failureTolerance < 0 && (", "./raftnode/internal/health", "TestEvaluate_"},
	{"status: a cluster that has permanently lost a voter is healthy", "raftnode/internal/health/member_summary.go", "s.voters < min(in.TargetVoters, in.BootstrapExpect) || s.promotionPending(in)", "s.promotionPending(in)", "./raftnode", "TestDataDirectory_One"},
	{"status: a fatal error is reported as a graceful shutdown", "raftnode/internal/health/member_summary.go", "\tcase m.FatalError != \"\":\n\t\treturn m.Name + \" stopped with a fatal error: \" + m.FatalError\n", "", "./raftnode/internal/health", "TestEvaluate_"},
}
