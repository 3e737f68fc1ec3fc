package mutants

// Bugs in the handling of data written by a newer release.
var compatBugs = []mutant{
	{"newer: an older snapshot will do", "raftnode/internal/replica/compat.go", "snapshots.Open(list[0].ID)", "snapshots.Open(list[len(list)-1].ID)", "./raftnode/internal/replica", "NewerData"},
	{"newer: the log is not read", "raftnode/internal/replica/compat.go", "lease.DecodeEntry(l.Data); errors.Is(err, lease.ErrNewer) {", "lease.DecodeEntry(l.Data); false && errors.Is(err, lease.ErrNewer) {", "./raftnode/internal/replica", "NewerData"},
	{"newer: raft may try an older snapshot", "raftnode/internal/replica/fsm.go", "\t\tm.fail(fmt.Errorf(\"the snapshot cannot be used: %w\", err))\n\t\treturn *m.fatalErr.Load()\n", "		return err\n", "./raftnode/internal/replica", "NewerData"},
	{"newer: an unknown command is ignored", "lease/codec_message.go", "set >= bit || !m.Op.known())", "set >= bit)", "./lease", "."},
	{"newer: an unknown field is ignored", "lease/codec_message.go", "set >= bit || !m.Op.known())", "!m.Op.known())", "./lease", "."},
	{"newer: new fields are written before all know them", "lease/nextrelease.go", "append(fields, raised)", "append(fields, true)", "./test/chaos", "TestUpgrade_PartialDowngrade_KeepsState"},
	{"newer: the release is not named", "lease/level.go", "*l > NewestLevel() {", "*l > NewestLevel() && false {", "./lease", "TestLevel"},
	{"newer: a new Raft leader restarts the upgrade delay", "raftnode/internal/membership/reconcile.go", "r.upgrade, r.upgradeAt = last.Upgrade, now", "r.upgradeAt = now", "./raftnode/internal/membership", "TestNextLevel"},
	{"newer: a request may use what others do not know", "httpapi/feature_level.go", "a.node.Level() < requiredLevel[name]", "false", "./httpapi", "TestFeatureLevel"},
	{"newer: a snapshot is called corrupt", "lease/codec.go", "format, ErrNewer)", "format, ErrCorrupt)", "./lease", "Newer"},
	{"newer: a file with a new field is rejected", "internal/store/record.go", "json.Unmarshal(rec.Body, v)", "json.Unmarshal(rec.Body, v, json.RejectUnknownMembers(true))", "./internal/store", "AddedFields"},
	{"newer: the Raft leader sends its whole view with each response", "raftnode/internal/forward/ping.go", "\t\ttable.UpdateView(p.View)\n", "\t\tp.View.Seal()\n\t\ttable.UpdateView(p.View)\n", "./raftnode/internal/forward", "TestHandlePong_UnknownViewField_KeepsLeadersVersion"},
}
