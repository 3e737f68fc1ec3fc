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

	"github.com/sidelock/sidelock/test/chaos"
)

func init() { helperPrograms[busyRole] = busyMain }

// busyRole is set in the process that is busy, to the sidecar's address.
const busyRole = "SIDELOCK_TEST_BUSY"

var spin atomic.Uint64

// busyMain works under a hold in many goroutines that never wait. It prints when the last item of
// work was begun.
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
	const workers = 40 // with one processor and 10 ms for each, a goroutine that wakes up waits for 0.4 s
	ended := make(chan time.Time)
	for range workers {
		go func() {
			var last time.Time
			for ctx := h.Context(); ; {
				now := time.Now() // before Err, after which this goroutine may wait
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

const busyTTL = 4 * time.Second // ten such rounds: a busy machine may double their length

// TestLock_BusyProgram_StopsBeforeNextGrant keeps a busy program at work for longer than its TTL,
// and then kills its sidecar.
func TestLock_BusyProgram_StopsBeforeNextGrant(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 3)
	n := g.Others(g.Leader())[0]
	_, lines := startRole(t, busyRole, "http://"+n.API)
	if !lines.Scan() || lines.Text() != "held" {
		t.Fatalf("the busy program says %q", lines.Text())
	}
	next := make(chan time.Time, 1)
	go func() {
		h, err := of(t, g.Leader()).Lock(t.Context(), "busy", LockOptions{})
		at := time.Now()
		if err != nil {
			t.Error(err)
		} else {
			_ = h.Release(context.Background())
		}
		next <- at
	}()
	select {
	case at := <-next:
		t.Fatalf("with a healthy sidecar the lock was granted to another at %s", at)
	case <-time.After(busyTTL * 3 / 2):
	}
	n.Kill()
	killed := time.Now()
	granted := <-next
	if !lines.Scan() {
		t.Fatal("the busy program says nothing")
	}
	at, err := strconv.ParseInt(lines.Text(), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	last := time.UnixMilli(at)
	lines.Scan()
	t.Logf("after the kill: work begun until %s, next grant %s: %s", last.Sub(killed), granted.Sub(killed), lines.Text())
	if !last.Before(granted) {
		t.Errorf("work was begun %s after the lock had been granted to another", last.Sub(granted))
	}
	if last.Before(killed) {
		t.Errorf("the work stopped %s before the sidecar was killed: %s", killed.Sub(last), lines.Text())
	}
}
