package testcluster

import (
	"os"
	"os/exec"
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
	addProcess := n.createCgroup(share)
	addProcess(n.lastProcess().cmd.Process.Pid)
	addProcess(startBackgroundProcess(n.t, "sh", os.DevNull, "-c", "while :; do :; done").cmd.Process.Pid)
}

// SetCPUQuota limits the processes that Start launches from now on to the given share of one core. It needs root.
func (n *Node) SetCPUQuota(share float64) {
	n.t.Helper()
	addProcess := n.createCgroup(share)
	n.startCommand = func(cmd *exec.Cmd) error {
		err := startProcess(cmd)
		if err == nil {
			addProcess(cmd.Process.Pid)
		}
		return err
	}
}

// createCgroup creates a cgroup that may use the given share of one core, and returns a function that adds a process to it.
func (n *Node) createCgroup(share float64) (addProcess func(pid int)) {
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
	return func(pid int) { write("cgroup.procs", pid) }
}
