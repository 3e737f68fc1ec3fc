package raftnode

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// forEachClusterShape runs f in clusters of voters with one proxy, for several sizes and timing profiles.
func forEachClusterShape(t *testing.T, f func(tc *testCluster, voters int)) {
	for _, shape := range selectCases([]struct {
		voters int
		timing Timing
	}{{3, LANTiming}, {5, LANTiming}, {3, WANTiming}}) {
		t.Run(fmt.Sprintf("%d voters, %s", shape.voters, shape.timing.Name), func(t *testing.T) {
			runCluster(t, shape.voters+1, func(tc *testCluster) {
				tc.awaitRoles(time.Minute, shape.voters, 0, 1)
				f(tc, shape.voters)
			}, func(tc *testCluster) {
				tc.timing = shape.timing
				tc.configure = func(c *Config) {
					c.BootstrapExpect, c.MaxVoters, c.ProxyOnly = shape.voters, shape.voters, c.Name == fmt.Sprint("n", shape.voters+1)
				}
			})
		})
	}
}

// trials returns how often to repeat a fault.
func trials(normal int) int {
	if *long {
		return 10 * normal
	}
	return normal
}

// mostTrialsSucceed reports whether more than half of at least n trials succeed. It is for outcomes that Raft's random
// timers sometimes spoil, and adds up to 100 trials while there is no such majority. If a trial fails one time in five,
// the result is false in fewer than 1 of 10^11 calls.
func mostTrialsSucceed(n int, trial func() bool) bool {
	succeeded := 0
	for done := 1; done <= n+100; done++ {
		if trial() {
			succeeded++
		}
		if done >= n && 2*succeeded > done {
			return true
		}
	}
	return false
}

// timeUntilGranted acquires a new lock through each host at the same time, and returns how long each took.
func (tc *testCluster) timeUntilGranted(hosts ...*testHost) []time.Duration {
	took, start := make([]time.Duration, len(hosts)), time.Now()
	var wg sync.WaitGroup
	for i, h := range hosts {
		wg.Go(func() {
			name := fmt.Sprint(h.name, "-", start.UnixNano())
			out, err := h.runningNode().Do(timeoutCtx(time.Minute), lockCommand(name, name, 10*time.Second, 1))
			if took[i] = time.Since(start); err != nil || out.Code != lease.OK {
				tc.t.Errorf("acquire through %s: %+v, %v", h.name, out, err)
			}
		})
	}
	wg.Wait()
	return took
}

// Raft's own randomized timers can still fire first and split the vote, so the test bounds the median and not each trial.
func TestFailover_LeaderHostFails_TakesOneHeartbeatTimeout(t *testing.T) {
	forEachClusterShape(t, func(tc *testCluster, voters int) {
		var viaVoter, viaProxy []time.Duration
		term, random := tc.highestTerm(), testenv.Rand(tc.t)
		voterLimit := tc.timing.HeartbeatTimeout * 115 / 100
		proxyLimit := voterLimit + 150*time.Millisecond
		fast := mostTrialsSucceed(trials(11), func() bool {
			tc.sleep(3*time.Second + time.Duration(random.Int64N(int64(time.Second))))
			leader, voter, proxy := tc.leader(), tc.hostWithRole(Voter), tc.hostWithRole(Proxy)
			leader.crash()
			took := tc.timeUntilGranted(voter, proxy)
			viaVoter, viaProxy = append(viaVoter, took[0]), append(viaProxy, took[1])
			leader.start()
			tc.awaitRoles(time.Minute, voters, 0, 1)
			return took[0] <= voterLimit && took[1] <= proxyLimit
		})
		n := len(viaVoter)
		slices.Sort(viaVoter)
		slices.Sort(viaProxy)
		tc.t.Logf("%d failures, %d elections; median, p90, max: voter %v, %v, %v; proxy %v, %v, %v", n, tc.highestTerm()-term,
			viaVoter[n/2], viaVoter[n*9/10], viaVoter[n-1], viaProxy[n/2], viaProxy[n*9/10], viaProxy[n-1])
		if !fast {
			tc.t.Errorf("want most grants within %v through a voter and %v through a proxy", voterLimit, proxyLimit)
		}
	})
}

// A leader whose pause outlasts its lease steps down, and nothing can prevent that election. Any other election is the
// fault of an impatient follower.
func TestFailover_LeaderPauses_NoElectionWhileLeaseLasts(t *testing.T) {
	forEachClusterShape(t, func(tc *testCluster, voters int) {
		random := testenv.Rand(tc.t)
		scale := tc.timing.HeartbeatTimeout / LANTiming.HeartbeatTimeout
		for _, ms := range []time.Duration{100, 200, 250, 300, 350} {
			pause, n, elections := ms*scale*time.Millisecond, trials(6), 0
			for range n {
				tc.sleep(time.Duration(random.Int64N(int64(time.Second))))
				leader, term := tc.leader(), tc.highestTerm()
				tc.net.Pause(leader.name, pause)
				tc.sleep(pause - time.Nanosecond)
				keptLease := leader.runningNode().replica.IsRaftLeader()
				tc.sleep(tc.timing.HeartbeatTimeout)
				tc.awaitRoles(time.Minute, voters, 0, 1)
				if tc.highestTerm() == term {
					continue
				}
				if elections++; keptLease {
					tc.t.Errorf("a pause of %v caused an election, although the leader kept its lease", pause)
				}
				tc.sleep(tc.timing.HeartbeatTimeout) // let all followers hear from the new leader
			}
			tc.t.Logf("%d of %d pauses of %v caused an election", elections, n, pause)
		}
	})
}

func TestFailover_MinorityPauses_NoElection(t *testing.T) {
	forEachClusterShape(t, func(tc *testCluster, voters int) {
		leader, term := tc.leader(), tc.highestTerm()
		followers := slices.DeleteFunc(slices.Clone(tc.hosts[:voters]), func(h *testHost) bool { return h == leader })
		for i := range 12 {
			pause := tc.timing.HeartbeatTimeout * time.Duration(i+1) / 5
			for k := range voters / 2 {
				tc.net.Pause(followers[(i+k)%len(followers)].name, pause)
			}
			tc.sleep(pause + 2*tc.timing.LeaderHeartbeatTimeout)
			if tc.highestTerm() != term {
				tc.t.Fatalf("a pause of %v caused an election", pause)
			}
		}
	})
}

func TestProxy_LateResponse_StaysReady(t *testing.T) {
	runClusterWithProxies(t, func(tc *testCluster, proxy, _ *testHost) {
		tc.sleep(time.Second)
		tc.net.Pause(proxy.name, 700*time.Millisecond)
		for range 100 {
			if tc.sleep(10 * time.Millisecond); proxy.runningNode().forwarder.IsLeaderless() {
				t.Fatal("the proxy considers the leader lost")
			}
		}
	}, func(tc *testCluster) { tc.timing = LANTiming })
}
