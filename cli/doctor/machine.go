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
	lowDiskBytes = 1 << 30 // the log grows in 16 MiB steps, and a new snapshot coexists with the old one

	// slowFsyncThreshold is the fsync latency above which every acquire is slow. Above 100 ms, the cluster may lose
	// its Raft leader.
	slowFsyncThreshold = 10 * time.Millisecond
	fsyncWrites        = 100
	fsyncProbeTimeout  = 3 * time.Second // for all writes together
)

// checkDataDir checks that the data directory matches this configuration. Its contents are verified each time the
// node starts.
func (d *checker) checkDataDir(context.Context) {
	dir := d.cfg.DataDir
	in, err := store.Inspect(dir, d.release)
	d.data = in
	vote := in.Membership.Promise
	switch {
	case errors.Is(err, fs.ErrPermission):
		d.fail(DataDir, "", "run this command as the same user as the sidecar", "%v", err)
		return
	case err != nil:
		d.fail(DataDir, "", "", "%v", err)
		return
	case in.Fresh:
		d.ok(DataDir, "", "%s is new; a node will be initialized there on first start", dir)
		return
	case in.InUse && isPaused(in.Holder):
		d.fail(DataDir, "", fmt.Sprintf("kill -CONT %d", in.Holder), "the sidecar using %s is paused", dir)
	case in.InUse:
		d.ok(DataDir, "", "a sidecar is already running on %s (PID %d); `sidelock status` shows its state", dir, in.Holder)
	case vote != nil && len(vote.Nodes) == 1 && !in.Membership.HadPeers && d.cfg.BootstrapExpect > 1:
		d.fail(DataDir, "",
			"move the directory away, or start it with --bootstrap-expect 1 and let the others join it (--cluster-state existing)",
			"%s belongs to a single-node cluster, but --bootstrap-expect is %d", dir, d.cfg.BootstrapExpect)
	default:
		d.ok(DataDir, "", "%s belongs to node %s, cluster %q", dir, in.NodeID, in.Membership.ClusterID)
		d.warn(DataDir, "start it", "no sidecar is running on %s", dir)
	}
	if info, err := os.Stat(dir); err == nil && info.Mode()&0o077 != 0 {
		d.warn(DataDir, "chmod 700 "+dir, "%s is accessible to other users (mode %v)", dir, info.Mode().Perm())
	}
}

// isPaused reports whether a process has been stopped, for example by `kill -STOP`. It works only on Linux.
func isPaused(pid int) bool {
	// The format is "pid (name) state …", and the name may contain any character.
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && bytes.HasPrefix(stat[bytes.LastIndexByte(stat, ')')+1:], []byte(" T"))
}

// checkDisk checks that the data directory can be written to or created. It also checks free space and fsync latency.
func (d *checker) checkDisk(context.Context) {
	dir := nearestExistingDir(d.cfg.DataDir)
	p99, err := measureFsync(dir)
	if err != nil {
		d.fail(Disk, "", store.Remedy(err, d.data.NodeID == ""), "%s is not writable: %v", dir, err)
		return
	}
	if free, _, err := store.Space(dir); err == nil && free < lowDiskBytes {
		d.warn(Disk, "free up disk space; a node exits if it cannot write", "only %d MiB free at %s", free>>20, dir)
	}
	if p99 > slowFsyncThreshold {
		d.warn(Disk, "check what else is writing to this disk, or use a faster one",
			"p99 fsync latency at %s is %s; above %s, every acquire is slow", dir, p99, slowFsyncThreshold)
		return
	}
	d.ok(Disk, "", "p99 fsync latency at %s is %s", dir, p99)
}

// nearestExistingDir returns dir if it exists, and otherwise its nearest existing ancestor.
func nearestExistingDir(dir string) string {
	for dir != filepath.Dir(dir) {
		if _, err := os.Stat(dir); err == nil {
			break
		}
		dir = filepath.Dir(dir)
	}
	return dir
}

// measureFsync writes pages and syncs each one, as the Raft log does, and returns the 99th percentile latency.
func measureFsync(dir string) (time.Duration, error) {
	f, err := os.CreateTemp(dir, ".doctor-")
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if err := errors.Join(os.Remove(f.Name()), store.CheckMap(f)); err != nil {
		return 0, err
	}
	var latencies []time.Duration
	for start := time.Now(); len(latencies) < fsyncWrites && time.Since(start) < fsyncProbeTimeout; {
		writeStart := time.Now()
		if _, err := f.WriteAt(make([]byte, 4<<10), 0); err != nil {
			return 0, err
		}
		if err := f.Sync(); err != nil {
			return 0, err
		}
		latencies = append(latencies, time.Since(writeStart))
	}
	slices.Sort(latencies)
	return latencies[(len(latencies)-1)*99/100].Round(10 * time.Microsecond), nil
}

// checkOpenFiles checks how many connections the open file limit allows. A service may run with a different limit
// than this process.
func (d *checker) checkOpenFiles(context.Context) {
	const raise = "raise the limit: LimitNOFILE= in a systemd unit, --ulimit nofile= for a container, ulimit -Hn in a shell"
	limit := fdlimit.Limit()
	switch clients := fdlimit.Allocate(limit).Clients; {
	case limit == 0:
		d.ok(OpenFiles, "", "no open file limit")
	case limit < fdlimit.MinLimit:
		d.fail(OpenFiles, "", raise, "open file limit in this environment is %d, but a sidecar needs %d", limit,
			fdlimit.MinLimit)
	case limit < fdlimit.RecommendedLimit:
		d.warn(OpenFiles, raise, "open file limit in this environment is %d, enough for only %d client connections",
			limit, clients)
	default:
		d.ok(OpenFiles, "", "open file limit in this environment is %d", limit)
	}
}
