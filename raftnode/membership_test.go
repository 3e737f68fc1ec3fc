package raftnode

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// withThreeVoters bootstraps the cluster with three voters and asks for the given number of non-voters. The remaining
// hosts join it.
func withThreeVoters(nonVoters int) func(*testCluster) {
	return func(tc *testCluster) {
		tc.configure = func(c *Config) { c.BootstrapExpect, c.MaxVoters, c.NonVoters = 3, 3, nonVoters }
	}
}

// memberNames returns the names of all members except one.
func (tc *testCluster) memberNames(except *testHost) (names []string) {
	roles := tc.roles()
	for _, name := range tc.otherHostNames(except) {
		if roles[name] != Proxy {
			names = append(names, name)
		}
	}
	return names
}

// roles returns the role of each node by name, as the Raft leader sees it.
func (tc *testCluster) roles() map[string]Role {
	l := tc.leader()
	if l == nil {
		return nil
	}
	all := map[string]Role{}
	for _, m := range l.runningNode().Status().Members {
		all[m.Name] = m.Role
	}
	return all
}

// awaitRoles waits until the cluster has the given numbers of healthy voters, non-voters and proxies.
func (tc *testCluster) awaitRoles(limit time.Duration, voters, nonVoters, proxies int) time.Duration {
	tc.t.Helper()
	want := map[Role]int{Voter: voters, NonVoter: nonVoters, Proxy: proxies}
	took := tc.eventually(limit, fmt.Sprintf("%d voters, %d non-voters, %d proxies", voters, nonVoters, proxies), func() bool {
		l := tc.leader()
		if l == nil {
			return false
		}
		count := map[Role]int{}
		for _, m := range l.runningNode().Status().Members {
			if m.Healthy {
				count[m.Role]++
			}
		}
		for _, r := range []Role{Voter, NonVoter, Proxy} {
			if count[r] != want[r] {
				return false
			}
		}
		return true
	})
	return took
}

// hostWithRole returns a running host that has the given role and is not the Raft leader.
func (tc *testCluster) hostWithRole(r Role) *testHost {
	tc.t.Helper()
	roles := tc.roles()
	for _, name := range slices.Sorted(maps.Keys(roles)) {
		for _, h := range tc.hosts {
			if h.name == name && roles[name] == r && h != tc.leader() && h.runningNode() != nil {
				return h
			}
		}
	}
	tc.t.Fatalf("no node has role %s: %v", r, roles)
	return nil
}

func TestRoles_EveryRole_ServesLocks(t *testing.T) {
	runCluster(t, 6, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 1, 2)
		proxy, nonVoter := tc.hostWithRole(Proxy), tc.hostWithRole(NonVoter)
		if proxy.runningNode().replica.Instance() != nil || proxy.runningNode().dataDir.Membership().LogInitialized {
			t.Error("a proxy takes part in Raft")
		}
		out, err := proxy.runningNode().Do(timeoutCtx(time.Minute), lockCommand("a", "proxy", time.Minute, 1))
		if err != nil || out.State != lease.ClaimHolding {
			t.Fatalf("%+v, %v", out, err)
		}
		got := make(chan locks.TimedResult, 1)
		go func() {
			out, err := nonVoter.runningNode().Acquire(timeoutCtx(time.Minute), lockCommand("a", "non-voter", 10*time.Second, 1), 30*time.Second)
			if err != nil {
				t.Error(err)
			}
			got <- out
		}()
		tc.sleep(time.Second)
		if out, err := proxy.runningNode().Do(timeoutCtx(time.Minute), lease.Command{Op: lease.OpRelease, Kind: lease.KindLock, Name: "a",
			Lease: leaseIDFor("proxy")}); err != nil || out.Code != lease.OK {
			t.Fatalf("%+v, %v", out, err)
		}
		if second := <-got; second.Token <= out.Token || second.State != lease.ClaimHolding {
			t.Errorf("%+v after %d", second, out.Token)
		}
		if _, _, err := proxy.runningNode().Query(timeoutCtx(time.Second), lease.Query{Type: lease.QueryBarrier}, locks.Local); err == nil ||
			!strings.Contains(err.Error(), "proxy") {
			t.Errorf("a local read of a proxy: %v", err)
		}
	}, withThreeVoters(1))
}

// If a non-voter has caught up, a dead voter is replaced in under 10s, and clients lose nothing that they hold. This
// is a product requirement.
func TestMembership_DeadVoter_PromotesNonVoterAndProxy(t *testing.T) {
	for _, leader := range []bool{false, true} {
		t.Run(fmt.Sprint("leader ", leader), func(t *testing.T) {
			runCluster(t, 5, func(tc *testCluster) {
				tc.awaitRoles(20*time.Second, 3, 1, 1)
				h := tc.hostWithRole(Voter)
				if leader {
					h = tc.leader()
				}
				holder := tc.hostWithRole(Proxy)
				hold, out, err := holder.runningNode().Hold(timeoutCtx(time.Minute), lockCommand("a", "held", 5*time.Second, 1), 0)
				if err != nil || hold == nil {
					t.Fatalf("%+v, %v", out, err)
				}
				defer hold.Close(locks.CloseOptions{Release: true})
				h.crash()
				if took := tc.awaitRoles(20*time.Second, 3, 1, 0); took > 10*time.Second {
					t.Errorf("replaced after %v", took)
				}
				h.start()
				tc.awaitRoles(20*time.Second, 3, 1, 1)
				if s := hold.State(); s.ClaimState != lease.ClaimHolding || s.Token != out.Token {
					t.Errorf("the hold did not survive the membership changes: %+v", s)
				}
			}, withThreeVoters(1))
		})
	}
}

