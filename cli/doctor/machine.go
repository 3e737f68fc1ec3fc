package doctor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/server/fdlimit"
)

const (
	diskLow = 1 << 30 // the log grows by 16 MiB at a time, and a snapshot is written beside the one before

	// fsyncSlow is the time of a synced write above which every acquire is slow. Above 100 ms the
	// Raft leader may be lost.
	fsyncSlow   = 10 * time.Millisecond
	fsyncWrites = 100
	fsyncWithin = 3 * time.Second // for all writes
)

// dataDir checks that the data directory belongs to this configuration. Each start verifies its content.
func (d *examination) dataDir(context.Context) {
	dir := d.cfg.DataDir
	in, err := store.Inspect(dir, d.release)
	d.data = in
	promise := in.Membership.Promise
	switch {
	case errors.Is(err, fs.ErrPermission):
		d.fail(DataDir, "", "run this as the user that the sidecar runs as", "%v", err)
		return
	case err != nil:
		d.fail(DataDir, "", "", "%v", err)
		return
	case in.Fresh:
		d.ok(DataDir, "", "%s is new: the first start makes a new node there", dir)
		return
	case in.InUse && paused(in.Holder):
		d.fail(DataDir, "", fmt.Sprintf("kill -CONT %d", in.Holder), "the sidecar that runs on %s is paused", dir)
	case in.InUse:
		d.ok(DataDir, "", "a sidecar already runs on %s (PID %d): `sidelock status` shows its state", dir, in.Holder)
	case promise != nil && len(promise.Nodes) == 1 && !in.Membership.Grown && d.cfg.ClusterSize > 1:
		d.fail(DataDir, "",
			"move the directory away, or start it with --cluster-size 1 and let the others join it (--cluster-state existing)",
			"%s belongs to a group of one, and --cluster-size is %d", dir, d.cfg.ClusterSize)
	default:
		d.ok(DataDir, "", "%s is that of node %s, cluster %q", dir, in.NodeID, in.Membership.ClusterID)
		d.warn(DataDir, "start it", "no sidecar runs on %s", dir)
	}
	if info, err := os.Stat(dir); err == nil && info.Mode()&0o077 != 0 {
		d.warn(DataDir, "chmod 700 "+dir, "others than its owner may look into %s (mode %v)", dir, info.Mode().Perm())
	}
}

// paused reports whether a signal such as `kill -STOP` has stopped a process. Only Linux tells.
func paused(pid int) bool {
	// pid (name) state …; the name may have anything in it
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && bytes.HasPrefix(stat[bytes.LastIndexByte(stat, ')')+1:], []byte(" T"))
}

// disk checks that the data directory can be written to or created. It also checks the free space
// and the time of a synced write.
func (d *examination) disk(context.Context) {
	dir := existing(d.cfg.DataDir)
	slowest, err := measureFsync(dir)
	if err != nil {
		d.fail(Disk, "", store.Remedy(err, d.data.NodeID == ""), "%s cannot be written to: %v", dir, err)
		return
	}
	if free, _, err := store.Space(dir); err == nil && free < diskLow {
		d.warn(Disk, "make room: a sidecar that cannot write stops", "%d MiB are free at %s", free>>20, dir)
	}
	if slowest > fsyncSlow {
		d.warn(Disk, "look what else writes to this disk, or use a faster one",
			"99 %% of synced writes at %s took up to %s. Above %s every acquire is slow", dir, slowest, fsyncSlow)
		return
	}
	d.ok(Disk, "", "99 %% of synced writes at %s took up to %s", dir, slowest)
}

// existing returns dir or, if it does not exist, its nearest parent that does.
func existing(dir string) string {
	for dir != filepath.Dir(dir) {
		if _, err := os.Stat(dir); err == nil {
			break
		}
		dir = filepath.Dir(dir)
	}
	return dir
}

// measureFsync writes pages and syncs each one, as the Raft log does. It returns the 99th
// percentile of the times.
func measureFsync(dir string) (time.Duration, error) {
	f, err := os.CreateTemp(dir, ".doctor-")
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if err := errors.Join(os.Remove(f.Name()), store.CheckMap(f)); err != nil {
		return 0, err
	}
	var took []time.Duration
	for began := time.Now(); len(took) < fsyncWrites && time.Since(began) < fsyncWithin; {
		one := time.Now()
		if _, err := f.WriteAt(make([]byte, 4<<10), 0); err != nil {
			return 0, err
		}
		if err := f.Sync(); err != nil {
			return 0, err
		}
		took = append(took, time.Since(one))
	}
	slices.Sort(took)
	return took[(len(took)-1)*99/100].Round(10 * time.Microsecond), nil
}

// openFiles checks how many connections the limit on open files leaves. A service may have another
// limit than this process.
func (d *examination) openFiles(context.Context) {
	const raise = "raise it: LimitNOFILE= in a systemd unit, --ulimit nofile= for a container, ulimit -Hn in a shell"
	limit := fdlimit.Limit()
	switch clients := fdlimit.Divide(limit).Clients; {
	case limit == 0:
		d.ok(OpenFiles, "", "open files are not limited")
	case limit < fdlimit.Least:
		d.fail(OpenFiles, "", raise, "a process started from here may open %d files, and a sidecar needs %d", limit,
			fdlimit.Least)
	case limit < fdlimit.Enough:
		d.warn(OpenFiles, raise, "a process started from here may open %d files: enough for %d connections of clients",
			limit, clients)
	default:
		d.ok(OpenFiles, "", "a process started from here may open %d files", limit)
	}
}
