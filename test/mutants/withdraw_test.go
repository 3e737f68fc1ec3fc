package mutants

// Withdrawals, and what a caller is told about them.
var withdrawBugs = []mutant{
	{"withdraw: after wait_timeout an earlier attempt stays in the queue", "lease/withdraw.go", "i < 0 || i+1 < len(p.attempts)", "len(p.attempts) > 1", "./lease", "TestWithdraw_LastAttempt|TestWithdraw_Standby"},
	{"withdraw: wait_timeout while a later attempt waits", "lease/withdraw.go", "i < 0 || i+1 < len(p.attempts)", "i < 0", "./lease", "TestEndWait_LaterAttempt"},
	{"withdraw: lock_held while an earlier attempt waits", "lease/acquire.go", "		refused.Standing = Waiting\n", "", "./raftnode", "TestWaitTimeout_After|TestHold_WithoutWait"},
	{"queue: a dead waiter keeps its place while its lease lives", "lease/tables.go", "	if r.explicit && p.space == Locks && !p.heard() {", "	if false {", "./lease", "TestQueue_ExplicitLease"},
	{"queue: a sidecar does not renew the places of explicit leases", "raftnode/locks/renewer.go", "Name: c.Name, ", "", "./raftnode", "TestWaiter_ExplicitLease"},
	{"withdraw: the end of an earlier connection releases a hold that its client resumes", "lease/withdraw.go", "	if left.told {", "	if false {", "./lease", "TestLatestAttempt"},
	{"withdraw: a run counts that nobody was told of", "lease/rounds.go", "|| exit == nil && !p.heard()", "", "./lease", "TestUnclaimedGrant"},
	{"withdraw: a grant that nobody was told of lasts for a full TTL", "lease/withdraw.go", "	case others:\n		s.unclaim(&r, &p)\n", "	case others:\n", "./lease", "TestWithdraw_OnlyUntold"},
	{"withdraw: a late hang-up undoes what a renewal reported", "lease/leases.go", "		p.told = true\n", "", "./lease", "TestWithdraw_AfterRenewal"},
	{"withdraw: a lock that is given back is reported as held", "raftnode/locks/acquire.go", "		return Outcome{}, errDisconnected(ctx)\n	}\n	if err == nil", "	}\n	if err == nil", "./raftnode", "TestHangUp_During"},
	{"withdraw: a campaign that is given back is reported as leading", "raftnode/locks/submit.go", "			return Outcome{}, errDisconnected(ctx)\n", "", "./raftnode", "TestHangUp_During"},
	{"withdraw: a hold stream ends without lost", "httpapi/hold.go", "h.ending(why).Release {", "false {", "./httpapi", "TestHoldStream_ClientCloses"},
	{"withdraw: a run counts though a client gave up before the answer", "lease/release.go", "p.attempts, p.told = nil, false", "", "./lease", "TestRelease_Unused"},
	{"withdraw: the Go client does not say that a grant is unused", "client/hold_end.go", "h.c.remote || h.request.form.Has(\"round\")", "h.c.remote", "./client", "TestGiveUp_"},
	{"withdraw: wait_timeout leaves the lease in the queue", "lease/withdraw.go", "	s.giveUp(r, p, WaitOver)\n", "", "./raftnode/locks", "TestService_RandomFaults"},
	{"withdraw: a sidecar renews the lease of a hold that has ended", "raftnode/locks/hold_run.go", "	h.service.renewer.remove(h.lease)\n", "", "./raftnode/locks", "TestService_RandomFaults"},
	{"withdraw: an applied command is reported as not applied", "raftnode/locks/submit.go", "	case t.maybeApplied: // even if no session could be opened to send it again\n		return t.unknown(err)\n", "", "./raftnode/locks", "TestService_RandomFaults"},
}
