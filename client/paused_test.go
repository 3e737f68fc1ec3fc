//go:build e2e

package client

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

func init() {
	helperPrograms[pausedRole] = pausedMain
	helperPrograms[manyRole] = manyMain
}

// pausedRole is set in the process that is paused, to the sidecar's address.
const pausedRole = "SIDELOCK_TEST_PAUSED"

// pausedMain holds a lock, says so, and says when and why it was lost.
func pausedMain() {
	c, err := New(os.Getenv(pausedRole))
	if err != nil {
		fmt.Println(err)
		return
	}
	// a grace that leaves room for a busy machine
	h, err := c.Lock(context.Background(), "nightly", LockOptions{TTL: 4 * time.Second, Grace: time.Second})
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("held")
	<-h.Context().Done()
	fmt.Println(time.Now().UnixMilli())
	fmt.Println(context.Cause(h.Context()))
}

// manyRole is set in the process that is paused with thousands of locks, to the sidecar's address.
const manyRole = "SIDELOCK_TEST_PAUSED_WITH_MANY"

// manyLocks is how many locks that process has.
const manyLocks = 1_000

// manyMain holds its locks, and says again and again how many of them it has lost.
func manyMain() {
	c, err := New(os.Getenv(manyRole))
	if err != nil {
		fmt.Println(err)
		return
	}
	var held []*Lock
	for i := range manyLocks {
		l, err := c.Lock(context.Background(), fmt.Sprint("order-", i), LockOptions{TTL: 4 * time.Second})
		if err != nil {
			fmt.Println(err)
			return
		}
		held = append(held, l)
	}
	for range time.Tick(250 * time.Millisecond) {
		lost := 0
		for _, l := range held {
			select {
			case <-l.Context().Done():
				lost++
			default:
			}
		}
		fmt.Println(lost)
	}
}

// TestLock_ProgramStoppedWithManyLocks_AllStayHeld: the sidecar renews them meanwhile.
func TestLock_ProgramStoppedWithManyLocks_AllStayHeld(t *testing.T) {
	t.Parallel()
	n := chaos.Start(t, 1).Nodes[0]
	holder, lines := startRole(t, manyRole, "http://"+n.API)
	if !lines.Scan() || lines.Text() != "0" {
		t.Fatalf("the holder says %q", lines.Text())
	}
	pauseBeyondTTL(t, holder)
	for range 8 { // two seconds, in which it would give up
		lines.Scan()
	}
	if lines.Text() != "0" {
		t.Errorf("%s of %d locks are lost", lines.Text(), manyLocks)
	}
}

// startStopped starts [pausedMain] as a process, and returns what it prints.
func startStopped(t *testing.T, url string) (*os.Process, *bufio.Scanner) {
	return startRole(t, pausedRole, url)
}

func startRole(t *testing.T, role, url string) (*os.Process, *bufio.Scanner) {
	holder := exec.Command(os.Args[0])
	holder.Env = append(os.Environ(), role+"="+url, "GOMAXPROCS=1") // as on a busy machine
	out, err := holder.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = holder.Process.Kill(); _ = holder.Wait() })
	return holder.Process, bufio.NewScanner(out)
}

// pauseBeyondTTL stops a process for longer than the TTL of its locks, which is 4 s.
func pauseBeyondTTL(t *testing.T, p *os.Process) {
	t.Helper()
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	awaitStopped(t, p.Pid)
	<-time.After(6 * time.Second)
	if err := p.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
}

// awaitStopped returns when a process is stopped, where that can be seen.
func awaitStopped(t *testing.T, pid int) {
	t.Helper()
	ticker := time.NewTicker(time.Millisecond)
	defer ticker.Stop()
	for range 5000 {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if errors.Is(err, os.ErrNotExist) {
			return
		}
		if _, rest, ok := strings.Cut(string(stat), ") "); ok && strings.HasPrefix(rest, "T") {
			return
		}
		<-ticker.C
	}
	t.Fatal("the process does not stop")
}
