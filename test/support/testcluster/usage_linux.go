package testcluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// Usage is the resource usage of a process.
type Usage struct {
	CPU       time.Duration // total since the process started
	OpenFiles int           // open file descriptors
	Memory    int64         // resident set size in bytes
}

// clockTicksPerSecond is USER_HZ, the number of ticks per second in the CPU times in /proc. It is 100 on every Linux
// architecture.
const clockTicksPerSecond = 100

// Usage returns the resource usage of a running node.
func (n *Node) Usage() (u Usage) {
	n.t.Helper()
	dir := fmt.Sprintf("/proc/%d/", n.lastProcess().cmd.Process.Pid)
	fds, err := os.ReadDir(dir + "fd")
	if err != nil {
		n.t.Fatal(err)
	}
	stat, err := os.ReadFile(dir + "stat")
	if err != nil {
		n.t.Fatal(err)
	}
	// The second field is the program's name in parentheses, which may contain any character.
	_, rest, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(rest)
	number := func(field int) int64 { // fields are numbered as in proc(5)
		v, err := strconv.ParseInt(fields[field-3], 10, 64)
		if err != nil {
			n.t.Fatalf("%s: %v", stat, err)
		}
		return v
	}
	return Usage{
		CPU:       time.Duration(number(14)+number(15)) * time.Second / clockTicksPerSecond,
		OpenFiles: len(fds),
		Memory:    number(24) * int64(os.Getpagesize()),
	}
}

// ResetPeakMemory resets the value reported by PeakMemory to the node's current memory usage.
func (n *Node) ResetPeakMemory() {
	n.t.Helper()
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", n.lastProcess().cmd.Process.Pid), []byte("5"), 0); err != nil {
		n.t.Fatal(err)
	}
}

// PeakMemory returns the peak resident set size of a running node, in bytes.
func (n *Node) PeakMemory() int64 {
	n.t.Helper()
	return n.memoryStatus("VmHWM")
}

// PrivateMemory returns the resident memory of a running node in bytes, without the pages of its binary and other
// mapped files.
func (n *Node) PrivateMemory() int64 {
	n.t.Helper()
	return n.memoryStatus("RssAnon")
}

// memoryStatus returns a field of the node's status in /proc, in bytes.
func (n *Node) memoryStatus(field string) int64 {
	n.t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.lastProcess().cmd.Process.Pid))
	if err != nil {
		n.t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(status), "\n"+field+":")
	line, _, _ := strings.Cut(rest, " kB\n")
	kib, err := strconv.ParseInt(strings.TrimSpace(line), 10, 64)
	if err != nil {
		n.t.Fatalf("%s: %v", status, err)
	}
	return kib << 10
}

// VoluntaryContextSwitches returns the total number of voluntary context switches of the node's threads.
func (n *Node) VoluntaryContextSwitches() (sum int) {
	n.t.Helper()
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", n.lastProcess().cmd.Process.Pid))
	if err != nil {
		n.t.Fatal(err)
	}
	for _, file := range files {
		status, err := os.ReadFile(file)
		if err != nil {
			continue // the thread has exited
		}
		_, rest, _ := strings.Cut(string(status), "\nvoluntary_ctxt_switches:")
		line, _, _ := strings.Cut(rest, "\n")
		count, err := strconv.Atoi(strings.TrimSpace(line))
		if err != nil {
			n.t.Fatalf("%s: %v", status, err)
		}
		sum += count
	}
	return sum
}

// TimerSlack returns the timer slack of the node's main thread, which is how late the kernel may wake it. It returns
// false if the caller is not permitted to read the value.
func (n *Node) TimerSlack() (time.Duration, bool) {
	n.t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/timerslack_ns", n.lastProcess().cmd.Process.Pid))
	if errors.Is(err, fs.ErrPermission) {
		return 0, false
	}
	slack, parseErr := strconv.Atoi(strings.TrimSpace(string(text)))
	if err := errors.Join(err, parseErr); err != nil {
		n.t.Fatal(err)
	}
	return time.Duration(slack), true
}