// A wiped node must not vote under its old ID, so it rejoins as a new member. Its old identity is removed, and the
// new one does not vote until it has caught up.
func TestMembership_WipedNode_RejoinsAsNewMember(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.hostWithRole(Voter)
		old := h.runningNode().raftID()
		h.crash()
		if err := os.RemoveAll(h.dir); err != nil {
			t.Fatal(err)
		}
		n := h.start()
		if n.raftID() == old {
			t.Fatal("it has its old identity")
		}
		tc.awaitRoles(10*time.Second, 3, 0, 0)
		tc.eventually(10*time.Second, "the old identity is gone", func() bool {
			c, _ := tc.leader().runningNode().replica.Instance().Configuration()
			return !replica.ContainsServer(c, old) && replica.ContainsServer(c, n.raftID())
		})
		if last := tc.leader().lastIndex(); last > 50 {
			t.Errorf("the log has %d entries: the new member was added and removed again and again", last)
		}
	}, withThreeVoters(0))
}

func TestJoin_DuplicateName_WaitsUntilNameIsFree(t *testing.T) {
	runCluster(t, 4, func(tc *testCluster) {
		tc.awaitRoles(20*time.Second, 3, 0, 1)
		duplicate := &testHost{cluster: tc, name: "n5", clock: newSkewedClock(1), dir: filepath.Join(tc.root, "n5"), configure: func(c *Config) {
			tc.configure(c)
			c.Name = "n1"
		}}
		tc.hosts = append(tc.hosts, duplicate)
		n := duplicate.start()
		tc.eventually(10*time.Second, "the node reports why it is waiting",
			func() bool { return strings.Contains(n.Status().NotReadyReason, "in use") })
		if left := n.AwaitIdle(timeoutCtx(30 * time.Second)); left != 0 {
			t.Errorf("a node that never joined waits for %d claims, want 0", left)
		}
		tc.hosts[0].stop()
		tc.eventually(20*time.Second, "it is taken in when the other has gone", func() bool { return n.Status().Ready })
	}, withThreeVoters(0))
}

// A node that runs on an old backup of its data directory could vote twice, so it must be rejected.
func TestDiskRollback_RestoredBackup_IsRejected(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		h := tc.hostWithRole(Voter)
		h.stop()
		dir := tc.copyDisk(h, "backup")
		h.start()
		tc.awaitReady()
		for i := range 5 {
			if _, err := h.runningNode().Do(timeoutCtx(5*time.Second), lockCommand("a", fmt.Sprint("first", i), time.Minute, 1)); err != nil {
				t.Fatal(err)
			}
		}
		tc.sleep(time.Second)
		h.stop()
		h.dir, h.fatalErrs = dir, make(chan error, 2)
		n := h.start()
		select {
		case err := <-h.fatalErrs:
			if !strings.Contains(err.Error(), "rolled back") || !strings.Contains(err.Error(), "move") {
				t.Errorf("it does not say what to do: %v", err)
			}
		case <-time.After(20 * time.Second):
			t.Errorf("the node is still running: %+v", n.Status())
		}
		tc.sleep(time.Second)
		if len(h.fatalErrs) > 0 {
			t.Errorf("got a second fatal error: %v", <-h.fatalErrs)
		}
	}, withThreeVoters(0))
}

func TestLeave_OnlyVoter_StaysInConfiguration(t *testing.T) {
	runCluster(t, 1, func(tc *testCluster) {
		if err := tc.hosts[0].runningNode().Leave(timeoutCtx(5 * time.Second)); err != nil {
			t.Error(err)
		}
		if c, _ := tc.hosts[0].runningNode().replica.Instance().Configuration(); replica.CountVoters(c) != 1 {
			t.Errorf("%+v", c)
		}
	})
}

func TestMembership_SingleNode_GrowsToThree(t *testing.T) {
	runCluster(t, 1, func(tc *testCluster) {
		first := tc.hosts[0].runningNode()
		if out, err := first.Do(timeoutCtx(5*time.Second), lockCommand("a", "first", time.Minute, 1)); err != nil ||
			out.Code != lease.OK {
			t.Fatalf("%+v, %v", out, err)
		}
		for i := 2; i <= 3; i++ {
			h := &testHost{cluster: tc, name: fmt.Sprint("n", i), clock: newSkewedClock(1), dir: filepath.Join(tc.root, fmt.Sprint("n", i)),
				configure: func(c *Config) {
					c.BootstrapExpect, c.MaxVoters, c.JoinOnly = 3, 3, true
				}}
			tc.hosts = append(tc.hosts, h)
			h.start()
		}
		tc.awaitRoles(20*time.Second, 3, 0, 0)
		tc.hosts[0].crash()
		tc.awaitNewLeader(nil)
		tc.eventually(5*time.Second, "the lock is known", func() bool {
			a, _, err := tc.hosts[1].runningNode().Query(timeoutCtx(time.Second), lease.Query{Type: lease.QueryResource, Kind: lease.KindLock,
				Name: "a"}, locks.Linearizable)
			return err == nil && a.Resource != nil && len(a.Resource.Holders) == 1
		})
		h := tc.hosts[0]
		h.configure = func(c *Config) { c.BootstrapExpect, c.MaxVoters = 3, 3 } // the cluster has grown, so this size is now valid
		h.start()
		tc.awaitRoles(20*time.Second, 3, 0, 0)
	}, func(tc *testCluster) { tc.configure = func(c *Config) { c.MaxVoters = 3 } })
}
