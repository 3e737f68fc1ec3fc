package raftnode

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/forward"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// withWANTiming selects a timing whose leader lease is long enough for a deposed leader to consider itself the leader
// for a while.
func withWANTiming(tc *testCluster) { tc.timing = WANTiming }

// A leader that is partitioned in one or both directions serves no linearizable reads. Every later read reflects what
// was acknowledged during the partition (P11).
func TestLinearizableRead_DeposedLeader_IsNeverStale(t *testing.T) {
	cuts := map[string]func(*testCluster, *testHost){
		"cut off": func(tc *testCluster, l *testHost) { tc.isolate(l) },
		"deaf": func(tc *testCluster, l *testHost) {
			for _, o := range tc.otherHostNames(l) {
				tc.net.Cut(o, l.name)
			}
		},
		"dumb": func(tc *testCluster, l *testHost) {
			for _, o := range tc.otherHostNames(l) {
				tc.net.Cut(l.name, o)
			}
		},
		// Responses that are still in flight keep the leader from noticing until another one has been elected.
		"dumb, with late responses": func(tc *testCluster, l *testHost) {
			for _, o := range tc.otherHostNames(l) {
				tc.net.Delay(o, l.name, 1900*time.Millisecond)
			}
			tc.sleep(500 * time.Millisecond)
			for _, o := range tc.otherHostNames(l) {
				tc.net.Cut(l.name, o)
			}
		},
	}
	for kind, cut := range cuts {
		t.Run(kind, func(t *testing.T) {
			runCluster(t, 3, func(tc *testCluster) {
				for i := range 4 {
					checkDeposedLeaderReads(tc, cut, fmt.Sprintf("l%d", i))
				}
			}, withWANTiming)
		})
	}
}

func checkDeposedLeaderReads(tc *testCluster, cut func(*testCluster, *testHost), name string) {
	tc.t.Helper()
	q := lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: name}
	old := tc.leader()
	n := old.runningNode()
	cut(tc, old)
	type answered struct {
		sent  time.Time
		index uint64
		held  int
	}
	ctx, stop := context.WithCancel(context.Background())
	results := make(chan []answered, 1)
	asked := 0
	go func() {
		var got []answered
		for ctx.Err() == nil {
			sent := time.Now()
			asked++
			c, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
			a, _, err := n.Query(c, q, locks.Linearizable)
			cancel()
			if err == nil {
				got = append(got, answered{sent, a.Index, a.Resource.HolderCount})
			}
			time.Sleep(10 * time.Millisecond)
		}
		results <- got
	}()
	// Find the new leader's first acknowledgment, through any node on the quorum side.
	var acked time.Time
	var index uint64
	tc.eventually(20*time.Second, "the majority makes progress", func() bool {
		for _, h := range tc.hosts {
			if h == old {
				continue
			}
			out, err := h.runningNode().Acquire(timeoutCtx(200*time.Millisecond), lockCommand(name, "holder-"+name, time.Minute, 1), 0)
			if err == nil && out.Code == lease.OK {
				acked, index = time.Now(), out.Index
				return true
			}
		}
		return false
	})
	tc.sleep(2 * time.Second)
	tc.net.HealAll()
	for _, o := range tc.otherHostNames(old) {
		tc.net.Delay(o, old.name, 0)
	}
	tc.sleep(2 * time.Second)
	stop()
	after := 0
	for _, a := range <-results {
		if !a.sent.Before(acked) {
			after++
			if a.index < index || a.held != 1 {
				tc.t.Errorf("queried %v after an acknowledgment at index %d, the deposed leader responded as of index %d", a.sent.Sub(acked),
					index, a.index)
			}
		}
	}
	if asked < 10 || after == 0 {
		tc.t.Errorf("too few samples: %d queries, %d responses after the new leader's first acknowledgment", asked, after)
	}
	tc.awaitReady()
}

var leaderQuery = lease.Query{Type: lease.QueryResource, Kind: lease.KindElection, Name: "e"}

