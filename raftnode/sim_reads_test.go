package raftnode

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// startReaders starts a linearizable read on every node once per interval, until stop is called. Each must reflect all
// entries that any replica had applied when it started.
func (s *simulation) startReaders(interval time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var readers sync.WaitGroup
	log := s.cluster.appliedLog
	read := func(h *simHost, n *Node) {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		applied := log.lastIndex()
		if _, info, err := n.Query(ctx, leaderQuery, locks.Linearizable); err == nil {
			s.stats.add("linearizable reads", 1)
			if info.Index < applied {
				s.errorf("STALE: %s read index %d after index %d was applied", h.name, info.Index, applied)
			}
		}
	}
	readers.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(interval) {
			for _, h := range s.hosts {
				s.mu.Lock()
				obsolete := h.obsolete
				s.mu.Unlock()
				if n := h.runningNode(); n != nil && !obsolete {
					readers.Go(func() { read(h, n) })
				}
			}
		}
	})
	return func() { cancel(); readers.Wait() }
}

// unnoticedSuccessorScenario elects a successor while the leader still receives what the voters sent before they voted.
// Non-voters and proxies stay with the deposed leader.
func (s *simulation) unnoticedSuccessorScenario() {
	leader, voters, _ := s.membersByRole()
	if leader == nil || len(voters) < 2 {
		return
	}
	delay := s.randomBetween(20*time.Millisecond, s.cluster.timing.HeartbeatTimeout/2)
	for _, h := range s.hosts {
		if h != voters[0] && h != voters[1] {
			s.cluster.net.Delay(voters[0].name, h.name, delay)
			s.cluster.net.Delay(voters[1].name, h.name, delay)
		}
	}
	defer s.startReaders(10 * time.Millisecond)()
	time.Sleep(s.randomBetween(0, 2*delay))
	transport, successor := leader.runningNode().replica.Instance().Transport, voters[0].id
	s.adminOps.Go(func() { // raft's own transfer would let the leader know
		req := raft.TimeoutNowRequest{RPCHeader: transport.RPCHeader()}
		_ = transport.TimeoutNow(successor, "", &req, new(raft.TimeoutNowResponse)) // the reads must be correct either way
	})
	for end := time.Now().Add(5 * delay); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		name := fmt.Sprint("write-", time.Now().UnixNano())
		_, _ = voters[0].runningNode().Acquire(timeoutCtx(10*time.Millisecond), lockCommand(name, name, time.Second, 1), 0)
	}
	s.adminOps.Wait()
}

func TestLinearizableRead_UnnoticedSuccessor_IsNeverStale(t *testing.T) {
	t.Parallel()
	root := dataRoot(t)
	runBubble(t, func(t *testing.T) {
		time.Sleep(time.Until(replica.MinWallClock.AddDate(0, 1, 0)))
		s := newSimulation(t, root, 1, newSimStats())
		defer s.shutdown()
		go s.watchConfigurations()
		for range 5 {
			s.runScenario(scenario{name: t.Name(), run: (*simulation).unnoticedSuccessorScenario})
		}
	})
}
