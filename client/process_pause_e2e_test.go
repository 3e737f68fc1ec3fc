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
	helperPrograms[manyLocksRole] = manyLocksMain
}

// pausedRole is the environment variable that selects [pausedMain]. Its value is the sidecar's address.
const pausedRole = "SIDELOCK_TEST_PAUSED"

// pausedMain acquires a lock, prints "held", and then prints when and why the lock was lost.
func pausedMain() {
	c, err := New(os.Getenv(pausedRole))
	if err != nil {
		fmt.Println(err)
		return
	}
	// The grace period allows for a busy machine.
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

// manyLocksRole is the environment variable that selects [manyLocksMain]. Its value is the sidecar's address.
const manyLocksRole = "SIDELOCK_TEST_PAUSED_WITH_MANY"

// manyLocks is the number of locks that [manyLocksMain] holds.
const manyLocks = 1_000

// manyLocksMain acquires its locks and then periodically prints how many it has lost.
func manyLocksMain() {
	c, err := New(os.Getenv(manyLocksRole))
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

// The sidecar keeps renewing the locks while the process is paused.
func TestLock_ProcessPausedWithManyLocks_AllStayHeld(t *testing.T) {
	t.Parallel()
	n := chaos.Start(t, 1).Nodes[0]
	holder, lines := startRole(t, manyLocksRole, "http://"+n.API)
	if !lines.Scan() || lines.Text() != "0" {
		t.Fatalf("holder printed %q, want 0", lines.Text())
	}
	pauseBeyondTTL(t, holder)
	for range 8 { // two seconds, enough for the client to give up
		lines.Scan()
	}
	if lines.Text() != "0" {
		t.Errorf("%s of %d locks are lost", lines.Text(), manyLocks)
	}
}

// startPausedHolder starts [pausedMain] in a subprocess and returns the process and its output.
func startPausedHolder(t *testing.T, url string) (*os.Process, *bufio.Scanner) {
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

// awaitStopped waits until the process is stopped. It returns immediately if /proc is unavailable.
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
