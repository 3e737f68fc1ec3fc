package mutants

// Bugs in bootstrapping and dissolving a cluster.
var bootstrapBugs = []mutant{
	{"bootstrap: an unresponsive IP family is not reported", "internal/bootstrap/ip_family.go", "up[dead] == 0", "up[dead] < 0", "./internal/bootstrap", "TestUnreachableFamilyHint_OneFamilyFails_GivesAdvice|TestAgreementBlocker_OneFamilyFails_ReportsItFirst"},
	{"bootstrap: a running cluster runs discovery too rarely", "raftnode/internal/membership/discovery.go", "delay = fastDiscoveryInterval", "delay = DiscoveryInterval", "./raftnode", "TestPods_DNSOmitsCluster_NewPodsJoinIt"},
	{"bootstrap: new proxies look for new nodes too rarely", "raftnode/internal/membership/discovery.go", "time.Since(d.joinedAt) < fastDiscoveryPeriod", "false", "./raftnode", "TestPods_DiscoveredOnlyByProxy_JoinItsCluster"},
	{"bootstrap: a promise that cannot be kept is kept", "internal/bootstrap/decide.go", "s.retractPromise = true", "s.retractPromise = false", "./internal/bootstrap", "TestPromise_ClusterExists_IsRetracted"},
	{"bootstrap: a node keeps its promise although a cluster exists", "internal/bootstrap/decide.go", ", anyJoined && n.Phase == PhasePromised", ", false && anyJoined && n.Phase == PhasePromised", "./internal/bootstrap", "TestPromise_ClusterExists_IsRetracted"},
	{"bootstrap: proxies do not learn that their cluster has shut down", "raftnode/internal/peers/table.go", "\treturn t.isDissolvedLocked()\n}\n\n// DissolveClusterUnless", "\treturn false\n}\n\n// DissolveClusterUnless", "./raftnode", "TestPods_AllReplacedWhileJob"},
	{"bootstrap: new nodes try to join a cluster that has shut down", "raftnode/internal/membership/discovery.go", "\tif d.Peers.IsClusterDissolved() {\n\t\treturn\n", "	if false {\n		return\n", "./raftnode", "TestPods_LastVoterHangs"},
	{"bootstrap: a proxy keeps a lost cluster's name forever", "raftnode/internal/membership/split_brain.go", "\t\td.Peers.MarkClusterDissolved(own.ClusterID)\n", "", "./raftnode", "TestPods_AllReplacedWhileJob"},
	{"bootstrap: the last voter does not wait for a non-voter", "raftnode/internal/membership/removal.go", "\t\t\tlinger = memberReconnectTimeout\n", "", "./raftnode", "TestLeave_LastVoter"},
}
