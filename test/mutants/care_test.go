package mutants

// In what looks after the data directory: recovery, damage, disks that fail.
var careBugs = []mutant{
	{"a shared folder without mmap is not named", "internal/store/os_unix.go", "%w (mmap: %w)\", ErrNoMap, err", "mmap: %w\", err", "./internal/store", "TestCheckMap"},
	{"recovery keeps old tokens", "raftnode/internal/recovery/recovery.go", "	if r.floor != 0 {\n		raise", "	if r.floor == 0 {\n		raise", "./raftnode", "Recover"},
	{"recovery makes no room for lost tokens", "raftnode/internal/recovery/recovery.go", "	r.floor = lease.Token(r.now.UnixMicro())\n	if last := p.State.LastToken(); r.floor <= last {\n		r.floor = last + tokenLeap\n	}", "	r.floor = p.State.LastToken() + 1", "./raftnode", "Recover"},
	{"recovery under the old name", "internal/store/recovery.go", "next.ClusterID, next.Recovering = next.Recovering.ClusterID, nil", "next.Recovering = nil", "./internal/store", "Recover"},
	{"recovery half done is started", "internal/store/membership.go", "r != nil && !d.offline {", "r != nil && false {", "./internal/store", "Recover"},
	{"recovery taken up adds its entries again", "internal/store/recovery.go", "	if term != r.Term {", "	if term != r.Term+1 {", "./internal/store", "Recover"},
	{"recovery renames before it changes the log", "internal/store/recovery.go", "	next.Recovering = &Recovery{ClusterID: clusterID, Term: max(current, last) + 1}\n	return d.saveMembership(next)\n",
		"	next.Recovering = &Recovery{ClusterID: clusterID, Term: max(current, last) + 1}\n	kept := d.member\n	d.member.Recovering = next.Recovering\n	if err := d.finishRecovery(); err != nil {\n		return err\n	}\n	d.member = kept\n	d.member.Recovering = next.Recovering\n	return nil\n",
		"./test/chaos", "KilledAnywhere"},
	{"sound file of another node is taken", "internal/store/record.go", "	case node != \"\" && rec.Node != node:", "	case node != \"\" && rec.Node == \"\":", "./internal/store", "EveryDamage"},
	{"older raft.db is taken", "internal/store/raftdata.go", "	case logged > state.Boots:", "	case logged > state.Boots+9:", "./internal/store", "EveryDamage"},
	{"older log is taken", "internal/store/raftdata.go", "	case logged < state.Boots && ", "	case logged+9 < state.Boots && ", "./internal/store", "EveryDamage"},
	{"checksum of small files skipped", "internal/store/record.go", "	case sum != rec.Checksum:", "	case sum == \"\":", "./internal/store", "EveryDamage"},
	{"checksum of snapshots skipped", "internal/store/snapshots.go", "size != m.Size || sum.Sum32() != m.Checksum:", "size != m.Size:", "./internal/store", "EveryDamage"},
	{"damaged snapshot passed over for an older one", "internal/store/snapshots.go", "	return s.meta(ids[len(ids)-1])\n", "	m, err := s.meta(ids[len(ids)-1])\n	if err != nil {\n		return snapshotMeta{}, nil\n	}\n	return m, nil\n", "./internal/store", "EveryDamage"},
	{"release of a newer directory not named", "internal/store/errors.go", "	if release == \"\" {", "	if release != \"\" {", "./internal/store", "NewerRelease"},
	{"snapshots of others swept away", "internal/store/snapshot_sink.go", "k.do(k.store.removeOld)", "k.do(k.store.removeUnfinished)", "./internal/store", "Snapshots"},
	{"failed write of a snapshot tried again", "internal/store/snapshot_sink.go", "	return k.store.fail.do(k.dir, writeSnapshot, operation)", "	return operation()", "./internal/store", "Snapshot"},
	{"hung disk waited for", "internal/store/failure.go", "	for range stallTicks - 1 {", "	for range 1000 * stallTicks {", "./internal/store", "Hangs"},
	{"paused process takes its disk for hung", "internal/store/failure.go", "const stallTicks = 10", "const stallTicks = 1", "./internal/store", "Paused|Hangs"},
	{"raft panics over a failed store", "internal/store/raftdata.go", "	if err != nil && string(key) == keyCurrentTerm {", "	if err != nil && string(key) == \"\" {", "./internal/store", "Quietly"},
	{"raft panics over an entry of a failed store", "internal/store/raftdata.go", "	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {", "	if err == nil && !errors.Is(err, raft.ErrLogNotFound) {", "./internal/store", "Quietly"},
	{"member of a replaced cluster told nothing of it", "internal/peer/errors.go", "slices.Contains(now.Ancestors, old.ClusterID)", "slices.Contains(old.Ancestors, now.ClusterID)", "./internal/peer", "Replaced"},
	{"recovery asks nobody where there is no terminal", "cli/output.go", "	if c.stdin == nil || !c.host.terminal(c.stdin) {\n		return nobody", "	if c.stdin == nil || !c.host.terminal(c.stdin) {\n		return nil", "./cli", "Recover"},
}
