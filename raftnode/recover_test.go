package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/recovery"
	"github.com/sidelock/sidelock/raftnode/locks"
)

var errDeclined = errors.New("the operator declined")

func confirmRecovery(RecoverySourceDir) error { return nil }

// loseQuorum isolates one follower, grants locks that it never sees, and then crashes all hosts. It returns that
// follower as the survivor, and the highest token granted.
func (tc *testCluster) loseQuorum() (*testHost, lease.Token) {
	tc.t.Helper()
	survivor := tc.follower()
	tc.mustAcquire(tc.leader(), lockCommand("kept", "keeper", time.Minute, 1))
	tc.checkReplicasConverge()
	tc.isolate(survivor)
	var greatest lease.Token
	for i := range 40 {
		greatest = max(greatest, tc.mustAcquire(tc.leader(), lockCommand(fmt.Sprintf("lost%d", i), fmt.Sprintf("loser%d", i),
			time.Minute, 1)).Token)
	}
	for _, h := range tc.hosts {
		h.crash()
	}
	tc.net.HealAll()
	return survivor, greatest
}

// mustRecover recovers the host's data directory, as an operator would.
func (h *testHost) mustRecover() (s RecoverySourceDir, done RecoveryResult) {
	h.cluster.t.Helper()
	done, err := Recover(h.dir, "test", func(found RecoverySourceDir) error { s = found; return nil })
	if err != nil {
		h.cluster.t.Fatalf("recover %s: %v", h.name, err)
	}
	h.cluster.appliedLog = newAppliedLog(h.cluster.t) // a new log starts here
	return s, done
}

// offlineState returns the state that results from replaying a stopped host's data directory.
func (h *testHost) offlineState() *lease.State {
	h.cluster.t.Helper()
	d, err := store.OpenOffline(h.dir, store.Options{Fatal: func(err error) { h.cluster.t.Error(err) }})
	if err != nil {
		h.cluster.t.Fatal(err)
	}
	defer d.Close()
	log, err := recovery.ReplayLog(d)
	if err != nil {
		h.cluster.t.Fatal(err)
	}
	return log.State
}

// After a recovery, tokens are higher than those granted by the lost quorum, which the survivor never saw (P2). The
// leases that the survivor knew about remain valid.
func TestRecover_KeepsLeasesAndRaisesTokens(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		survivor, greatest := tc.loseQuorum()
		before := survivor.offlineState()
		s, done := survivor.mustRecover()
		if len(s.Members) != 3 || s.LastTerm == 0 || s.LastIndex < before.Index() || s.StateCounts.LocksHeld != 1 || s.LastToken >= greatest ||
			time.Since(s.LastEntryTime) < 0 || time.Since(s.LastEntryTime) > time.Minute || s.RecoveryInterrupted {
			t.Errorf("the operator was shown %+v", s)
		}
		if done.OldClusterID != s.ClusterID || done.ClusterID == s.ClusterID || done.TokenFloor <= greatest {
			t.Errorf("recovered as %+v; the greatest token was %d", done, greatest)
		}
		after := survivor.offlineState()
		if after.Now() != before.Now() || after.LastToken() != done.TokenFloor || after.Counts() != before.Counts() {
			t.Errorf("the state was at %v with %+v, and is at %v with %+v", before.Now(), before.Counts(), after.Now(),
				after.Counts())
		}
		tc.sleep(time.Hour)
		survivor.start() // still configured for a cluster of three
		begin := time.Now()
		tc.eventually(5*time.Second, "a Raft leader of one", func() bool { return tc.leader() == survivor })
		if n := survivor.runningNode(); n.self.ClusterID() != done.ClusterID || n.Status().ClusterID != done.ClusterID {
			t.Errorf("the survivor has cluster ID %s, want that of the recovered cluster", n.self.ClusterID())
		}
		if out := tc.mustAcquire(survivor, lockCommand("new", "newcomer", time.Minute, 1)); out.Token <= greatest ||
			out.Token <= done.TokenFloor {
			t.Errorf("token %d was granted after %d", out.Token, greatest)
		}
		for i := range 40 {
			// These locks are granted again, and only fencing tokens protect them.
			tc.mustAcquire(survivor, lockCommand(fmt.Sprintf("lost%d", i), fmt.Sprintf("another%d", i), time.Minute, 1))
		}
		if out, err := survivor.runningNode().Acquire(timeoutCtx(50*time.Second), lockCommand("kept", "heir", time.Minute, 1),
			49*time.Second); err == nil && out.State == lease.ClaimHolding {
			t.Errorf("a lease of a minute was over %v after the recovery", time.Since(begin))
		}
		if out, err := survivor.runningNode().Acquire(timeoutCtx(30*time.Second), lockCommand("kept", "heir", time.Minute, 2),
			20*time.Second); err != nil || out.State != lease.ClaimHolding {
			t.Errorf("a lease of a minute is not over %v after the recovery: %+v %v", time.Since(begin), out, err)
		}
		survivor.stop()
		// The replay also checks the digests that the node recorded as it ran.
		if stateDigest(survivor.offlineState()) != stateDigest(tc.appliedLog.replay(nil).state) {
			t.Error("what the directory holds is not what the node applied")
		}
	})
}