// countRoundTrips returns how many consecutive round trips between nodes a query takes.
func (tc *testCluster) countRoundTrips(h *testHost, q lease.Query) int {
	const roundTrip = 10 * time.Millisecond
	for _, from := range tc.hosts {
		for _, to := range tc.otherHostNames(from) {
			tc.net.Delay(from.name, to, roundTrip/2)
		}
	}
	fewest := math.MaxInt
	for range 3 { // a heartbeat may have to wait for a periodic one
		tc.sleep(3 * roundTrip)
		start := time.Now()
		tc.mustQuery(h, q)
		fewest = min(fewest, int((time.Since(start)+roundTrip-1)/roundTrip))
	}
	return fewest
}

func TestLinearizableRead_RoundTrips(t *testing.T) {
	want := func(tc *testCluster, what string, h *testHost, q lease.Query, count int) {
		if got := tc.countRoundTrips(h, q); got != count {
			tc.t.Errorf("%s took %d round trips, want %d", what, got, count)
		}
	}
	t.Run("three voters", func(t *testing.T) {
		runCluster(t, 5, func(tc *testCluster) {
			tc.awaitRoles(time.Minute, 3, 1, 1)
			tc.sleep(5 * time.Second)
			voter := tc.followersByPrecedence()[0]
			want(tc, "a read on the leader", tc.leader(), leaderQuery, 1)
			want(tc, "a read through a voter", voter, leaderQuery, 1)
			want(tc, "a list through a voter", voter, lease.Query{Type: lease.QueryList, Kind: lease.KindLock, PageSize: 1}, 1)
			want(tc, "a barrier through a voter", voter, lease.Query{Type: lease.QueryBarrier}, 2)
			want(tc, "a read through a non-voter", tc.hostWithRole(NonVoter), leaderQuery, 2)
			want(tc, "a read through a proxy", tc.hostWithRole(Proxy), leaderQuery, 2)
		}, withWANTiming, withThreeVoters(1))
	})
	t.Run("five voters", func(t *testing.T) {
		runCluster(t, 5, func(tc *testCluster) {
			tc.awaitRoles(time.Minute, 5, 0, 0)
			want(tc, "a read on the leader", tc.leader(), leaderQuery, 1)
			want(tc, "a read through a voter", tc.follower(), leaderQuery, 2)
		}, withWANTiming)
	})
}

func TestLinearizableRead_OnLeader_SendsNoHeartbeats(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.sleep(time.Second)
		leader := tc.leader()
		inst := leader.runningNode().replica.Instance()
		const reads = 100
		before := inst.Transport.LastAppendSeq()
		for range reads {
			tc.mustQuery(leader, leaderQuery)
		}
		// Each read takes one sequence number. A few periodic requests may be due at this instant.
		if sent := inst.Transport.LastAppendSeq() - before - reads; sent > 4 {
			t.Errorf("%d reads sent %d AppendEntries requests", reads, sent)
		}
	})
}

func TestLinearizableRead_LeaderAndSenderAreMinority_IsRejected(t *testing.T) {
	check := func(tc *testCluster, sender *testHost) {
		leader := tc.leader()
		tc.mustQuery(sender, leaderQuery)
		for _, h := range tc.hosts {
			if h != sender && h != leader {
				tc.net.Partition(h.name, sender.name, leader.name)
			}
		}
		for _, h := range []*testHost{sender, leader} {
			if _, _, err := h.runningNode().Query(timeoutCtx(300*time.Millisecond), leaderQuery, locks.Linearizable); err == nil {
				tc.t.Errorf("%s served a read without a quorum", h.name)
			}
		}
		tc.net.HealAll()
	}
	t.Run("five voters", func(t *testing.T) {
		runCluster(t, 5, func(tc *testCluster) {
			tc.awaitRoles(time.Minute, 5, 0, 0)
			check(tc, tc.follower())
		}, withWANTiming)
	})
	t.Run("non-voter", func(t *testing.T) {
		runCluster(t, 4, func(tc *testCluster) {
			tc.awaitRoles(time.Minute, 3, 1, 0)
			tc.sleep(5 * time.Second)
			check(tc, tc.hostWithRole(NonVoter))
		}, withWANTiming, withThreeVoters(1))
	})
}

