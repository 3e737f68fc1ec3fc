package mutants

// Bugs in bootstrapping and dissolving a cluster.
var bootstrapBugs = []mutant{
	{"forming: a silent IP family is not named", "internal/bootstrap/ip_family.go", "up[dead] == 0", "up[dead] < 0", "./internal/bootstrap", "TestUnreachableFamilyHint_OneFamilyFails_GivesAdvice|TestAgreementBlocker_OneFamilyFails_ReportsItFirst"},
	{"founding: a running group looks for new nodes too seldom", "raftnode/internal/membership/discovery.go", "delay = fastSearchInterval", "delay = SearchInterval", "./raftnode", "TestPods_DNSOmitsCluster_NewPodsJoinIt"},
	{"founding: new agents look for new nodes too seldom", "raftnode/internal/membership/discovery.go", "time.Since(d.joinedAt) < newNodePeriod", "false", "./raftnode", "TestPods_DiscoveredOnlyByProxy_JoinItsCluster"},
	{"founding: a promise that cannot be kept is kept", "internal/bootstrap/decide.go", "s.retract = true", "s.retract = false", "./internal/bootstrap", "TestPromise_ClusterExists_IsRetracted"},
	{"founding: a node waits with a promise beside a group", "internal/bootstrap/decide.go", ", anyJoined && n.Phase == Promised", ", false && anyJoined && n.Phase == Promised", "./internal/bootstrap", "TestPromise_ClusterExists_IsRetracted"},
	{"founding: agents do not hear that their group has ended", "raftnode/internal/peers/table.go", "\treturn t.isDissolvedLocked()\n}\n\n// DissolveUnless dissolves the cluster, of which this node is the last voter, unless stillNeeded returns true. It\n// reports whether the cluster is dissolved. From then on, a ping can no longer make a node a member or proxy of the\n// cluster. Any node that pinged earlier is visible to stillNeeded.", "\treturn false\n}\n\n// DissolveUnless dissolves the cluster, of which this node is the last voter, unless stillNeeded returns true. It\n// reports whether the cluster is dissolved. From then on, a ping can no longer make a node a member or proxy of the\n// cluster. Any node that pinged earlier is visible to stillNeeded.", "./raftnode", "TestPods_AllReplacedWhileJob"},
	{"founding: new nodes ask a group that has ended", "raftnode/internal/membership/discovery.go", "\tif d.Peers.IsDissolved() {\n\t\treturn\n", "	if false {\n		return\n", "./raftnode", "TestPods_LastVoterHangs"},
	{"founding: an agent keeps a lost group's name for ever", "raftnode/internal/membership/split_brain.go", "\t\td.Peers.MarkDissolved(own.ClusterID)\n", "", "./raftnode", "TestPods_AllReplacedWhileJob"},
	{"founding: the last voter does not wait for a spare", "raftnode/internal/membership/removal.go", "\t\t\tlinger = memberReconnectTimeout\n", "", "./raftnode", "TestLeave_LastVoter"},
}
