package mutants

// Bugs in the handling of data written by a newer release.
var compatBugs = []mutant{
	{"newer release: an older snapshot is accepted instead", "raftnode/internal/replica/compat.go", "snapshots.Open(list[0].ID)", "snapshots.Open(list[len(list)-1].ID)", "./raftnode/internal/replica", "NewerData"},
	{"newer release: the log is not read", "raftnode/internal/replica/compat.go", "lease.DecodeEntry(l.Data); errors.Is(err, lease.ErrNewerVersion) {", "lease.DecodeEntry(l.Data); false && errors.Is(err, lease.ErrNewerVersion) {", "./raftnode/internal/replica", "NewerData"},
	{"newer release: raft may try an older snapshot", "raftnode/internal/replica/fsm.go", "\t\tm.failFatally(fmt.Errorf(\"the snapshot cannot be used: %w\", err))\n\t\treturn *m.fatalErr.Load()\n", "		return err\n", "./raftnode/internal/replica", "NewerData"},
	{"newer release: an unknown command is ignored", "lease/codec_entry.go", "set >= bit || !m.Op.isSupported())", "set >= bit)", "./lease", "."},
	{"newer release: an unknown field is ignored", "lease/codec_entry.go", "set >= bit || !m.Op.isSupported())", "!m.Op.isSupported())", "./lease", "."},
	{"newer release: new fields are written before all know them", "lease/nextrelease.go", "append(fields, atNextReleaseLevel)", "append(fields, true)", "./test/chaos", "TestUpgrade_PartialDowngrade_KeepsState"},
	{"newer release: the error does not name the release", "lease/level.go", "*l > NewestLevel() {", "*l > NewestLevel() && false {", "./lease", "TestLevel"},
	{"newer release: a new Raft leader restarts the upgrade delay", "raftnode/internal/membership/reconcile.go", "r.levelUpgrade, r.levelUpgradeComputedAt = last.Upgrade, now", "r.levelUpgradeComputedAt = now", "./raftnode/internal/membership", "TestNextLevel"},
	{"newer release: a request may use what others do not know", "httpapi/feature_level.go", "a.node.FeatureLevel() < requiredFeatureLevel[name]", "false", "./httpapi", "TestFeatureLevel"},
	{"newer release: a newer snapshot is reported as corrupt", "lease/codec.go", "format, ErrNewerVersion)", "format, ErrCorrupt)", "./lease", "Newer"},
	{"newer release: a file with a new field is rejected", "internal/store/record.go", "json.Unmarshal(rec.Body, v)", "json.Unmarshal(rec.Body, v, json.RejectUnknownMembers(true))", "./internal/store", "AddedFields"},
	{"newer release: the Raft leader sends its whole view with each response", "raftnode/internal/forward/ping.go", "\t\t\ttable.UpdateView(v)\n", "\t\t\tv.SortAndSetVersion()\n\t\t\ttable.UpdateView(v)\n", "./raftnode/internal/forward", "TestHandlePong_UnknownViewField_KeepsLeadersVersion"},
}
