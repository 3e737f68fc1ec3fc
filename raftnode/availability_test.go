package raftnode

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// awaitAllServing waits until a command succeeds on every running node, and returns how long that took.
func (tc *testCluster) awaitAllServing(name string) time.Duration {
	tc.t.Helper()
	begin := time.Now()
	var took time.Duration
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, h := range tc.hosts {
		n := h.runningNode()
		if n == nil {
			continue
		}
		all.Go(func() {
			for {
				_, err := n.Acquire(timeoutCtx(10*time.Second), lockCommand(name+h.name, name+h.name, time.Minute, 1), 0)
				if err == nil {
					break
				}
				if time.Since(begin) > time.Minute {
					tc.t.Errorf("%s: %v", h.name, err)
					return
				}
				time.Sleep(time.Millisecond)
			}
			mu.Lock()
			defer mu.Unlock()
			took = max(took, time.Since(begin))
		})
	}
	all.Wait()
	return took
}

// Service resumes within 2s after a quorum is restored, regardless of the length and cause of the outage (P17).
func TestAvailability_QuorumRestored_RecoversQuickly(t *testing.T) {
	away := 40 * time.Second // long enough for Raft's backoff to grow
	if *long {
		away = 5 * time.Minute
	}
	for _, size := range selectCases([]int{3, 5}) {
		outages := map[string]func(*testCluster){
			"cut off from each other": func(tc *testCluster) {
				for _, h := range tc.hosts {
					tc.isolate(h)
				}
				tc.sleep(away)
				tc.net.HealAll()
			},
			"without power": func(tc *testCluster) {
				down := tc.hosts[:size/2+1]
				for _, h := range down {
					h.crash()
				}
				tc.sleep(away)
				for _, h := range down {
					h.start()
				}
			},
			"one comes back": func(tc *testCluster) {
				for _, h := range tc.hosts[:size/2+1] {
					h.crash()
				}
				tc.sleep(away)
				tc.hosts[0].start()
			},
		}
		for how, inject := range outages {
			t.Run(fmt.Sprintf("%d nodes, %s", size, how), func(t *testing.T) {
				runCluster(t, size, func(tc *testCluster) {
					tc.mustAcquire(tc.hosts[0], lockCommand("before", "before", time.Hour, 1))
					tc.mustAcquire(tc.hosts[1], lockCommand("before2", "before2", time.Hour, 1))
					inject(tc)
					begin := time.Now()
					tc.eventually(2*time.Second, "a Raft leader of the majority", func() bool {
						for _, h := range tc.hosts {
							if n := h.runningNode(); n != nil {
								ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
								out, err := n.Acquire(ctx, lockCommand("after", "after", time.Minute, 1), 0)
								cancel()
								if err == nil && out.Code == lease.OK {
									return true
								}
							}
						}
						return false
					})
					t.Logf("back after %v", time.Since(begin))
					tc.net.HealAll()
					tc.awaitAllServing("everywhere")
					if n := tc.lockInfo("before").HolderCount + tc.lockInfo("before2").HolderCount; n != 2 {
						t.Errorf("%d of 2 acknowledged grants survived", n)
					}
				})
			})
		}
	}
}

// A follower that returns serves its clients again within 2s (P17).
func TestAvailability_FollowerReturns_ServesQuickly(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for i, back := range []func(*testHost){
			func(h *testHost) { tc.isolate(h); tc.sleep(30 * time.Second); tc.net.HealAll() },
			func(h *testHost) { h.crash(); tc.sleep(30 * time.Second); h.start() },
			func(h *testHost) { h.stop(); tc.sleep(time.Second); h.start() },
		} {
			back(tc.follower())
			if took := tc.awaitAllServing(fmt.Sprintf("round%d", i)); took > 2*time.Second {
				t.Errorf("case %d: it took %v until every sidecar served requests", i, took)
			}
			tc.awaitReady()
		}
	})
}

// After the whole cluster loses power, the state is intact and the replicas agree, whether they restart from the log
// or from a snapshot (P16 on a small scale, and P18).
func TestReplicas_SnapshotsAndPowerLoss_Converge(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for round := range 4 {
			tc.isolate(tc.follower())
			for i := range 60 {
				name := fmt.Sprintf("l%d", i%20)
				who := fmt.Sprintf("r%d-%d", round, i)
				h := tc.leader()
				tc.mustAcquire(h, lockCommand(name, who, time.Hour, 1))
				tc.mustRelease(h, name, who)
			}
			tc.mustAcquire(tc.leader(), lockCommand(fmt.Sprintf("kept%d", round), fmt.Sprintf("keeper%d", round), time.Hour, 1))
			tc.sleep(3 * time.Second) // a snapshot is taken and the log is compacted
			tc.net.HealAll()
			tc.awaitAllServing(fmt.Sprintf("healed%d-", round))
			tc.sleep(time.Second)
			if round%2 == 1 {
				for _, h := range tc.hosts {
					h.crash()
				}
				for _, h := range tc.hosts {
					h.start()
				}
				tc.awaitReady()
			}
			for k := range round + 1 {
				if tc.lockInfo(fmt.Sprintf("kept%d", k)).HolderCount != 1 {
					t.Errorf("round %d: an acknowledged grant is lost", round)
				}
			}
			tc.checkReplicasConverge()
		}
		replayed := tc.appliedLog.replay(nil)
		if tc.restores < 4 || len(tc.appliedLog.digestCounts) != 3 || replayed.state.LastToken() == 0 {
			t.Errorf("too little activity for a meaningful test: %d snapshots loaded, digests of %d replicas",
				tc.restores, len(tc.appliedLog.digestCounts))
		}
	}, func(tc *testCluster) { tc.tune = frequentSnapshots })
}

