package mutants

// Bugs in founding a group, and in ending one.
var foundingBugs = []mutant{
	{"forming: a silent IP family is not named", "internal/bootstrap/family.go", "answering[dead] == 0", "answering[dead] < 0", "./internal/bootstrap", "TestSilentFamily|TestObstacle"},
	{"founding: a running group looks for new nodes too seldom", "raftnode/internal/membership/discovery.go", "pause = lookEvery", "pause = SearchEvery", "./raftnode", "TestPods_DNSForgets"},
	{"founding: new agents look for new nodes too seldom", "raftnode/internal/membership/discovery.go", "time.Since(d.joined) < newFor", "false", "./raftnode", "TestPods_OnlyNewAgent"},
	{"founding: a promise that cannot be kept is kept", "internal/bootstrap/decide.go", "s.unbind = true", "s.unbind = false", "./internal/bootstrap", "TestPromise_GroupExists"},
	{"founding: a node waits with a promise beside a group", "internal/bootstrap/decide.go", ", met && n.Phase == Promised", ", false && met && n.Phase == Promised", "./internal/bootstrap", "TestPromise_GroupExists"},
	{"founding: agents do not hear that their group has ended", "raftnode/internal/peers/table.go", "	return t.hasEnded()\n}\n\n// EndUnless", "	return false\n}\n\n// EndUnless", "./raftnode", "TestPods_AllReplacedWhileJob"},
	{"founding: new nodes ask a group that has ended", "raftnode/internal/membership/discovery.go", "	if d.Peers.HasEnded() {\n		return\n", "	if false {\n		return\n", "./raftnode", "TestPods_LastVoterHangs"},
	{"founding: an agent keeps a lost group's name for ever", "raftnode/internal/membership/meeting.go", "		d.Peers.End(own.ClusterID)\n", "", "./raftnode", "TestPods_AllReplacedWhileJob"},
	{"founding: the last voter does not wait for a spare", "raftnode/internal/membership/removal.go", "			linger = returnLinger\n", "", "./raftnode", "TestLeave_LastVoter"},
}
