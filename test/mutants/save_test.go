package mutants

// Bugs in the values that a holder saves for the next one.
var saveBugs = []mutant{
	{"save: a late copy undoes the next call", "client/value.go", ", \"version\": {strconv.FormatUint(version, 10)}", "", "./client", "TestSave_AnswerIsLost"},
	{"save: the work goes on when the group says that the lock is lost", "client/value.go", "		g.stop(err)\n", "", "./client", "TestSave_GrantHasEnded"},
	{"save: a program that is asked to stop cannot save", "client/value.go", "errors.Is(why, ErrLost) || errors.Is(why, ErrReleased)", "why != nil", "./client", "TestSave_ProgramIsAsked"},
	{"save: a full group is asked again and again", "client/retry.go", " && errorCode(err) != api.ValuesFull", " && errorCode(err) != api.ValueChanged", "./client", "TestSave_NoRoom"},
	{"value: a script writes without its token", "cli/value.go", "	for _, held := range strings.Fields(c.env[heldVar])", "	return 0, nil\n	for _, held := range strings.Fields(c.env[heldVar])", "./cli", "TestValue_UnderALock"},
	{"value: an outer lock is written without its token", "cli/value.go", "parts[1] == lock", "false", "./cli", "TestValue_UnderALock"},
	{"value: import replaces newer values", "cli/value_export.go", "&& !i.Overwrite", "&& false", "./cli", "TestValue_ExportImport"},
	{"value: version 0 matches after a deletion", "lease/values.go", "deletion > Version(by.token)", "deletion > Version(maxToken)", "./lease", "DoesNotResurrect"},
	{"value: the index goes back when its lock is forgotten", "lease/history.go",
		"found && v.index < n.index", "found && false", "./lease", "NeverGoesBack"},
	{"value: a wrong clock freezes timestamps", "lease/apply.go",
		"if e.Wall != 0 {", "if e.Wall > s.wall {", "./lease", "WrongClock"},
	{"value: a rejected retry denies the first attempt", "client/retry.go",
		"return r.lease != \"\" && finalRefusal(err) &&\n\t\t(", "return finalRefusal(err) &&\n\t\t(r.lease == \"\" || ", "./cli", "TestCommand_ResponseLost"},
	{"value: an unprotected write is retried", "client/retry.go",
		" || doubt && r.atMostOnce", "", "./cli", "TestCommand_ResponseLost"},
	{"value: Save forgets a lost response", "client/value.go",
		"} else if unknown {", "} else if false {", "./client", "TestSave_ResponseLost"},
}
