package mutants

// Bugs in changes of a node's role and in restarts of raft.
var roleBugs = []mutant{
	{"roles: read of a state that a restart of raft has emptied", "raftnode/internal/replica/fsm.go", "\tcase <-done:\n\t\treturn false\n", "\tcase <-done:\n\t\tf(m.state)\n\t\treturn true\n",
		"./raftnode", "TestQuery_RaftRestarts|TestReadUntil"},
	{"roles: a voter exits on a demotion that is not committed", "raftnode/internal/replica/instance.go", "IsVoter(c, m.id) || IsVoter(m.committedConfig.get(), m.id)", "IsVoter(c, m.id)", "./raftnode", "TestLeave_Demotion"},
	{"roles: a voter with the only copy of its demotion does not campaign", "raftnode/internal/replica/campaign.go", "index == UncommittedConfigIndex && ", "index != UncommittedConfigIndex && ", "./raftnode", "TestLeave_Demotion"},
	{"roles: a voter exits while raft restarts", "raftnode/internal/membership/removal.go", "return !isRestarting && (", "return (!isRestarting || true) && (", "./raftnode", "TestLeave_Raft"},
	{"roles: raft starts again on a node that closes", "raftnode/internal/membership/roles.go", "err != nil || ctx.Err() != nil {\n\t\treturn err // a closing node keeps its state, so raft must not replay the log onto it", "err != nil {\n\t\treturn err // a closing node keeps its state, so raft must not replay the log onto it", "./raftnode", "TestClose_WhileRaft"},
	{"roles: one restart of raft is followed by another", "raftnode/internal/membership/roles.go", "\tselect {\n\tcase <-g.raftRestartRequests: // discard a request that was meant for the stopped instance", "\tselect {\n\tcase <-ctx.Done(): // it was was for the stopped raft", "./raftnode", "TestRaftRestart_RequestedTwice_RestartsOnce"},
	{"roles: a proxy changes its cluster while it starts raft", "raftnode/internal/membership/membership.go", "\tselect {\n\tcase g.clusterReplacedReports <- clusterReplacedReport{cluster, by}:\n\tdefault:\n\t}", "\tg.handleReplacement(clusterReplacedReport{cluster, by})", "./raftnode", "TestClusterReplaced_"},
	{"roles: a removal that an earlier try has made is denied", "raftnode/internal/membership/removal.go", "\t\tcase !errors.Is(err, replica.ErrNotApplied):\n\t\t\tmaybeApplied = true", "\t\tcase !errors.Is(err, replica.ErrNotApplied):\n\t\t\tmaybeApplied = false", "./raftnode", "TestRemoveMember_FailoverMidway_ReportsSuccess"},
	{"roles: a recovered copy replaces a healthy cluster", "raftnode/internal/membership/split_brain.go", "OtherHasLeader: a.Err == nil && a.Report", "OtherHasLeader: false && a.Report", "./raftnode", "TestRecover_MemberOfHealthyCluster_Exits"},
	{"roles: a recovered cluster yields after it has served", "internal/store/recovery.go", "return recovered != 0 && term == recovered, err", "return recovered != 0 && term >= recovered, err", "./internal/store", "TestIsUnusedSinceRecovery_LeaderWritesEntry_IsFalse"},
	{"roles: a cluster trusts a recovered copy of one of its nodes", "raftnode/internal/splitbrain/decide.go", "case obs.RecoverySourceNodeAlive && obs.HasLeader:", "case false:", "./raftnode/internal/splitbrain", "."},
	{"roles: a cluster forgets that the original of a copy was alive", "raftnode/internal/splitbrain/decide.go", "case obs.PreviousRelation == RecoveredFromCopy:", "case false:", "./raftnode/internal/splitbrain", "."},
	{"roles: a cluster trusts a copy during an election", "raftnode/internal/splitbrain/decide.go", "case !obs.HasLeader && obs.SinceLastLeader < UnresponsiveGracePeriod, ", "case ", "./raftnode/internal/splitbrain", "."},
	{"roles: a cluster trusts a copy while the original restarts", "raftnode/internal/splitbrain/decide.go", ", obs.SinceRecoverySourceContact <= UnresponsiveGracePeriod:", ":", "./raftnode/internal/splitbrain", "."},
	{"roles: a member that starts believes a copy", "raftnode/internal/membership/split_brain.go", ", time.Since(d.Self.StartedAt))", ")", "./raftnode", "TestSplitBrain_RecoveredCopyDuringElection_ClusterContinues"},
	{"roles: a recovered copy keeps running alongside its original", "raftnode/internal/membership/split_brain.go", "f.RecoverySourceNodeAlive || a.Hello.NodeID == source", "f.RecoverySourceNodeAlive", "./raftnode", "TestSplitBrain_RecoveredCopyReachesCluster_CopyExits"},
	{"roles: an old majority never yields to a recovered cluster", "raftnode/internal/splitbrain/decide.go", "obs.SinceRecoverySourceContact <= UnresponsiveGracePeriod:", "obs.SinceRecoverySourceContact >= 0:", "./raftnode/internal/splitbrain", "."},
	{"roles: a voter exits on an old clusterView", "raftnode/internal/membership/roles.go", "\tcase !listed && m != nil && g.viewConfirmsRemoval(m, view):", "	case !listed && m != nil:", "./raftnode", "TestLeave_ClusterView"},
}
