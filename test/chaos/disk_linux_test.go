//go:build e2e

package chaos_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

// keepWriting generates log writes by acquiring and releasing locks through n until stop is called.
func keepWriting(n *chaos.Node) (stop func()) {
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; ; i++ {
			select {
			case <-quit:
				return
			default:
			}
			a := n.Post(fmt.Sprintf("/v1/locks/busy-%d", i%7), "ttl", "1m", "owner", "busy", "metadata.x",
				strings.Repeat("x", 3000))
			if a.Status == 201 {
				n.Delete(fmt.Sprintf("/v1/locks/busy-%d", i%7), "lease", a.Body.Lease)
			}
		}
	}()
	return func() { close(quit); <-done }
}

// wantFailStop checks that the node exits with code 1, without a panic, and that its log contains the given words.
func wantFailStop(t *testing.T, n *chaos.Node, within time.Duration, words ...string) {
	t.Helper()
	if code := n.WaitWithTimeout(within); code != 1 {
		t.Errorf("%s exited with code %d, want 1", n.Name, code)
	}
	log := n.Log()
	for _, w := range append(words, "shutting down after fatal error", n.Dir) {
		if !strings.Contains(log, w) {
			t.Errorf("%s does not say %q", n.Name, w)
		}
	}
	for _, w := range []string{"panic", "goroutine "} {
		if strings.Contains(log, w) {
			t.Errorf("%s exited with a %s", n.Name, w)
		}
	}
}

// TestDisk_WriteFails_NodeExitsAndClusterContinues injects several disk errors into leaders and followers (P19).
// Acknowledged writes must survive, and the node must rejoin once its disk works again.
func TestDisk_WriteFails_NodeExitsAndClusterContinues(t *testing.T) {
	faults := map[string]struct {
		rule   string
		leader bool
		words  string
	}{
		"the leader's sync fails":       {"inject=fdatasync:error=EIO", true, "input/output error"},
		"a follower's sync fails":       {"inject=fdatasync:error=EIO", false, "input/output error"},
		"the leader's disk is full":     {"inject=pwrite64:error=ENOSPC", true, "free up disk space"},
		"a follower's quota is used up": {"inject=pwrite64:error=EDQUOT", false, "free up disk space"},
	}
	for what, f := range faults {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			g := chaos.Start(t, 3)
			leader := g.Leader()
			victim := leader
			if !f.leader {
				victim = g.NodesExcept(leader)[0]
			}
			held := leader.Post("/v1/locks/kept", "ttl", "10m", "owner", "holder").Want(t, 201).Body
			victim.InjectSyscallFaults(f.rule)
			stop := keepWriting(g.NodesExcept(victim)[0])
			wantFailStop(t, victim, 30*time.Second, "/log", "could not be written", f.words)
			other := g.NodesExcept(victim)[1]
			g.Leader()
			if !f.leader { // a failed Raft leader may not know which node to notify
				wantStatus(t, other, 3, victim.Name+" stopped with a fatal error: ", f.words)
			}
			other.Put("/v1/locks/kept", "lease", held.Lease).Want(t, 200)
			stop()
			victim.Start()
			g.AwaitReady()
			wantHolder(t, victim, "kept", "holder", held.Token)
		})
	}
}

// TestDisk_FileSizeLimit_NodeExits uses a limit enforced by the kernel instead of an injected error (P19). No
// acknowledged write may be lost.
func TestDisk_FileSizeLimit_NodeExits(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 1)
	n := g.Nodes[0]
	held := n.Post("/v1/locks/kept", "ttl", "10m", "owner", "holder").Want(t, 201).Body
	n.LimitFileSize(256 << 10)
	stop := keepWriting(n)
	wantFailStop(t, n, 60*time.Second, "file too large", "raise the file size limit")
	stop()
	n.Start()
	n.AwaitReady()
	wantHolder(t, n, "kept", "holder", held.Token)
}

// TestDisk_SyncHangs_NodeExits tests the workaround for a leader with a hung disk, which never returns an error
// (P17). The other nodes must elect a new leader promptly, and the node must log why it exits.
func TestDisk_SyncHangs_NodeExits(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 3)
	leader := g.Leader()
	held := leader.Post("/v1/locks/kept", "ttl", "10m", "owner", "holder").Want(t, 201).Body
	stopInjection := leader.InjectSyscallFaults("inject=fdatasync:delay_enter=300000000")
	began := time.Now()
	others := g.NodesExcept(leader)
	next := others[0].Post("/v1/locks/next", "ttl", "10m", "owner", "next", "lease", testLeaseID(1), "wait", "20s")
	for next.Status != 201 && next.Status != 200 && time.Since(began) < 30*time.Second {
		next = others[0].Post("/v1/locks/next", "ttl", "10m", "owner", "next", "lease", testLeaseID(1), "wait", "20s")
	}
	if took := time.Since(began); took > 15*time.Second {
		t.Errorf("served again after %v: %s", took, next)
	}
	wantHolder(t, others[1], "kept", "holder", held.Token)
	chaos.EventuallyWithSlowPoll(t, 60*time.Second, "the node whose disk hangs to end by itself", func() error {
		if !leader.ExitedExceptDiskSync() {
			return fmt.Errorf("it runs")
		}
		return nil
	})
	stopInjection()
	wantFailStop(t, leader, 10*time.Second, "has not completed after 30s", "the disk is stalled")
}
