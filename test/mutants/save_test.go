package mutants

// Bugs in the values that a holder saves for the next one.
var saveBugs = []mutant{
	{"save: a late duplicate undoes the next request", "client/value.go", ", \"version\": {strconv.FormatUint(version, 10)}", "", "./client", "TestSave_ResponseLost_DelayedDuplicateIsHarmless"},
	{"save: the work continues when the cluster reports that the lock is lost", "client/value.go", "\t\tg.cancel(err)\n", "", "./client", "TestSave_GrantLost_CancelsContext"},
	{"save: a program that is asked to stop cannot save", "client/value.go", "errors.Is(cause, ErrLost) || errors.Is(cause, ErrReleased)", "cause != nil", "./client", "TestSave_DuringShutdown_Succeeds"},
	{"save: a write to a full cluster is retried repeatedly", "client/retry.go", " && errorCode(err) != api.CodeValueQuotaExceeded", " && errorCode(err) != api.ValueChanged", "./client", "TestSave_QuotaExceeded_FailsFast"},
	{"value: a script writes without its token", "cli/value.go", "\tfor _, held := range strings.Fields(c.env[heldGrantsEnvVar])", "\treturn 0, nil\n\tfor _, held := range strings.Fields(c.env[heldGrantsEnvVar])", "./cli", "TestValue_UnderLock_UsesEnclosingToken"},
	{"value: an outer lock is written without its token", "cli/value.go", "parts[1] == url.PathEscape(lock)", "false", "./cli", "TestValue_UnderLock_UsesEnclosingToken"},
	{"restore: replaces newer values", "lease/backup.go", "current.backupVersion != 0 && current.backupVersion < v.Version", "current.backupVersion < v.Version", "./lease", "TestRestore_ExistingValue"},
	{"restore: leaves the token counter behind", "lease/backup.go", "s.lastToken < req.LastToken", "false", "./lease", "TestRestore_CounterBehind"},
	{"backup: includes ephemeral values", "lease/backup.go", "found && v.ephemeralToken == 0", "found", "./lease", "TestBackup_OmitsEphemeral"},
	{"value: version 0 matches after a deletion", "lease/values.go", "deletion > ValueVersion(by.token)", "deletion > ValueVersion(maxToken)", "./lease", "DoesNotResurrect"},
	{"value: the index goes back when its lock is forgotten", "lease/history.go",
		"found && v.lastChangeIndex < res.lastChangeIndex", "found && false", "./lease", "TestClock_IsMonotonic|TestIndexOf_LockWithValue_IsMonotonic"},
	{"value: a wrong clock freezes timestamps", "lease/apply.go",
		"if e.WallMicros != 0 {", "if e.WallMicros > s.wallMicros {", "./lease", "WrongClock"},
	{"value: a rejected retry denies the first attempt", "client/retry.go",
		"return r.leaseID != \"\" && isFinalRejection(err) &&\n\t\t(", "return isFinalRejection(err) &&\n\t\t(r.leaseID == \"\" || ", "./cli", "TestCommand_ResponseLost"},
	{"value: an unprotected write is retried", "client/retry.go",
		" || unknown && r.atMostOnce", "", "./cli", "TestCommand_ResponseLost"},
	{"value: Save forgets a lost response", "client/value.go",
		"} else if unknown {", "} else if false {", "./client", "TestSave_ResponseLost"},
}
