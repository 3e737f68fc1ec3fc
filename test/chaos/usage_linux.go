package chaos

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
	CPU    time.Duration // since its start
	Files  int           // open file descriptors
	Memory int64         // bytes resident
}

// clockTicks is USER_HZ, the unit of times in /proc: 100 a second on every architecture of Linux.
const clockTicks = 100

// Usage returns the resource usage of a running node.
func (n *Node) Usage() (u Usage) {
	n.t.Helper()
	dir := fmt.Sprintf("/proc/%d/", n.current().cmd.Process.Pid)
	fds, err := os.ReadDir(dir + "fd")
	if err != nil {
		n.t.Fatal(err)
	}
	stat, err := os.ReadFile(dir + "stat")
	if err != nil {
		n.t.Fatal(err)
	}
	// The second field is the program's name in parentheses, which may hold anything.
	_, rest, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(rest)
	number := func(field int) int64 { // as proc(5) counts them
		v, err := strconv.ParseInt(fields[field-3], 10, 64)
		if err != nil {
			n.t.Fatalf("%s: %v", stat, err)
		}
		return v
	}
	return Usage{CPU: time.Duration(number(14)+number(15)) * time.Second / clockTicks, Files: len(fds),
		Memory: number(24) * int64(os.Getpagesize())}
}

// ResetPeak makes Peak start again at the memory that the node takes now.
func (n *Node) ResetPeak() {
	n.t.Helper()
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", n.current().cmd.Process.Pid), []byte("5"), 0); err != nil {
		n.t.Fatal(err)
	}
}

// Peak returns the most memory that a running node has taken, in bytes.
func (n *Node) Peak() int64 {
	n.t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.current().cmd.Process.Pid))
	if err != nil {
		n.t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(status), "\nVmHWM:")
	line, _, _ := strings.Cut(rest, " kB\n")
	kib, err := strconv.ParseInt(strings.TrimSpace(line), 10, 64)
	if err != nil {
		n.t.Fatalf("%s: %v", status, err)
	}
	return kib << 10
}

// WakeUps returns how often the node's threads have slept and woken up since they started.
func (n *Node) WakeUps() (sum int) {
	n.t.Helper()
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", n.current().cmd.Process.Pid))
	if err != nil {
		n.t.Fatal(err)
	}
	for _, file := range files {
		status, err := os.ReadFile(file)
		if err != nil {
			continue // the thread has ended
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

// TimerSlack returns how late the kernel may wake the node's first thread. It returns false if only
// root may know that.
func (n *Node) TimerSlack() (time.Duration, bool) {
	n.t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/timerslack_ns", n.current().cmd.Process.Pid))
	if errors.Is(err, fs.ErrPermission) {
		return 0, false
	}
	slack, parseErr := strconv.Atoi(strings.TrimSpace(string(text)))
	if err := errors.Join(err, parseErr); err != nil {
		n.t.Fatal(err)
	}
	return time.Duration(slack), true
}