// A client may learn of a change from a follower's event stream or replica, and then read it.
func TestLinearizableRead_FollowerAppliedFirst_ReflectsEntry(t *testing.T) {
	var slow atomic.Pointer[testHost]
	runCluster(t, 3, func(tc *testCluster) {
		for _, h := range tc.hosts {
			h.stop()
			h.configureDeps = func(d *Deps) {
				d.testHooks.BeforeApply = func(*raft.Log) {
					if slow.CompareAndSwap(h, nil) {
						time.Sleep(10 * time.Second)
					}
				}
			}
			h.start()
			tc.awaitReady()
		}
		leader, follower := tc.leader(), tc.follower()
		for _, h := range []*testHost{leader, follower} {
			tc.sleep(10 * time.Second)
			before := leader.runningNode().replica.LastCommandIndex()
			slow.Store(leader)
			done := leader.acquireAsync(timeoutCtx(time.Minute), lockCommand(h.name, h.name, time.Hour, 1), 0)
			tc.eventually(9*time.Second, "the follower applies the entry", func() bool {
				return follower.runningNode().replica.LastCommandIndex() > before
			})
			_, info, err := h.runningNode().Query(timeoutCtx(time.Minute), leaderQuery, locks.Linearizable)
			if err != nil || info.Index <= before {
				t.Errorf("%s read index %d (%v), want more than %d", h.name, info.Index, err, before)
			}
			<-done
		}
	})
}

// Local reads report their staleness and never go backward on one node, even across a restart (P11).
func TestLocalRead_ReportsStalenessAndIsMonotonic(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		q := lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: "l"}
		f := tc.follower()
		last := map[string]uint64{}
		readLocal := func(h *testHost) (locks.ReadInfo, error) {
			_, info, err := h.runningNode().Query(timeoutCtx(time.Second), q, locks.Local)
			if err == nil {
				if info.Index < last[h.name] {
					t.Errorf("%s went back from %d to %d", h.name, last[h.name], info.Index)
				}
				last[h.name] = info.Index
			}
			return info, err
		}
		for i := range 12 {
			who := fmt.Sprintf("holder%d", i)
			tc.mustAcquire(tc.hosts[i%3], lockCommand(who, who, time.Minute, 1))
			tc.sleep(400 * time.Millisecond)
			for _, h := range tc.hosts {
				info, err := readLocal(h)
				if err != nil {
					t.Errorf("%s: %v", h.name, err)
				}
				if info.Staleness > forward.IdlePingInterval+200*time.Millisecond {
					t.Errorf("%s reports staleness %v in a healthy cluster", h.name, info.Staleness)
				}
			}
			switch i % 4 {
			case 1: // a partitioned node keeps serving and reports its staleness
				tc.isolate(f)
				cut := time.Now()
				before, _ := readLocal(f) // its staleness depends on the time of the last ping
				tc.sleep(3 * time.Second)
				info, err := readLocal(f)
				if age := time.Since(cut); err != nil || info.Staleness < age-300*time.Millisecond ||
					info.Staleness > before.Staleness+age+time.Millisecond {
					t.Errorf("partitioned for %v: staleness went from %v to %v, error %v", age, before.Staleness, info.Staleness, err)
				}
				tc.net.HealAll()
			case 3: // a restarted node serves only after it has caught up
				f.crash()
				tc.isolate(f)
				f.start()
				tc.sleep(2 * time.Second)
				if _, err := readLocal(f); errorCode(err) != CodeNodeNotReady {
					t.Errorf("restarted and partitioned: got %v, want NotReady", err)
				}
				tc.net.HealAll()
				tc.eventually(5*time.Second, "it catches up", func() bool { _, err := readLocal(f); return err == nil })
			}
			tc.awaitReady()
		}
	}, func(tc *testCluster) { tc.tune = frequentSnapshots })
}