func TestRecover_CompactedLog_UsesSnapshot(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for i := range 90 {
			name := fmt.Sprintf("l%d", i)
			tc.mustAcquire(tc.leader(), lockCommand(name, name, time.Hour, 1))
		}
		tc.sleep(3 * time.Second) // snapshots are taken
		survivor, greatest := tc.loseQuorum()
		before := survivor.offlineState()
		s, done := survivor.mustRecover()
		if s.StateCounts.LocksHeld != 91 || len(s.Members) != 3 || done.TokenFloor <= greatest {
			t.Errorf("shown %+v, recovered as %+v", s, done)
		}
		if after := survivor.offlineState(); after.Counts() != before.Counts() || after.Now() != before.Now() ||
			after.LastToken() != done.TokenFloor {
			t.Errorf("the state was %+v and is %+v", before.Counts(), after.Counts())
		}
		survivor.start()
		tc.eventually(5*time.Second, "a Raft leader of one", func() bool { return tc.leader() == survivor })
		if n := tc.holderCount(survivor, "l7"); n != 1 {
			t.Errorf("%d hold what was held", n)
		}
		for i := range 90 { // continue until the new cluster takes its own snapshot
			name := fmt.Sprintf("m%d", i)
			if out := tc.mustAcquire(survivor, lockCommand(name, name, time.Hour, 1)); out.Token <= done.TokenFloor {
				t.Fatalf("token %d after %d", out.Token, done.TokenFloor)
			}
		}
		tc.sleep(3 * time.Second)
		survivor.stop()
		survivor.start()
		tc.eventually(5*time.Second, "a Raft leader of one, again", func() bool { return tc.leader() == survivor })
		if tc.holderCount(survivor, "l7") != 1 || tc.holderCount(survivor, "m80") != 1 {
			t.Error("what was held is not held after a restart")
		}
	}, func(tc *testCluster) { tc.tune = frequentSnapshots })
}

// holderCount queries a host for the number of holders of a lock.
func (tc *testCluster) holderCount(h *testHost, name string) int {
	tc.t.Helper()
	a, _, err := h.runningNode().Query(timeoutCtx(5*time.Second), lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: name},
		locks.Linearizable)
	if err != nil || a.Resource == nil {
		tc.t.Fatalf("look at %s: %v %v", name, a.Code, err)
	}
	return a.Resource.HolderCount
}

// After a recovery, a member of the old cluster is rejected by its cluster ID with an explanation, and it exits
// instead of continuing alone.
func TestRecover_OldMember_IsRejected(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		survivor, _ := tc.loseQuorum()
		_, done := survivor.mustRecover()
		survivor.start()
		tc.eventually(5*time.Second, "a Raft leader of one", func() bool { return tc.leader() == survivor })
		var old *testHost
		for _, h := range tc.hosts {
			if h != survivor {
				old = h
			}
		}
		old.fatalErrs = make(chan error, 1)
		old.start()
		tc.eventually(5*time.Second, "an old member that belongs to its cluster",
			func() bool { return old.runningNode().self.ClusterID() != "" })
		_, _, err := old.runningNode().peerPort.Dial(timeoutCtx(5*time.Second), peer.KindRaft, survivor.runningNode().self.ID)
		var refused *peer.HelloError
		if !errors.As(err, &refused) || refused.Code != peer.CodeForeignCluster ||
			!strings.Contains(err.Error(), done.OldClusterID) ||
			!strings.Contains(err.Error(), fmt.Sprintf("was replaced by recovery as %q", done.ClusterID)) {
			t.Errorf("unexpected error for a connection from an old member: %v", err)
		}
		select {
		case err := <-old.fatalErrs:
			if !strings.Contains(err.Error(), "To fix: move the data directory away") {
				t.Errorf("an old member exited with an unexpected error: %v", err)
			}
		case <-time.After(time.Minute):
			t.Error("an old member is still running")
		}
		// The old member remembers the replacement when no other node is running, and its directory cannot be
		// recovered into a second cluster.
		old.stop()
		survivor.crash()
		if n, err := Open(Config{DataDir: old.dir, Name: old.name, PeerAddr: old.addr(), JoinAddrs: []string{survivor.addr()},
			BootstrapExpect: 3},
			Deps{Logger: tc.logger(), Recorder: nopRecorder{}, Clock: old.clock, Network: tc.net.Host(old.name),
				Fatal: func(error) {}}); err == nil || !strings.Contains(err.Error(), "was replaced by cluster "+done.ClusterID) {
			t.Errorf("opened again: %v", err)
			if n != nil {
				n.Close(t.Context())
			}
		}
		if _, err := Recover(old.dir, "test", confirmRecovery); err == nil ||
			!strings.Contains(err.Error(), "was already recovered as cluster "+done.ClusterID) {
			t.Errorf("recovered too: %v", err)
		}
	})
}

