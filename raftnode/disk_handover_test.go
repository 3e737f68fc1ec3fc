package raftnode

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/alarm"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/raftnode/internal/health"
)

// syncDelays sets how long the syncs of each host take. Hosts must not restart.
type syncDelays []*atomic.Int64

// install is an option for runCluster, which starts the hosts in order.
func (s *syncDelays) install(tc *testCluster) {
	tc.configureDeps = func(d *Deps) {
		delay := new(atomic.Int64)
		*s = append(*s, delay)
		d.tuneStore = func(o *store.Options) { o.BeforeSync = func(bool) { time.Sleep(time.Duration(delay.Load())) } }
	}
}

func (s syncDelays) set(h *testHost, own, others time.Duration) {
	for i, other := range h.cluster.hosts {
		if s[i].Store(int64(others)); other == h {
			s[i].Store(int64(own))
		}
	}
}

// timeAcquire returns how long h takes to grant a new lock.
func (h *testHost) timeAcquire() time.Duration {
	start := time.Now()
	name := fmt.Sprint(h.name, "-", start.UnixMilli()%1e6)
	if _, err := h.runningNode().Acquire(timeoutCtx(time.Minute), lockCommand(name, name, time.Hour, 1), 0); err != nil {
		h.cluster.t.Errorf("%s: %v", h.name, err)
	}
	return time.Since(start)
}

func TestHandover_SlowLeaderDisk_RequiresMuchFasterQuorum(t *testing.T) {
	for name, test := range map[string]struct {
		voters         int
		leader, others time.Duration
		followerDown   bool
		followersCut   bool
		barrierFirst   bool // the followers receive nothing during the first slow write
		handovers      uint64
		alarm          bool
	}{
		"much slower":       {voters: 3, leader: 4 * time.Second, handovers: 1, alarm: true},
		"below the timeout": {voters: 3, leader: 900 * time.Millisecond},
		"somewhat slower":   {voters: 3, leader: 2 * time.Second, others: 500 * time.Millisecond},
		"equally slow":      {voters: 3, leader: 1500 * time.Millisecond, others: 1500 * time.Millisecond},
		"no quorum left":    {voters: 3, leader: 2 * time.Second, followerDown: true},
		"all slow together": {voters: 3, leader: 1500 * time.Millisecond, others: 1500 * time.Millisecond, barrierFirst: true},
		"followers apart":   {voters: 3, leader: 1500 * time.Millisecond, followersCut: true},
		"only voter":        {voters: 1, leader: 4500 * time.Millisecond, alarm: true},
	} {
		t.Run(name, func(t *testing.T) {
			var delays syncDelays
			runCluster(t, test.voters, func(tc *testCluster) {
				tc.sleep(5 * time.Second)
				leader := tc.leader()
				term := leader.runningNode().Status().Term
				if test.followerDown {
					tc.follower().crash()
				}
				if others := tc.otherHostNames(leader); test.followersCut {
					tc.net.Partition(others[0], others[1])
				}
				delays.set(leader, test.leader, test.others)
				if test.barrierFirst {
					leader.runningNode().replica.Instance().Raft.Barrier(0)
				}
				for range 3 {
					if took := leader.timeAcquire(); test.handovers > 0 && took > 2*time.Second {
						t.Errorf("an acquire through the former leader took %v", took)
					}
					tc.sleep(time.Second)
				}
				tc.eventually(time.Second, "a Raft leader", func() bool { return tc.leader() != nil })
				st := tc.leader().runningNode().Status()
				if st.Term-term != test.handovers {
					t.Errorf("got %d elections, want %d", st.Term-term, test.handovers)
				}
				raised := alarm.Contains(leader.runningNode().Status().Alarms, alarm.DiskSlow)
				if raised != test.alarm || raised && st.Health.State == health.Healthy {
					t.Errorf("alarm raised: %v, want %v; status: %s", raised, test.alarm, st.Health.Text())
				}
				delays.set(leader, 0, 0)
				tc.sleep(2 * test.leader)
			}, delays.install)
		})
	}
}

func TestHandover_EveryLeaderIsSlow_EachVoterLeadsOnce(t *testing.T) {
	var stall leaderDiskStall
	runCluster(t, 3, func(tc *testCluster) {
		tc.sleep(5 * time.Second)
		term := tc.leader().runningNode().Status().Term
		for range 6 {
			stall.next.Store(true)
			tc.hosts[0].timeAcquire()
			tc.sleep(4 * time.Second)
		}
		if got := tc.leader().runningNode().Status().Term - term; got != 2 {
			t.Errorf("got %d elections, want 2", got)
		}
	}, stall.install)
}

// blockMainThread makes raft's main thread on the leader wait for its disk. The sync of a barrier is not deferred.
func blockMainThread(leader *testHost, delays syncDelays, d time.Duration) {
	delays.set(leader, d, 0)
	leader.runningNode().replica.Instance().Raft.Barrier(0)
	time.Sleep(time.Millisecond)
	delays.set(leader, 0, 0)
}

func TestLeadership_MainThreadBlocked_FollowsSuccessor(t *testing.T) {
	var delays syncDelays
	runCluster(t, 3, func(tc *testCluster) {
		tc.sleep(5 * time.Second)
		old := tc.leader()
		blockMainThread(old, delays, 10*time.Second)
		took := old.timeAcquire()
		if st := old.runningNode().Status(); took > 3*time.Second || st.IsRaftLeader || st.Leader == nil || st.Leader.Name == old.name {
			t.Errorf("an acquire through the former leader took %v, and it names the leader %+v", took, st.Leader)
		}
		tc.sleep(10 * time.Second)
	}, delays.install)
}

func TestLeadership_MainThreadBlockedWithoutQuorum_StopsLeading(t *testing.T) {
	var delays syncDelays
	runCluster(t, 3, func(tc *testCluster) {
		old := tc.leader()
		blockMainThread(old, delays, 3*time.Second)
		tc.isolate(old)
		tc.sleep(time.Second)
		if st := old.runningNode().Status(); st.IsRaftLeader || st.Leader != nil {
			t.Errorf("the isolated node leads: %v, and names the leader %+v", st.IsRaftLeader, st.Leader)
		}
		tc.sleep(3 * time.Second)
	}, delays.install)
}