// A leader that has lost its quorum returns an error which promises that nothing happened.
func TestLinearizableRead_LeaderWithoutQuorum_IsRejected(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		l := tc.leader()
		tc.isolate(l)
		_, _, err := l.runningNode().Query(timeoutCtx(1500*time.Millisecond), lease.Query{Type: lease.QueryList, Kind: lease.KindLock,
			PageSize: 1}, locks.Linearizable)
		if c := errorCode(err); c != CodeNoQuorum && c != CodeNoLeader {
			t.Errorf("got %v, want NoQuorum or NoLeader", err)
		}
		start, limit := time.Now(), l.runningNode().peerPort.WithRTTAllowance(time.Second)
		c := errorCode(l.runningNode().VerifyQuorum(context.Background()))
		if took := time.Since(start); c != CodeNoQuorum && c != CodeNoLeader || took > limit {
			t.Errorf("confirmed after %v: %v", took, c)
		}
	}, withWANTiming)
}

// A machine resumes without a network. Its replica's staleness must include the time spent suspended.
func TestLocalRead_MachineSuspended_ReportsStaleness(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for name, h := range map[string]*testHost{"follower": tc.follower(), "leader": tc.leader()} {
			tc.isolate(h)
			h.clock.suspend(time.Hour)
			q := lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: "job"}
			for range 3 {
				_, info, err := h.runningNode().Query(timeoutCtx(time.Second), q, locks.Local)
				if err != nil || info.Staleness < time.Hour {
					t.Errorf("%s: an hour after its last contact, got staleness %v (%v), want at least 1h", name, info.Staleness, err)
				}
				tc.sleep(time.Second)
			}
			tc.net.HealAll()
			tc.awaitReady()
			tc.sleep(time.Second)
		}
	})
}

// Two of five machines resume while partitioned from the others. The leader still has contact with one follower.
func TestLocalRead_LeaderAndFollowerSuspended_ReportsStaleness(t *testing.T) {
	runCluster(t, 5, func(tc *testCluster) {
		suspended := []*testHost{tc.leader(), tc.follower()}
		for _, h := range tc.hosts {
			if !slices.Contains(suspended, h) {
				tc.net.Cut(suspended[0].name, h.name)
				tc.net.Cut(suspended[1].name, h.name)
			}
		}
		for _, h := range suspended {
			h.clock.suspend(time.Hour)
		}
		for range 3 {
			for _, h := range suspended {
				q := lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: "job"}
				_, info, err := h.runningNode().Query(timeoutCtx(time.Second), q, locks.Local)
				if err != nil || info.Staleness < time.Hour {
					t.Errorf("%s: an hour after its last contact with a quorum, got staleness %v (%v), want at least 1h", h.name,
						info.Staleness, err)
				}
			}
			tc.sleep(time.Second)
		}
	})
}

// Responses from peers were in flight when a machine was suspended. They arrive after it resumes, but describe the
// state before the suspend.
func TestLocalRead_SuspendedWithResponsesInFlight_ReportsStaleness(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		for name, h := range map[string]*testHost{"follower": tc.follower(), "leader": tc.leader()} {
			for _, o := range tc.otherHostNames(h) {
				tc.net.Delay(o, h.name, 800*time.Millisecond)
			}
			tc.sleep(5 * time.Second)
			for _, o := range tc.otherHostNames(h) {
				tc.net.Cut(h.name, o)
			}
			h.clock.suspend(time.Hour)
			for range 10 {
				q := lease.Query{Type: lease.QueryResource, Kind: lease.KindLock, Name: "job"}
				_, info, err := h.runningNode().Query(timeoutCtx(time.Second), q, locks.Local)
				if err != nil || info.Staleness < time.Hour {
					t.Errorf("%s: an hour after its last query, got staleness %v (%v), want at least 1h", name, info.Staleness, err)
				}
				tc.sleep(100 * time.Millisecond)
			}
			for _, o := range tc.otherHostNames(h) {
				tc.net.Delay(o, h.name, 0)
			}
			tc.net.HealAll()
			tc.awaitReady()
			tc.sleep(time.Second)
		}
	}, withWANTiming)
}
