package mutants

// Bugs in nodes that have no replica.
var proxyBugs = []mutant{
	{"proxy: events: a client resumes from now on", "httpapi/relay.go", "lastEventIDHeader: req.httpReq.Header[lastEventIDHeader], ", "", "./httpapi", "TestEvents_Proxy_RespondsLikeMember"},
	{"proxy: events: an unresponsive member is not abandoned", "httpapi/relay.go", "conn.SetDeadline(time.Now().Add(relayIdleTimeout))", "conn.SetDeadline(time.Time{})", "./httpapi", "TestEvents_AllMembersUnreachable_RespondsInTime|TestEvents_UnreachableMember_ClosesProxyStream"},
	{"proxy: events: a key reaches every name", "httpapi/relay.go", ", keyPrefixesHeader: req.key.Prefixes()}", "}", "./httpapi", "TestACL_Events_ShowOnlyAllowedNames"},
	{"proxy: events: one member is asked", "httpapi/relay.go", "range req.api.node.MembersToRelayEventsFrom()", "range req.api.node.MembersToRelayEventsFrom()[:1]", "./httpapi", "TestEvents_Proxy_RespondsLikeMember"},
	{"events: the state of a stopped replica is sent", "raftnode/events/subscription.go", "\t\t\t\treturn Delivery{}, ErrReplicaStopped\n\t\t\tdefault:\n", "				return d, nil\n			default:\n", "./raftnode/events", "Subscription"},
	{"proxy: health: another sidecar's resignation goes unnoticed", "raftnode/locks/submit.go", "s.cfg.BootTime, s.watchElectionLeadership)", "s.cfg.BootTime, func(candidate, lease.Token) {})", "./raftnode", "TestProxy_ServesElections"},
	{"proxy: health: a force release goes unnoticed", "raftnode/locks/leader_check.go", "a.Code != lease.StaleToken", "(a.Code != lease.StaleToken || true)", "./raftnode", "TestProxy_ServesElections"},
	{"proxy: health: a promotion denies leads", "raftnode/locks/election_cache.go", " && lead.token <= s.LastToken()", " && lead.token > 0", "./raftnode/locks", "TestElectionCache_OlderSnapshot_KeepsNewerLeaderships"},
	{"proxy: health: a member that responds without a Raft leader is dropped", "raftnode/internal/membership/discovery.go", "\t\t\t\td.Peers.RecordProbeResponse(a.Hello.NodeID, probedAt)\n", "", "./raftnode", "TestStatus_NoLeader_ProbesDetermineHealth"},
	{"raft's forgotten entries are waited for", "raftnode/internal/replica/futures.go", "field.CanSet() &&", "field.CanSet() && false &&", "./raftnode/internal/replica", "TestFailOnShutdown_PendingEntry_ReturnsError"},
	{"proxy: drain waits for clients without a cluster", "raftnode/replication.go", "		return 0, true", "		return 1, true", "./test/chaos", "TestDrain_BeforeBootstrap_ExitsImmediately"},
	{"proxy: a silent Raft leader is waited for", "raftnode/internal/forward/client.go", "max(0, timeout-", "max(leaderRecheckInterval, timeout-", "./raftnode", "TestProxy_LeaderFailover_RecoversQuickly"},
	{"proxy: the search for a leader waits for dead members", "raftnode/internal/membership/discovery.go", "\t\td.awaitLeaderChange(probing, leaderless, nil)\n\t\tcancel()\n", "", "./raftnode", "TestProxy_UnreachableVoter_DoesNotDelayLeaderDiscovery"},
	{"proxy: drain trusts a node that is not the Raft leader", "raftnode/internal/forward/server.go", "	if l == nil {\n		return nil, replica.ErrNotLeader\n	}\n", "\tif l == nil {\n\t\treturn lease.AppendMessage(nil, &lease.Query{}), nil\n\t}\n", "./raftnode", "TestProxy_Drain_WaitsForClientLocks"},
	{"proxy: drain treats a missing response as an empty one", "raftnode/locks/service.go", "count = max(remaining, 1)", "count = remaining", "./raftnode", "TestProxy_Drain_WaitsForClientLocks"},
	{"broken link: no other route to the Raft leader is tried", "raftnode/internal/forward/client.go", "\tif !c.shouldRelay(leader, err) {\n", "\tif c.shouldRelay(leader, err) || true {\n", "./raftnode", "TestPartialPartition_Asymmetric_KeepsServing"},
	{"broken link: the relay is used permanently", "raftnode/internal/forward/client.go", "\t\tcase conn.RelayID != \"\" &&", "		case false &&", "./raftnode", "TestPartialPartition_FromLeader_RelaysRequests"},
	{"broken link: a route that loses large packets is kept", "raftnode/internal/forward/client.go", ", conn.RelayID == \"\" && conn.leaderID == c.routeTestLeaderID", "", "./raftnode", "TestMTUBlackHole_ToLeader_KeepsLocks"},
	{"broken link: the direct route is used again without a test", "raftnode/internal/forward/relay.go", "\terr = c.testRoute(leaderCtx, direct)\n", "", "./raftnode", "TestMTUBlackHole_ToLeader_KeepsLocks"},
	{"high latency: timeouts do not grow with the round-trip time", "internal/peer/mux.go", "return timeout + p.cfg.RTTAllowance", "return timeout", "./raftnode", "TestHighLatency_"},
	{"bootstrap: a node must be able to reach itself by its name", "internal/bootstrap/run.go", "b.addrs.isOwnAddress(addr)", "false", "./internal/bootstrap", "TestBootstrap_NodeCannotReachItself_Completes"},
	{"DNS: a slow DNS server delays each dial", "internal/peer/network.go", "time.After(staleDNSFallbackDelay)", "time.After(time.Hour)", "./internal/peer", "TestResolve_"},
	{"broken link: a sidecar that the log cannot reach becomes a member", "raftnode/internal/membership/health.go", "c.RelayName == \"\" && ", "", "./raftnode", "TestPartialPartition_Proxy_IsNotPromoted"},
	{"forwarding: an idle connection is never considered dead", "raftnode/internal/forward/frame.go", "	if err := c.SetReadDeadline(time.Now().Add(idleTimeout)); err != nil {\n", "	if err := c.SetReadDeadline(time.Now().Add(time.Hour)); err != nil {\n", "./raftnode/internal/forward", "TestServer_IdleConnection"},
}
