package testcluster

import (
	"os"
	"path/filepath"
	"strconv"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// cpuPeriodMicros is the kernel's default period for CPU quotas.
const cpuPeriodMicros = 100_000

// LimitCPU moves the running process into a new cgroup that may use the given share of one core. A busy loop in that
// cgroup uses up the quota, so that even a lightly loaded node is throttled in every period. It needs root.
func (n *Node) LimitCPU(share float64) {
	n.t.Helper()
	root, quotaFile := "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us"
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err == nil { // cgroup v2
		root, quotaFile = "/sys/fs/cgroup", "cpu.max"
	}
	group, err := os.MkdirTemp(root, "sidelock-test-")
	if err != nil {
		testenv.Unavailable(n.t, "cannot create a cgroup: %v", err)
	}
	n.t.Cleanup(func() {
		n.cleanup() // only an empty cgroup can be removed
		if err := os.Remove(group); err != nil {
			n.t.Error(err)
		}
	})
	write := func(file string, value int) {
		if err := os.WriteFile(filepath.Join(group, file), []byte(strconv.Itoa(value)), 0o600); err != nil {
			n.t.Fatal(err)
		}
	}
	write(quotaFile, int(share*cpuPeriodMicros))
	write("cgroup.procs", n.lastProcess().cmd.Process.Pid)
	busyLoop := startBackgroundProcess(n.t, "sh", os.DevNull, "-c", "while :; do :; done")
	write("cgroup.procs", busyLoop.cmd.Process.Pid)
}
