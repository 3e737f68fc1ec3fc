package mutants

// Bugs in changes of a node's role and in restarts of raft.
var roleBugs = []mutant{
	{"roles: read of a state that a restart of raft has emptied", "raftnode/internal/replica/machine.go", "	case <-over:\n		return false\n", "	case <-over:\n		f(m.state)\n		return true\n",
		"./raftnode", "TestQuery_RaftRestarts|TestReadUntil"},
	{"roles: a voter ends on a demotion that is not committed", "raftnode/internal/replica/member.go", "Votes(c, m.id) || Votes(m.configured.committed(), m.id)", "Votes(c, m.id)", "./raftnode", "TestLeave_Demotion"},
	{"roles: a voter with the only copy of its demotion does not campaign", "raftnode/internal/replica/campaign.go", "index == Pending && ", "index != Pending && ", "./raftnode", "TestLeave_Demotion"},
	{"roles: a voter ends while raft restarts", "raftnode/internal/membership/removal.go", "return !isRestarting && (", "return (!isRestarting || true) && (", "./raftnode", "TestLeave_Raft"},
	{"roles: raft starts again on a node that closes", "raftnode/internal/membership/roles.go", "err != nil || ctx.Err() != nil {\n		return err // a closing", "err != nil {\n		return err // a closing", "./raftnode", "TestClose_WhileRaft"},
	{"roles: one restart of raft is followed by another", "raftnode/internal/membership/roles.go", "	select {\n	case <-g.restart: // the request", "	select {\n	case <-ctx.Done(): // it was", "./raftnode", "TestMakeAnew_"},
	{"roles: an agent changes its cluster while it starts raft", "raftnode/internal/membership/group.go", "	select {\n	case g.replaced <- replacement{cluster, by}:\n	default:\n	}", "	g.handleReplacement(replacement{cluster, by})", "./raftnode", "TestClusterReplaced_"},
	{"roles: a removal that an earlier try has made is denied", "raftnode/internal/membership/removal.go", "		case !errors.Is(err, replica.ErrNotApplied):\n			begun = true", "		case !errors.Is(err, replica.ErrNotApplied):\n			begun = false", "./raftnode", "TestRemoveMember_LeaderLost"},
	{"roles: a recovered copy replaces a healthy group", "raftnode/internal/membership/meeting.go", "OtherLed: a.Err == nil && a.Report", "OtherLed: false && a.Report", "./raftnode", "TestRecover_MemberWhile"},
	{"roles: a recovered group gives way after it has served", "internal/store/recovery.go", "return recovered != 0 && term == recovered, err", "return recovered != 0 && term >= recovered, err", "./internal/store", "TestRecoveredUnused"},
	{"roles: a group believes a recovered copy of one of its nodes", "raftnode/internal/splitbrain/decide.go", "case f.Survivor && f.Led:", "case false:", "./raftnode/internal/splitbrain", "."},
	{"roles: a group forgets that the original of a copy was alive", "raftnode/internal/splitbrain/decide.go", "case f.Last == Stray:", "case false:", "./raftnode/internal/splitbrain", "."},
	{"roles: a group believes a copy during an election", "raftnode/internal/splitbrain/decide.go", "case !f.Led && f.Leaderless < Patience, ", "case ", "./raftnode/internal/splitbrain", "."},
	{"roles: a group believes a copy while the original restarts", "raftnode/internal/splitbrain/decide.go", ", f.SurvivorSilent <= Patience:", ":", "./raftnode/internal/splitbrain", "."},
	{"roles: a member that starts believes a copy", "raftnode/internal/membership/meeting.go", ", time.Since(d.Self.Started))", ")", "./raftnode", "TestRecover_UsedCopyMeetsGroupInElection"},
	{"roles: a recovered copy goes on beside its original", "raftnode/internal/membership/meeting.go", "f.Survivor || a.Hello.NodeID == survivor", "f.Survivor", "./raftnode", "TestRecover_UsedCopyMeetsHealthy"},
	{"roles: an old majority never gives way to a recovered group", "raftnode/internal/splitbrain/decide.go", "f.SurvivorSilent <= Patience:", "f.SurvivorSilent >= 0:", "./raftnode/internal/splitbrain", "."},
	{"roles: a voter ends on an old clusterView", "raftnode/internal/membership/roles.go", "	case !listed && m != nil && g.wasRemoved(m, r):", "	case !listed && m != nil:", "./raftnode", "TestLeave_ClusterView"},
}
