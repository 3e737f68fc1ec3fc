package mutants

// Bugs in log replay, and in cluster time while no lease exists.
var replayBugs = []mutant{
	{"replay: ready before the log is applied", "raftnode/status.go", "!n.replica.CatchingUp(err == nil && conn.Via != \"\")", "(err != nil || conn != nil)", "./raftnode", "TestReplay_Restarted"},
	{"replay: queued entries count as applied", "raftnode/internal/replica/instance.go",
		"return m.gaps.advance(m.fsm.Applied(), queued)", "return queued", "./raftnode", "TestReplay_Restarted"},
	{"replay: a replaying voter is healthy", "raftnode/internal/membership/health.go",
		"r.maxLag(), p.Conn.Log.Replaying:", "r.maxLag():", "./raftnode", "TestReplay_Restarted"},
	{"replay: a slow state machine is healthy", "raftnode/internal/membership/health.go",
		" && log.Applied >= end.applied", "", "./raftnode", "TestHealth_StateMachineLags"},
	{"replay: a replaying voter campaigns first", "raftnode/internal/replica/campaign.go", "if m.Replaying() {", "if false {", "./raftnode", "TestReplay_LeaderStops_UpToDateVoterTakesOver"},
	{"replay: a replaying voter keeps its precedence", "raftnode/internal/replica/campaign.go", "other > m.cfg.ID && !m.instance.Transport.IsReplaying(other)", "other > m.cfg.ID", "./raftnode", "TestReplay_LeaderStops_UpToDateVoterTakesOver"},
	{"replay: a long replay counts as stuck", "raftnode/internal/membership/health.go",
		" || replayed {", " || replayed && false {", "./raftnode", "TestReplay_LongButAdvancing"},
	{"replay: a replaying leader does not hand over", "raftnode/internal/replica/replay.go",
		"\t\t\t\tr.TransferLeadership(ctx)\n", "", "./raftnode", "TestReplay_ReplayingVoterElected"},
	{"replay: no snapshot is due by commands", "raftnode/internal/replica/snapshot_policy.go",
		" || r.commands >= snapshotCommands", "", "./raftnode/internal/replica", "TestSnapshotPolicy_ManySmallCommands_TriggersOneSnapshot"},
	{"idle time: cluster time never catches up", "raftnode/internal/replica/leader_term.go",
		"\t\tl.leaderClock.catchUp()\n", "", "./raftnode", "TestClusterTime_LeaderClockLeaps"},
	{"idle time: cluster time leaps over leases", "raftnode/internal/replica/leader_term.go", "alone && !leases", "alone || leases", "./raftnode", "TestClusterTime_LeaderClockLeaps"},
	{"idle time: no entry expires tombstones", "raftnode/internal/replica/leader_term.go",
		"if cleanup <= l.lastProposed {", "if true {", "./raftnode", "TestIdleCluster_Full"},
}
