package mutants

// Bugs in log replay, and in cluster time while no lease exists.
var replayBugs = []mutant{
	{"replay: ready before the log is applied", "raftnode/status.go", "!n.replica.IsCatchingUp(err == nil && conn.RelayID != \"\")", "(err != nil || conn != nil)", "./raftnode", "TestReplay_Restarted"},
	{"replay: queued entries count as applied", "raftnode/internal/replica/instance.go",
		"return m.nonCommands.advanceAppliedIndex(m.fsm.LastCommandIndex(), queued)", "return queued", "./raftnode", "TestReplay_Restarted"},
	{"replay: a replaying voter is healthy", "raftnode/internal/membership/health.go",
		"r.maxLag(), p.ForwardConn.LogPosition.Replaying:", "r.maxLag():", "./raftnode", "TestReplay_Restarted"},
	{"replay: a slow state machine is healthy", "raftnode/internal/membership/health.go",
		" && log.AppliedIndex >= end.applied", "", "./raftnode", "TestHealth_StateMachineLags"},
	{"replay: a replaying voter campaigns first", "raftnode/internal/replica/campaign.go", "if m.IsReplayingLog() {", "if false {", "./raftnode", "TestReplay_LeaderStops_UpToDateVoterTakesOver"},
	{"replay: a replaying voter keeps its precedence", "raftnode/internal/replica/campaign.go", "other > m.cfg.ID && !m.instance.Transport.PeerDeclinesCampaign(other)", "other > m.cfg.ID", "./raftnode", "TestReplay_LeaderStops_UpToDateVoterTakesOver"},
	{"replay: a long replay counts as stuck", "raftnode/internal/membership/health.go",
		" || replayed {", " || replayed && false {", "./raftnode", "TestReplay_LongButAdvancing"},
	{"replay: a replaying leader does not transfer leadership", "raftnode/internal/replica/replay.go",
		"\t\t\t\tr.TransferLeadership(ctx)\n", "", "./raftnode", "TestReplay_ReplayingVoterElected"},
	{"replay: no snapshot is due by commands", "raftnode/internal/replica/snapshot_policy.go",
		" || r.commandsSinceSnapshot >= snapshotThresholdCommands", "", "./raftnode/internal/replica", "TestSnapshotPolicy_ManySmallCommands_TriggersOneSnapshot"},
	{"idle time: cluster time never catches up", "raftnode/internal/replica/group_commit.go",
		"\t\tl.leaderClock.advanceUnbounded()\n", "", "./raftnode", "TestClusterTime_LeaderClockLeaps"},
	{"idle time: cluster time leaps over leases", "raftnode/internal/replica/group_commit.go", "alone && !leases", "alone || leases", "./raftnode", "TestClusterTime_LeaderClockLeaps"},
	{"idle time: no entry expires tombstones", "raftnode/internal/replica/group_commit.go",
		"if cleanup <= l.lastProposedTime {", "if true {", "./raftnode", "TestIdleCluster_Full"},
}
