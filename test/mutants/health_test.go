package mutants

// Bugs in what sidecars say of their group, and of lost data.
var healthBugs = []mutant{
	{"status: a dead voter delays the others", "raftnode/status.go", "n.hasCaughtUp() {\n", "n.hasCaughtUp() && !slices.ContainsFunc(n.sidecars(), func(s peers.Sidecar) bool { return !n.member(s).Healthy }) {\n", "./raftnode", "TestReady_"},
	{"status: a rolling update waits for a voter that was dead before", "raftnode/status.go", "m.LastContact >= 0 && m.LastContact < up", "m.LastContact < up || !m.Healthy", "./raftnode", "TestMissedSince_"},
	{"status: a voter that the log does not reach is never ready", "raftnode/internal/forward/relay.go", "c.cfg.Peers.View().Judge(c.cfg.Peers.Self.ID) == peers.Well", "peers.Well == \"\"", "./raftnode", "TestVerdict_LogTooSlowWithout"},
	{"status: a disk that hangs looks like a closed port", "raftnode/status.go", "	if n.diskHangs() {", "	if false {", "./raftnode", "TestStatus_DiskHangs"},
	{"status: troubles stay on their machine", "raftnode/internal/forward/ping.go", "table.Pinged(h, p.Leaving, p.Log, p.Condition)", "table.Pinged(h, p.Leaving, p.Log, peer.Condition{})", "./raftnode", "TestDataDirectory_"},
	{"status: all voters without a directory leave at once", "raftnode/internal/membership/health.go", "		case lost && voter == \"\":\n			voter = one.ID\n", "		case lost:\n			ids = append(ids, one.ID)\n", "./raftnode", "TestDataDirectory_"},
	{"status: a probe ends the refusal by another group", "internal/peer/fault.go", "k != KindProbe || old.Refusal == \"\" || old.ofProbe", "k != \"\" || old.ofProbe", "./internal/peer", "TestPortFault_"},
	{"status: lost disks look like sidecars that are down", "raftnode/status.go", "s.DataLost || !m.Healthy && n.peers.HasReturnedAnew(s.ID, s.Name)", "s.DataLost", "./raftnode", "TestDisksLost_"},
	{"status: a member that stopped in order is a fault", "raftnode/node.go", "		n.announceEnd(ctx)\n", "", "./raftnode", "TestHealth_"},
	{"status: a certificate that has ended is only noted", "raftnode/status.go", "trouble, notice := n.deps.Certificates()", "notice, trouble := n.deps.Certificates()", "./raftnode", "CertificateEnds"},
	{"status: the exit code ignores how many may fail", "raftnode/internal/health/census.go", "	return v.tolerance == 0 && (", "	return v.tolerance < 0 && (", "./raftnode/internal/health", "TestOf_"},
	{"status: a group that has lost a voter for good is healthy", "raftnode/internal/health/census.go", "v.voters < min(g.Voters, g.Founders) || v.isGrowing(g)", "v.isGrowing(g)", "./raftnode", "TestDataDirectory_One"},
	{"status: a member that had to stop was stopped in order", "raftnode/internal/health/census.go", "	case m.Failure != \"\":\n		return m.Name + \" had to stop: \" + m.Failure\n", "", "./raftnode/internal/health", "TestOf_"},
}
