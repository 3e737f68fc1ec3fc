package raftnode

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// A leader removes a non-voter. Its followers have the entry, but their responses are lost, so they elect another
// leader, which commits the removal. The request is retried on the new leader, which finds no such member.
func TestRemoveMember_FailoverMidway_ReportsSuccess(t *testing.T) {
	runCluster(t, 4, func(tc *testCluster) {
		tc.awaitRoles(30*time.Second, 3, 1, 0)
		leader, id := tc.leader(), tc.hostWithRole(NonVoter).runningNode().raftID()
		for _, o := range tc.otherHostNames(leader) {
			tc.net.Delay(o, leader.name, 20*time.Millisecond)
		}
		removed := make(chan error, 1)
		go func() { removed <- leader.runningNode().RemoveMember(timeoutCtx(time.Minute), string(id)) }()
		tc.eventually(20*time.Second, "the removal is in the log", func() bool {
			c, _ := leader.runningNode().replica.Instance().Configuration()
			return !replica.ContainsServer(c, id)
		})
		for _, o := range tc.otherHostNames(leader) {
			tc.net.Cut(o, leader.name)
		}
		tc.awaitNewLeader(leader)
		tc.net.HealAll()
		if err := <-removed; err != nil {
			c, _ := tc.leader().runningNode().replica.Instance().Configuration()
			t.Errorf("%v; the configuration has it: %v", err, replica.ContainsServer(c, id))
		}
	}, withThreeVoters(1), func(tc *testCluster) { tc.timing = LANTiming })
}

// A voter fails while another one is being removed, so the removal waits. The leader resumes it when the voter
// returns, so the error must not claim that nothing happened.
func TestRemoveMember_VoterFailsMidway_OutcomeIsUnknown(t *testing.T) {
	runCluster(t, 3, func(tc *testCluster) {
		tc.awaitRoles(30*time.Second, 3, 0, 0)
		leader, removed := tc.leader(), tc.follower()
		id := removed.runningNode().raftID()
		fails := tc.otherHostNames(leader)[0]
		if fails == removed.name {
			fails = tc.otherHostNames(leader)[1]
		}
		errc := make(chan error, 1)
		go func() { errc <- leader.runningNode().RemoveMember(timeoutCtx(15*time.Second), string(id)) }()
		synctest.Wait() // the Raft leader has accepted the request and awaits its next health check
		tc.net.Partition(fails, leader.name, removed.name)
		err := <-errc
		tc.net.HealAll()
		tc.sleep(20 * time.Second)
		c, _ := leader.runningNode().replica.Instance().Configuration()
		if e, ok := errors.AsType[*Error](err); !ok || e.Code != CodeOutcomeUnknown {
			t.Errorf("%v; the configuration has it: %v", err, replica.ContainsServer(c, id))
		}
	}, withThreeVoters(0), func(tc *testCluster) { tc.timing = LANTiming })
}
