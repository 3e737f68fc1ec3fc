package raftnode

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

const (
	blackHoleMTU   = 3500             // bytes; fits pings and the cluster view, but not largeLockCommand
	replaceTimeout = 40 * time.Second // for a non-voter to replace a voter that replication cannot reach
)

// largeLockCommand returns an acquire whose log entry is larger than blackHoleMTU.
func largeLockCommand(name string) lease.Command {
	c := lockCommand(name, name, time.Second, 1)
	c.Metadata = []lease.MetadataPair{{Key: "k", Value: strings.Repeat("x", 4000)}}
	return c
}

// acquireLargeLocks runs clients that acquire large locks on the given hosts until stop is called.
func (s *simulation) acquireLargeLocks(at ...*simHost) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	for _, b := range at {
		clients.Go(func() {
			for ctx.Err() == nil {
				if n := b.testHost.runningNode(); n != nil {
					name := fmt.Sprintf("large-%s-%d", b.name, time.Now().UnixMilli()) // its lease must be new
					_, _ = n.Acquire(timeoutCtx(2*time.Second), largeLockCommand(name), 0)
				}
				time.Sleep(200 * time.Millisecond)
			}
		})
	}
	return func() { cancel(); clients.Wait() }
}

// limitMTU makes one direction of a link drop all large messages.
func (s *simulation) limitMTU(from, to *simHost) {
	s.cluster.net.LimitMTU(from.name, to.name, blackHoleMTU)
}

// mtuBlackHoleScenario makes the links between the Raft leader and one or two other voters drop large messages. If
// replication then cannot reach a quorum, large requests toward the leader are still let through, because no node
// could serve otherwise. That would take a path that drops packets below 1280 bytes in both directions, and the
// cluster requires a better network than that.
func (s *simulation) mtuBlackHoleScenario() {
	leader, others, _ := s.membersByRole()
	if leader == nil || len(others) < 2 {
		return
	}
	far := others[:1+s.rng.IntN(2)]
	for _, b := range far {
		s.limitMTU(leader, b)
		if 2*len(far) < len(others)+1 {
			s.limitMTU(b, leader)
		}
	}
	when := fmt.Sprintf("only small messages pass from %s to %d others", leader.name, len(far))
	s.tracef("%s", when)
	defer s.acquireLargeLocks(others...)()
	time.Sleep(s.randomBetween(0, 5*time.Second))
	s.mustServeOnEveryNode(when, func(string) bool { return true })
}

// closedPortScenario refuses all new connections to one voter, usually the Raft leader, and restarts other nodes.
func (s *simulation) closedPortScenario() {
	leader, others, nonVoters := s.membersByRole()
	if leader == nil || len(others) < 2 {
		return
	}
	voters := append([]*simHost{leader}, others...)
	k := max(0, s.rng.IntN(5)-2)
	shut := voters[k]
	for _, o := range s.cluster.otherHostNames(shut.testHost) {
		s.cluster.net.RejectDials(o, shut.name)
	}
	when := "no node can connect to " + shut.name
	s.tracef("%s", when)
	for i, b := range slices.Concat(slices.Delete(voters, k, k+1), nonVoters) {
		if i == 0 || s.rng.IntN(3) > 0 { // the fault goes unnoticed for a while unless a node reconnects
			b.shutDown()
			time.Sleep(s.randomBetween(0, 2*time.Second))
			b.ensureRunning()
		}
	}
	s.mustServeOnEveryNode(when, func(message string) bool { return strings.Contains(message, shut.name) })
}

// blockedReplicationScenario keeps large log entries from reaching a voter. A non-voter must replace it.
func (s *simulation) blockedReplicationScenario() {
	leader, others, _ := s.membersByRole()
	if leader == nil || len(others) < 2 {
		return
	}
	behind := others[0]
	for _, b := range s.hosts {
		if b != behind {
			s.limitMTU(b, behind)
		}
	}
	when := "the log does not reach " + behind.name
	s.tracef("%s", when)
	defer s.acquireLargeLocks(leader, others[1])()
	for begin := time.Now(); replica.IsVoter(s.committedConfig(), behind.id); time.Sleep(50 * time.Millisecond) {
		if time.Since(begin) > replaceTimeout {
			s.errorf("NOT REPLACED: %s for %v, and it votes\n%s", when, time.Since(begin), s.describeHosts())
			return
		}
	}
	s.mustServeOnEveryNode(when, func(string) bool { return true })
}
