//go:build e2e

package client

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

func init() { helperPrograms[busyRole] = busyMain }

// busyRole is the environment variable that selects [busyMain]. Its value is the sidecar's address.
const busyRole = "SIDELOCK_TEST_BUSY"

var spin atomic.Uint64

// busyMain runs many CPU-bound goroutines under a lock, and prints when the last work item started.
func busyMain() {
	c, err := New(os.Getenv(busyRole))
	if err != nil {
		fmt.Println(err)
		return
	}
	h, err := c.Lock(context.Background(), "busy", LockOptions{TTL: busyTTL})
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("held")
	const workers = 40 // at 10 ms each on one CPU, a woken goroutine waits 0.4 s
	ended := make(chan time.Time)
	for range workers {
		go func() {
			var last time.Time
			for ctx := h.Context(); ; {
				now := time.Now() // read before Err, since this goroutine may be preempted afterward
				if ctx.Err() != nil {
					ended <- last
					return
				}
				last = now
				for x := range 100_000 { // an item of work
					spin.Add(uint64(x))
				}
			}
		}()
	}
	var last time.Time
	for range workers {
		if at := <-ended; at.After(last) {
			last = at
		}
	}
	fmt.Println(last.UnixMilli())
	fmt.Println(context.Cause(h.Context()))
}

const busyTTL = 4 * time.Second // ten scheduler rounds; a busy machine may double their length

// A CPU-bound program runs for longer than its TTL, and then its sidecar is killed.
func TestLock_BusyProgram_StopsBeforeNextGrant(t *testing.T) {
	t.Parallel()
	retryOnSlowMachine(t, func() error { return killSidecarOfBusyProgram(t) })
}

// killSidecarOfBusyProgram fails the test if the program works under a lock that was granted to another client. It
// returns an error if the program loses its lock while its sidecar is still running.
func killSidecarOfBusyProgram(t *testing.T) error {
	g := testcluster.Start(t, 3)
	n := g.NodesExcept(g.Leader())[0]
	busy, lines := startRole(t, busyRole, "http://"+n.API)
	defer func() { _ = busy.Kill() }()
	if !lines.Scan() || lines.Text() != "held" {
		t.Fatalf("busy process printed %q, want held", lines.Text())
	}
	other := newNodeClient(t, g.Leader())
	next := make(chan time.Time, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		defer cancel()
		h, err := other.Lock(ctx, "busy", LockOptions{})
		at := time.Now()
		if err != nil {
			t.Error(err)
		} else {
			_ = h.Release(context.Background())
		}
		next <- at
	}()
	<-time.After(busyTTL * 3 / 2)
	killed := time.Now()
	n.Kill()
	granted := <-next
	if !lines.Scan() {
		t.Fatal("busy process printed nothing")
	}
	at, err := strconv.ParseInt(lines.Text(), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	last := time.UnixMilli(at)
	lines.Scan()
	t.Logf("after the kill: last work started at %s, next grant %s: %s", last.Sub(killed), granted.Sub(killed), lines.Text())
	if !last.Before(granted) {
		t.Errorf("work started %s after the lock was granted to another client", last.Sub(granted))
	}
	if last.Before(killed) {
		return fmt.Errorf("the work stopped %s before the sidecar was killed: %s", killed.Sub(last), lines.Text())
	}
	return nil
}