// checkReplicasConverge waits until all replicas are at the same index and compares their digests.
func (tc *testCluster) checkReplicasConverge() {
	tc.t.Helper()
	digests := map[string]uint64{}
	tc.eventually(5*time.Second, "all replicas at one index", func() bool {
		clear(digests)
		at := map[uint64]bool{}
		for _, h := range tc.hosts {
			h.runningNode().replica.ReadState(func(s *lease.State) {
				at[s.Index()] = true
				digests[h.name] = stateDigest(s)
			})
		}
		return len(at) == 1
	})
	for name, d := range digests {
		if d != digests[tc.hosts[0].name] {
			tc.t.Errorf("%s has another state than %s at one index", name, tc.hosts[0].name)
		}
	}
}

// After any of these faults, a waiter that is eligible for the lock is granted it within 1s (P7).
func TestWaiter_Faults_NoLostWakeup(t *testing.T) {
	const cutOff = "the waiter's sidecar cut off for a while"
	faults := map[string]func(*testCluster, *testHost){
		"the waiter's links reset": func(tc *testCluster, h *testHost) {
			for _, o := range tc.otherHostNames(h) {
				tc.net.ResetConns(h.name, o)
			}
		},
		cutOff:             func(tc *testCluster, h *testHost) { tc.isolate(h); tc.sleep(1500 * time.Millisecond); tc.net.HealAll() },
		"the leader moved": func(tc *testCluster, h *testHost) { tc.transferLeadership() },
		"the leader lost its power": func(tc *testCluster, h *testHost) {
			l := tc.leader()
			l.crash()
			tc.awaitNewLeader(l)
			l.start()
		},
	}
	for what, inject := range faults {
		t.Run(what, func(t *testing.T) {
			runCluster(t, 3, func(tc *testCluster) {
				for i := range 6 {
					waiter, name := tc.follower(), fmt.Sprintf("l%d", i)
					tc.mustAcquire(tc.leader(), lockCommand(name, "holder-"+name, time.Minute, 1))
					back := waiter.acquireAsync(context.Background(), lockCommand(name, "waiter-"+name, 20*time.Second, 2), time.Minute)
					tc.awaitQueueLength(name, 1)
					released := make(chan struct{})
					go func() { // release during or after the fault
						defer close(released)
						time.Sleep(time.Duration(i*300) * time.Millisecond)
						for range 20 {
							for _, h := range tc.hosts {
								if n := h.runningNode(); n != nil && h != waiter {
									ctx := timeoutCtx(time.Second)
									if _, err := n.Do(ctx, lease.Command{Op: lease.OpRelease, Kind: lease.KindLock, Name: name,
										Lease: leaseIDFor("holder-" + name)}); err == nil {
										return
									}
								}
							}
						}
					}()
					inject(tc, waiter)
					<-released
					tc.awaitReady()
					limit := time.Second
					if what == cutOff { // its connection to the Raft leader has to time out first
						limit += waiter.runningNode().forwarder.LeaderContactTimeout()
					}
					tc.wantGrant(back, limit, "the waiter")
				}
			}, func(tc *testCluster) { tc.tune = frequentSnapshots })
		})
	}
}

// A node that has lost its disk is a new node. It does not vote, not even under its old name (P14, P15).
func TestWipedNode_DoesNotVoteUnderOldID(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.mustAcquire(tc.hosts[0], lockCommand("l", "holder", time.Hour, 1))
		l := tc.leader()
		wiped := tc.follower()
		var other *testHost
		for _, h := range tc.hosts {
			if h != l && h != wiped {
				other = h
			}
		}
		wiped.crash()
		l.crash()
		wiped.dir += "-empty"
		wiped.start()
		tc.sleep(30 * time.Second)
		if n := tc.leader(); n != nil {
			t.Fatalf("%s leads by the vote of a node without a disk", n.name)
		}
		if wiped.runningNode().Status().Ready || other.runningNode().Status().Leader != nil {
			t.Error("the wiped node takes part")
		}
		l.start()
		tc.eventually(5*time.Second, "the cluster has a Raft leader", func() bool { return tc.leader() != nil })
		a, _, err := other.runningNode().Query(timeoutCtx(5*time.Second), lease.Query{Type: lease.QueryResource, Kind: lease.KindLock,
			Name: "l"}, locks.Linearizable)
		if err != nil || a.Resource.HolderCount != 1 {
			t.Errorf("an acknowledged grant: %+v %v", a.Resource, err)
		}
	})
}
