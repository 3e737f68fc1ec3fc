//go:build e2e

package e2e_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// keepWriting generates log writes by acquiring and releasing locks through n until stop is called.
func keepWriting(n *testcluster.Node) (stop func()) {
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; ; i++ {
			select {
			case <-quit:
				return
			default:
			}
			a := n.Post(fmt.Sprintf("/v1/locks/busy-%d", i%7), "ttl", "1h", "owner", "busy", "metadata.x",
				strings.Repeat("x", 3000))
			if a.Status == 201 {
				n.Delete(fmt.Sprintf("/v1/locks/busy-%d", i%7), "lease", a.Body.Lease)
			}
		}
	}()
	return func() { close(quit); <-done }
}

// wantFailStop checks that the node exits with code 1, without a panic, and that its log contains the given words.
func wantFailStop(t *testing.T, n *testcluster.Node, words ...string) {
	t.Helper()
	if code := n.Wait(); code != 1 {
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
	t.Parallel()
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
			parallel(t)
			var flags []string
			if !f.leader { // the victim has to remain a follower
				flags = append(flags, testcluster.StableLeaderFlag)
			}
			g := testcluster.Start(t, 3, flags...)
			leader := g.Leader()
			victim := leader
			if !f.leader {
				victim = g.NodesExcept(leader)[0]
			}
			held := leader.Post("/v1/locks/kept", "ttl", "10m", "owner", "holder").Want(t, 201).Body
			victim.InjectSyscallFaults(f.rule)
			stop := keepWriting(g.NodesExcept(victim)[0])
			words := []string{"could not be written", f.words}
			if !f.leader { // without a stable leader, an election can make a term or a vote the first write to fail
				words = append(words, "/log")
			}
			wantFailStop(t, victim, words...)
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
	parallel(t)
	g := testcluster.Start(t, 1)
	n := g.Nodes[0]
	held := n.Post("/v1/locks/kept", "ttl", "10m", "owner", "holder").Want(t, 201).Body
	n.LimitFileSize(256 << 10)
	stop := keepWriting(n)
	wantFailStop(t, n, "file too large", "raise the file size limit")
	stop()
	n.Start()
	n.AwaitReady()
	wantHolder(t, n, "kept", "holder", held.Token)
}

// TestDisk_SyncHangs_NodeExits tests the workaround for a leader with a hung disk, which never returns an error
// (P17). The other nodes must elect a new leader without waiting for it to exit, and it must log why it exits.
func TestDisk_SyncHangs_NodeExits(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 3)
	leader := g.Leader()
	held := leader.Post("/v1/locks/kept", "ttl", "10m", "owner", "holder").Want(t, 201).Body
	stopInjection := leader.InjectSyscallFaults("inject=fdatasync:delay_enter=300000000")
	began := time.Now()
	others := g.NodesExcept(leader)
	others[0].Post("/v1/locks/next", "ttl", "10m", "owner", "next", "wait", "20s").Want(t, 201)
	testenv.CheckDuration(t, "the failover", time.Since(began), 15*time.Second)
	const stalled = "has not completed after 30s"
	if strings.Contains(leader.Log(), stalled) {
		t.Error("no lock was granted until the node with the hung disk gave up")
	}
	wantHolder(t, others[1], "kept", "holder", held.Token)
	testcluster.EventuallyWithSlowPoll(t, testenv.Timeout, "the node whose disk hangs to end by itself", func() error {
		if !leader.ExitedExceptDiskSync() {
			return fmt.Errorf("it runs")
		}
		return nil
	})
	stopInjection()
	wantFailStop(t, leader, stalled, "the disk is stalled")
}