// If the operator declines the recovery, the node starts as before.
func TestRecover_Declined_ChangesNothing(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		survivor, _ := tc.loseQuorum()
		before := stateDigest(survivor.offlineState())
		if _, err := Recover(survivor.dir, "test", func(RecoverySourceDir) error { return errDeclined }); !errors.Is(err, errDeclined) {
			t.Fatal(err)
		}
		if stateDigest(survivor.offlineState()) != before {
			t.Error("the state is another")
		}
		for _, h := range tc.hosts {
			h.start()
		}
		tc.awaitReady()
		tc.mustAcquire(survivor, lockCommand("after", "client", time.Minute, 1))
	})
}

// Each rejection must explain what to do instead.
func TestRecover_NothingToRecover_IsRejected(t *testing.T) {
	runCluster(t, 1, func(tc *testCluster) {
		h := tc.hosts[0]
		wantRejection := func(want string) {
			t.Helper()
			if _, err := Recover(h.dir, "test", confirmRecovery); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("want %q: %v", want, err)
			}
		}
		wantRejection("stop the sidecar")
		h.stop()
		wantRejection("does not need recovery")
		shown := errors.New("shown")
		if _, err := Recover(h.dir, "test", func(s RecoverySourceDir) error {
			if s.LastIndex == 0 || s.UnrecoverableErr == nil {
				t.Errorf("shown: %+v", s)
			}
			return shown
		}); !errors.Is(err, shown) {
			t.Errorf("a rejected directory was not shown: %v", err)
		}
		h.dir += "-nothing"
		wantRejection("not a sidecar data directory")
		d, err := store.Open(h.dir, store.Options{Fatal: func(err error) { t.Error(err) }})
		if err != nil {
			t.Fatal(err)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		wantRejection("belongs to no cluster")
	})
}

// addMemberOffline adds a member to the configuration in a stopped node's log.
func addMemberOffline(t *testing.T, dir string) {
	t.Helper()
	d, err := store.OpenOffline(dir, store.Options{Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	term, index, err := d.LastTermAndIndex()
	if err != nil {
		t.Fatal(err)
	}
	logs, _, _ := d.RaftStores()
	id := raft.ServerID(d.NodeID())
	both := raft.Configuration{Servers: []raft.Server{{ID: id, Address: raft.ServerAddress(id)},
		{ID: "n_other", Address: "n_other"}}}
	if err := logs.StoreLog(&raft.Log{Index: index + 1, Term: term, Type: raft.LogConfiguration,
		Data: raft.EncodeConfiguration(both)}); err != nil {
		t.Fatal(err)
	}
}

// Each recovery gets its own cluster ID and token floor.
func TestRecover_Twice_RaisesTokensAgain(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		survivor, _ := tc.loseQuorum()
		_, first := survivor.mustRecover()
		// A single-node cluster has lost no members, so pretend that it had added one, which is now lost too.
		addMemberOffline(t, survivor.dir)
		tc.sleep(time.Minute)
		s, second := survivor.mustRecover()
		if second.TokenFloor < first.TokenFloor+lease.Token(time.Minute.Microseconds()) ||
			!slices.Equal(s.PreviousClusterIDs, []string{first.OldClusterID}) || second.OldClusterID != first.ClusterID {
			t.Errorf("first %+v, second %+v, shown %+v", first, second, s)
		}
		survivor.start()
		tc.eventually(5*time.Second, "a Raft leader of one", func() bool { return tc.leader() == survivor })
		if got := survivor.runningNode().self.ReplacedClusterIDs(); !slices.Equal(got, []string{first.ClusterID, first.OldClusterID}) {
			t.Errorf("ancestors %v", got)
		}
	})
}
