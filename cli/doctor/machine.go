package doctor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/sidelock/sidelock/cli/internal/display"
	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/raftnode/store"
	"github.com/sidelock/sidelock/server/fdlimit"
)

const (
	// lowDiskThresholdBytes is the free space below which the disk check warns. A node needs headroom because its log
	// grows in 16 MiB steps, and because it writes a new snapshot before it deletes the old one.
	lowDiskThresholdBytes = 1 << 30

	// slowFsyncThreshold is the fsync latency above which every acquire is slow. Above 100 ms, the cluster may lose
	// its Raft leader.
	slowFsyncThreshold = 10 * time.Millisecond
	fsyncProbeWrites   = 100
	fsyncProbeTimeout  = 3 * time.Second // for all writes together
)

// checkDataDir checks that the data directory matches this configuration, and reports whether a node is running
// on it. It does not verify the log and the snapshots, because the node does that each time it starts.
func (c *checker) checkDataDir(context.Context) {
	dir := c.cfg.DataDir
	inspection, err := store.Inspect(dir, c.programVersion)
	c.dataDirState = inspection
	switch {
	case errors.Is(err, fs.ErrPermission):
		c.reportFailure(CheckDataDir, "", "run this command as the same user as the sidecar", "%v", err)
		return
	case err != nil:
		c.reportFailure(CheckDataDir, "", "", "%v", err)
		return
	case inspection.Uninitialized:
		c.reportOK(CheckDataDir, "", "%s is new; a node will be initialized there on first start", dir)
		return
	case inspection.InUse && isProcessPaused(inspection.HolderPID):
		c.reportFailure(CheckDataDir, "", fmt.Sprintf("kill -CONT %d", inspection.HolderPID),
			"the sidecar using %s is paused", dir)
	case inspection.InUse:
		c.reportOK(CheckDataDir, "",
			"a sidecar is already running on %s (PID %d); `sidelock status` shows its state",
			dir, inspection.HolderPID)
	case inspection.Membership.IsSingleNode() && c.cfg.BootstrapExpect > 1:
		c.reportFailure(CheckDataDir, "",
			"move the directory away, or start it with --bootstrap-expect 1 and let the others join it. "+
				peer.QuorumCheckAdvice,
			"%s belongs to a single-node cluster, but --bootstrap-expect is %d", dir, c.cfg.BootstrapExpect)
	default:
		c.reportOK(CheckDataDir, "", "%s belongs to node %s, cluster %q", dir, inspection.NodeID, inspection.Membership.ClusterID)
		c.reportWarning(CheckDataDir, "start the sidecar", "no sidecar is running on %s", dir)
	}
	if info, err := os.Stat(dir); err == nil && info.Mode()&0o077 != 0 && runtime.GOOS != "windows" { // it has no modes
		c.reportWarning(CheckDataDir, "chmod 700 "+display.ShellWord(dir),
			"%s is accessible to other users (mode %v)", dir, info.Mode().Perm())
	}
}

// isProcessPaused reports whether a process has been stopped, for example by `kill -STOP`. It works only on Linux.
func isProcessPaused(pid int) bool {
	// The format is "pid (name) state …", and the name may contain any character.
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && bytes.HasPrefix(stat[bytes.LastIndexByte(stat, ')')+1:], []byte(" T"))
}

// checkDisk checks that the data directory can be written to or created. It also checks free space and fsync latency.
func (c *checker) checkDisk(context.Context) {
	dir := nearestExistingDir(c.cfg.DataDir)
	p99, err := measureFsync(dir)
	if err != nil {
		c.reportFailure(CheckDisk, "", store.SuggestFix(err, c.dataDirState.NodeID == ""), "%s is not writable: %v", dir, err)
		return
	}
	if free, _, err := store.DiskSpace(dir); err == nil && free < lowDiskThresholdBytes {
		c.reportWarning(CheckDisk, "free up disk space; a node exits if it cannot write", "only %d MiB free at %s", free>>20, dir)
	}
	if p99 > slowFsyncThreshold {
		c.reportWarning(CheckDisk, "check what else is writing to this disk, or use a faster one",
			"p99 fsync latency at %s is %s; above %s, every acquire is slow", dir, p99, slowFsyncThreshold)
		return
	}
	c.reportOK(CheckDisk, "", "p99 fsync latency at %s is %s", dir, p99)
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
	if os.Remove(f.Name()) != nil { // Windows cannot remove an open file
		defer os.Remove(f.Name())
	}
	defer f.Close()
	if err := store.CheckMmapSupport(f); err != nil {
		return 0, err
	}
	var latencies []time.Duration
	for start := time.Now(); len(latencies) < fsyncProbeWrites && time.Since(start) < fsyncProbeTimeout; {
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

// checkOpenFileLimit checks how many connections the open file limit allows. A service may run with a different limit
// than this process.
func (c *checker) checkOpenFileLimit(context.Context) {
	const raise = "raise the limit: LimitNOFILE= in a systemd unit, --ulimit nofile= for a container, ulimit -Hn in a shell"
	limit := fdlimit.ProcessLimit()
	switch clients := fdlimit.AllocateBudget(limit).ClientConns; {
	case limit == 0:
		c.reportOK(CheckOpenFiles, "", "no open file limit")
	case limit < fdlimit.MinLimit:
		c.reportFailure(CheckOpenFiles, "", raise, "open file limit in this environment is %d, but a sidecar needs %d", limit,
			fdlimit.MinLimit)
	case limit < fdlimit.RecommendedLimit:
		c.reportWarning(CheckOpenFiles, raise, "open file limit in this environment is %d, enough for only %d client connections",
			limit, clients)
	default:
		c.reportOK(CheckOpenFiles, "", "open file limit in this environment is %d", limit)
	}
}
