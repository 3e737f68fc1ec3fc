package mutants

// Bugs in withdrawing a request, and in the outcome reported to its caller.
var withdrawBugs = []mutant{
	{"withdraw: after wait_timeout an earlier attempt stays in the queue", "lease/withdraw.go", "i < 0 || i+1 < len(cl.acquireAttempts)", "len(cl.acquireAttempts) > 1", "./lease", "TestWithdraw_LastAttempt|TestWithdraw_Standby"},
	{"withdraw: wait_timeout while a later attempt waits", "lease/withdraw.go", "i < 0 || i+1 < len(cl.acquireAttempts)", "i < 0", "./lease", "TestEndWait_LaterAttempt"},
	{"withdraw: lock_held while an earlier attempt waits", "lease/acquire.go", "\t\trejected.State = ClaimWaiting\n", "", "./raftnode", "TestWaitTimeout_After|TestHold_WithoutWait"},
	{"queue: a dead waiter keeps its queue position while its lease lives", "lease/writer.go", "\tif r.explicit && cl.kind == KindLock && !cl.grantReportedToAny() {", "	if false {", "./lease", "TestQueue_ExplicitLease"},
	{"queue: a sidecar does not renew the queued claims of explicit leases", "raftnode/locks/renewer.go", "Name: c.Name, ", "", "./raftnode", "TestWaiter_ExplicitLease"},
	{"withdraw: the end of an earlier connection releases a hold that its client resumes", "lease/withdraw.go", "\tif detached.grantReported {", "	if false {", "./lease", "TestDisconnect_LatestAttempt_SupersedesEarlierOnes"},
	{"withdraw: a run counts although its grant was never delivered", "lease/rounds.go", "|| exit == nil && !cl.grantReportedToAny()", "", "./lease", "TestUndeliveredGrant_E"},
	{"withdraw: a grant that was never delivered lasts for a full TTL", "lease/withdraw.go", "\tcase stillNeeded:\n\t\ts.shortenUndeliveredGrant(&r, &cl)\n", "\tcase stillNeeded:\n", "./lease", "TestWithdraw_NoNotifiedAttemptLeft_ShortensLease"},
	{"withdraw: a late disconnect undoes what a renewal reported", "lease/leases.go", "\t\tcl.grantReported = true\n", "", "./lease", "TestWithdraw_AfterRenewal"},
	{"withdraw: a lock that is given back is reported as held", "raftnode/locks/acquire.go", "\t\treturn TimedResult{}, errDisconnected(ctx)\n\t}\n\tif err == nil", "	}\n	if err == nil", "./raftnode", "TestDisconnect_DuringGrant_IsNotReportedAsHeld"},
	{"withdraw: a campaign that is given back is reported as leading", "raftnode/locks/submit.go", "\t\t\treturn TimedResult{}, errDisconnected(ctx)\n", "", "./raftnode", "TestDisconnect_DuringGrant_IsNotReportedAsHeld"},
	{"withdraw: a hold stream closes without a lost event", "httpapi/hold.go", "h.closeOptions(reason).Release {", "false {", "./httpapi", "TestHoldStream_ClientHalfCloses_SendsLost"},
	{"withdraw: a run counts though a client gave up before the response", "lease/release.go", "cl.acquireAttempts, cl.grantReported = nil, false", "", "./lease", "TestRelease_NotStarted_RoundMayRun"},
	{"withdraw: the Go client does not say that a grant is unused", "client/hold_release.go", "h.client.sidecarIsRemote || h.requestTemplate.form.Has(\"round\")", "h.client.sidecarIsRemote", "./client", "TestLock_CanceledWithGrantInFlight_ReleasesAsNotStarted"},
	{"withdraw: wait_timeout leaves the lease in the queue", "lease/withdraw.go", "\ts.undoClaim(r, cl, ReasonWaitTimeout)\n", "", "./raftnode/locks", "TestService_RandomFaults"},
	{"withdraw: a sidecar renews the lease of a closed hold", "raftnode/locks/hold_lifecycle.go", "	h.service.renewer.remove(h.lease)\n", "", "./raftnode/locks", "TestService_RandomFaults"},
	{"withdraw: an applied command is reported as not applied", "raftnode/locks/submit.go", "\tcase r.maybeApplied: // even if no session could be opened for the retry\n\t\treturn r.outcomeUnknownError(err)\n", "", "./raftnode/locks", "TestService_RandomFaults"},
}
