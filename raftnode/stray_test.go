package raftnode

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/raftnode/internal/membership"
	"github.com/sidelock/sidelock/raftnode/internal/splitbrain"
)

// another returns a world without hosts on the same network.
func (w *world) another() *world {
	return &world{t: w.t, net: w.net, root: w.root, timing: w.timing, ledger: newLedger(w.t)}
}

// copyDisk copies the data directory of a host, which may be running, and returns the path of the
// copy.
func (w *world) copyDisk(h *host, name string) string {
	w.t.Helper()
	dir := filepath.Join(w.root, name)
	synctest.Wait()
	if err := copyDir(h.dir, dir); err != nil {
		w.t.Fatal(err)
	}
	os.Remove(filepath.Join(dir, "lock"))
	return dir
}

// copyOf copies the data directory of a running node for a test machine, whose address the group
// knows.
func (w *world) copyOf(h *host) *host {
	w.t.Helper()
	dir := w.copyDisk(h, "copy")
	return &host{w: w.another(), name: "n9", clock: newSkewedClock(1), dir: dir, fatals: make(chan error, 1),
		also: func(c *Config) {
			c.ClusterSize, c.Voters, c.Join = 1, 1, nil
		}}
}

// meetTestMachine restarts all nodes, so that each looks for others at the address of the test
// machine too.
func (w *world) meetTestMachine() {
	for _, h := range w.hosts {
		h.stop()
		also := h.also
		h.also = func(c *Config) {
			if also != nil {
				also(c)
			}
			c.Join = append(c.Join, "n9:5626")
		}
		h.start()
		w.ready()
	}
}

// An operator recovers a member's own directory by mistake, while the others have a leader.
func TestRecover_MemberWhileGroupHasLeader_MemberEnds(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		h := w.follower()
		h.stop()
		if _, err := Recover(h.dir, "test", yes); err != nil {
			t.Fatal(err)
		}
		h.fatals = make(chan error, 1)
		h.start()
		if err := <-h.fatals; !strings.Contains(err.Error(), "has a Raft leader") {
			t.Errorf("it ends with: %v", err)
		}
		h.stop()
		w.sleep(30 * time.Second)
		w.mustHold(w.leader(), lockCommand("a", "first", time.Hour, 1))
	})
}

// usedCopyOf returns a test machine that serves on a recovered copy of a node's directory, cut off
// from the group.
func (w *world) usedCopyOf(h *host) *host {
	w.t.Helper()
	stray := w.copyOf(h)
	if _, err := Recover(stray.dir, "test", yes); err != nil {
		w.t.Fatal(err)
	}
	w.isolate(stray)
	stray.start()
	w.eventually(10*time.Second, "the copy serves", func() bool { return stray.up().replica.Leading() != nil })
	stray.w.mustHold(stray, lockCommand("a", "tester", time.Hour, 1))
	return stray
}

// A copy has served on a test machine. Then the network is opened, while the original restarts. The
// test machine goes on here after its fatal error, as if it could not reach the original.
func TestRecover_UsedCopyMeetsHealthyGroup_CopyEnds(t *testing.T) {
	inFakeTime(t, 4, func(w *world) {
		w.settled(20*time.Second, 3, 0, 1)
		w.meetTestMachine()
		w.settled(20*time.Second, 3, 0, 1)
		agent := w.with(Agent)
		cluster := agent.up().self.Cluster()
		original := w.with(Voter)
		stray := w.usedCopyOf(original)
		defer stray.stop()
		original.stop()
		w.net.HealAll()
		w.sleep(membership.SearchEvery + time.Second)
		original.start()
		select {
		case err := <-stray.fatals:
			if !strings.Contains(err.Error(), "has a Raft leader") ||
				!strings.Contains(err.Error(), "Move the data directory away") {
				t.Errorf("the copy ends with: %v", err)
			}
		case <-time.After(30 * time.Second):
			t.Error("the copy goes on")
		}
		w.sleep(30 * time.Second)   // a member that ended has failed the test
		for _, h := range w.hosts { // the original too: the others know that it was alive
			h.stop()
			w.sleep(30 * time.Second)
			h.start()
			w.ready()
		}
		w.mustHold(w.leader(), lockCommand("b", "second", time.Hour, 1))
		if now := agent.up().self.Cluster(); now != cluster {
			t.Errorf("the agent turned from cluster %s to %s", cluster, now)
		}
	}, crew(0))
}

// The group meets the copy while it elects a leader and a member starts. The copy is of the former
// leader.
func TestRecover_UsedCopyMeetsGroupInElection_GroupGoesOn(t *testing.T) {
	inFakeTime(t, 3, func(w *world) {
		w.meetTestMachine()
		stray := w.usedCopyOf(w.leader())
		defer stray.stop()
		w.sleep(2 * splitbrain.Patience)
		starts := w.follower()
		for _, h := range w.hosts {
			w.isolate(h)
		}
		starts.crash()
		w.eventually(10*time.Second, "nobody knows a Raft leader", func() bool {
			return !slices.ContainsFunc(w.hosts, func(h *host) bool {
				if h == starts {
					return false
				}
				_, leader := h.up().replica.Member().Raft.LeaderWithID()
				return leader != ""
			})
		})
		for _, h := range w.hosts {
			w.net.Heal(h.name, stray.name)
			w.net.Heal(stray.name, h.name)
		}
		w.sleep(2 * time.Second)
		w.net.HealAll()
		starts.start()
		w.sleep(30 * time.Second) // a member that ended has failed the test
		w.mustHold(w.leader(), lockCommand("b", "second", time.Hour, 1))
	})
}
