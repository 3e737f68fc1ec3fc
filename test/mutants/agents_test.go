package mutants

// In what sidecars without a replica do.
var agentBugs = []mutant{
	{"agents: events: a client resumes from now on", "httpapi/relay.go", `lastEventHeader: q.r.Header[lastEventHeader], `, "", "./httpapi", "TestEvents_Agent_"},
	{"agents: events: a silent member is followed on", "httpapi/relay.go", "conn.SetDeadline(time.Now().Add(relaySilence))", "conn.SetDeadline(time.Time{})", "./httpapi", "TestEvents_SilentMember"},
	{"agents: events: a key reaches every name", "httpapi/relay.go", ", scopeHeader: q.key.Scope()}", "}", "./httpapi", "TestEventsTellOnly"},
	{"agents: events: one member is asked", "httpapi/relay.go", "range q.api.node.EventMembers()", "range q.api.node.EventMembers()[:1]", "./httpapi", "TestEvents_Agent_"},
	{"events: the state of a stopped replica is sent", "raftnode/events/subscription.go", "				return Delivery{}, ErrEnded\n			default:\n", "				return d, nil\n			default:\n", "./raftnode/events", "Subscription"},
	{"agents: health: another sidecar's resignation goes unnoticed", "raftnode/locks/submit.go", "s.cfg.Boot, s.watchLeadership)", "s.cfg.Boot, func(candidate, lease.Token) {})", "./raftnode", "TestElectionsThroughAgents"},
	{"agents: health: a forced release goes unnoticed", "raftnode/locks/leads.go", "a.Code != lease.StaleToken", "(a.Code != lease.StaleToken || true)", "./raftnode", "TestElectionsThroughAgents"},
	{"agents: health: a promotion denies leads", "raftnode/locks/leaderships.go", " && one.token <= s.LastToken()", " && one.token > 0", "./raftnode/locks", "TestLeadsOutliveAnOlder"},
	{"agents: health: who answers without a Raft leader is lost", "raftnode/internal/membership/discovery.go", "				d.Peers.Probed(a.Hello.NodeID, asked)\n", "", "./raftnode", "TestWhoAnswersIsAlive"},
	{"raft's forgotten entries are waited for", "raftnode/internal/replica/errors.go", "field.CanSet() &&", "field.CanSet() && false &&", "./raftnode/internal/replica", "RaftForgets"},
	{"agents: drain waits for clients of no group", "raftnode/replication.go", "		return 0, true", "		return 1, true", "./test/chaos", "TestSidecarThatIsInNoGroup"},
	{"agents: a silent Raft leader is waited for", "raftnode/internal/forward/client.go", "max(0, c.LeaderTimeout()", "max(checkEvery, c.LeaderTimeout()", "./raftnode", "TestServiceIsBackSoonThrough"},
	{"agents: the search for a leader waits for the dead", "raftnode/internal/membership/discovery.go", "		d.await(probing, leaderless, nil)\n		cancel()\n", "", "./raftnode", "TestSearchFor"},
	{"agents: drain believes who does not lead", "raftnode/internal/forward/server.go", "	if l == nil {\n		return nil, replica.ErrNotLeader\n	}\n", "	if l == nil {\n		return lease.Append(nil, &lease.Answer{}), nil\n	}\n", "./raftnode", "TestADrained"},
	{"agents: drain takes silence for nothing", "raftnode/locks/service.go", "count = max(left, 1)", "count = left", "./raftnode", "TestADrained"},
	{"broken link: no other way to the Raft leader is tried", "raftnode/internal/forward/client.go", "	if !c.isMissing(leader, err) {\n", "	if c.isMissing(leader, err) || true {\n", "./raftnode", "TestBrokenLink_OneWay"},
	{"broken link: the other way is used for good", "raftnode/internal/forward/client.go", "		case conn.Via != \"\" &&", "		case false &&", "./raftnode", "TestBrokenLink_ToRaftLeader"},
	{"broken link: a way that loses large packets is kept", "raftnode/internal/forward/client.go", `, conn.Via == "" && conn.leader == c.doubted`, "", "./raftnode", "TestNarrowLink_ToRaftLeader"},
	{"broken link: the direct way is used again without a test", "raftnode/internal/forward/relay.go", "	err = c.test(looking, direct)\n", "", "./raftnode", "TestNarrowLink_ToRaftLeader"},
	{"far apart: limits do not grow with the distance", "internal/peer/port.go", "return limit + p.cfg.Travel", "return limit", "./raftnode", "TestFarApart"},
	{"forming: a node must reach itself by its name", "internal/bootstrap/drive.go", "f.known.isOwn(addr)", "false", "./internal/bootstrap", "NodeDoesNotReachItself"},
	{"names: a slow DNS server delays each dial", "internal/peer/network.go", "time.After(lookupPatience)", "time.After(time.Hour)", "./internal/peer", "TestLookUp_"},
	{"broken link: a sidecar that the log cannot reach becomes a member", "raftnode/internal/membership/health.go", "c.Via == \"\" && ", "", "./raftnode", "TestBrokenLink_Agent"},
	{"forwarding: an idle connection is never taken for dead", "raftnode/internal/forward/frame.go", "	if err := c.SetReadDeadline(time.Now().Add(idleTimeout)); err != nil {\n", "	if err := c.SetReadDeadline(time.Now().Add(time.Hour)); err != nil {\n", "./raftnode/internal/forward", "TestServer_IdleConnection"},
}
