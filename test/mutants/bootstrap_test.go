package mutants

// Bugs in bootstrapping and dissolving a cluster.
var bootstrapBugs = []mutant{
	{"forming: a silent IP family is not named", "internal/bootstrap/ip_family.go", "up[dead] == 0", "up[dead] < 0", "./internal/bootstrap", "TestUnreachableFamilyHint_OneFamilyFails_GivesAdvice|TestAgreementBlocker_OneFamilyFails_ReportsItFirst"},
	{"bootstrap: a running cluster runs discovery too rarely", "raftnode/internal/membership/discovery.go", "delay = fastSearchInterval", "delay = SearchInterval", "./raftnode", "TestPods_DNSOmitsCluster_NewPodsJoinIt"},
	{"bootstrap: new agents look for new nodes too seldom", "raftnode/internal/membership/discovery.go", "time.Since(d.joinedAt) < newNodePeriod", "false", "./raftnode", "TestPods_DiscoveredOnlyByProxy_JoinItsCluster"},
	{"bootstrap: a promise that cannot be kept is kept", "internal/bootstrap/decide.go", "s.retract = true", "s.retract = false", "./internal/bootstrap", "TestPromise_ClusterExists_IsRetracted"},
	{"bootstrap: a node keeps its promise although a cluster exists", "internal/bootstrap/decide.go", ", anyJoined && n.Phase == Promised", ", false && anyJoined && n.Phase == Promised", "./internal/bootstrap", "TestPromise_ClusterExists_IsRetracted"},
	{"bootstrap: agents do not learn that their cluster has shut down", "raftnode/internal/peers/table.go", "\treturn t.isDissolvedLocked()\n}\n\n// DissolveUnless dissolves the cluster, of which this node is the last voter, unless stillNeeded returns true. It\n// reports whether the cluster is dissolved. From then on, a ping can no longer make a node a member or proxy of the\n// cluster. Any node that pinged earlier is visible to stillNeeded.", "\treturn false\n}\n\n// DissolveUnless dissolves the cluster, of which this node is the last voter, unless stillNeeded returns true. It\n// reports whether the cluster is dissolved. From then on, a ping can no longer make a node a member or proxy of the\n// cluster. Any node that pinged earlier is visible to stillNeeded.", "./raftnode", "TestPods_AllReplacedWhileJob"},
	{"bootstrap: new nodes try to join a cluster that has shut down", "raftnode/internal/membership/discovery.go", "\tif d.Peers.IsDissolved() {\n\t\treturn\n", "	if false {\n		return\n", "./raftnode", "TestPods_LastVoterHangs"},
	{"bootstrap: an agent keeps a lost cluster's name forever", "raftnode/internal/membership/split_brain.go", "\t\td.Peers.MarkDissolved(own.ClusterID)\n", "", "./raftnode", "TestPods_AllReplacedWhileJob"},
	{"bootstrap: the last voter does not wait for a spare", "raftnode/internal/membership/removal.go", "\t\t\tlinger = memberReconnectTimeout\n", "", "./raftnode", "TestLeave_LastVoter"},
}
