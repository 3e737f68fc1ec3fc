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
	degradedServeTimeout = 15 * time.Second // for every node to serve during a persistent fault
	busyCatchUpTimeout   = time.Minute      // for a member to catch up with a busy cluster; a snapshot may take 20s
)

// persistentFaultScenarios are scenarios in which one fault persists. Every node that can reach a quorum by any route
// must keep serving.
var persistentFaultScenarios = []scenario{
	{"a machine stays dead, and others start again", false, (*simulation).deadMachineScenario},
	{"a link to the Raft leader stays cut", false, (*simulation).cutLinkScenario},
	{"a disk stays slow", false, (*simulation).slowDiskScenario},
	{"a member returns to a busy cluster", false, (*simulation).busyCatchUpScenario},
	{"links to the Raft leader pass small messages only", false, (*simulation).mtuBlackHoleScenario},
	{"a peer port takes no connections", false, (*simulation).closedPortScenario},
	{"the log does not reach a voter", true, (*simulation).blockedReplicationScenario},
}

// mustServeOnEveryNode checks that every running node grants a lock, is ready, and reports the fault accurately.
func (s *simulation) mustServeOnEveryNode(when string, isAccurate func(message string) bool) {
	s.reapFailedHosts()
	begin := time.Now()
	var all sync.WaitGroup
	for _, b := range s.hosts {
		n := b.testHost.runningNode()
		if n == nil || b.rolledBack || b.obsolete {
			continue
		}
		all.Go(func() {
			missing := func() (missing []string) {
				name := fmt.Sprintf("partial-%s-%d", b.name, time.Now().UnixNano())
				out, err := n.Acquire(timeoutCtx(5*time.Second), lockCommand(name, name, time.Second, 1), 0)
				if err != nil || out.State != lease.ClaimHolding {
					missing = append(missing, fmt.Sprintf("grants no lock (%s, %v)", out.Code, err))
				}
				st := n.Status()
				if !st.Ready {
					missing = append(missing, "is not ready")
				}
				if message := strings.Join(append(st.Health.Notes, st.Health.Text()), "; "); !isAccurate(message) {
					missing = append(missing, "message: "+message)
				}
				return missing
			}
			problems := missing()
			for ; len(problems) > 0 && time.Since(begin) < degradedServeTimeout; problems = missing() {
				time.Sleep(100 * time.Millisecond)
			}
			if len(problems) > 0 {
				s.errorf("PARTIAL: %s, after %v, %s %s\n%s", when, time.Since(begin), b.name, strings.Join(problems, ", "), s.describeHosts())
			}
		})
	}
	all.Wait()
	s.tracef("each sidecar serves while %s, after %v", when, time.Since(begin))
}

// deadMachineScenario crashes a voter and restarts some of the other nodes.
func (s *simulation) deadMachineScenario() {
	leader, others, nonVoters := s.membersByRole()
	if leader == nil || len(others) < 2 {
		return
	}
	voters := append([]*simHost{leader}, others...)
	k := s.rng.IntN(len(voters))
	dead := voters[k]
	dead.powerCut()
	time.Sleep(s.randomBetween(0, 20*time.Second))
	for _, b := range slices.Concat(slices.Delete(voters, k, k+1), nonVoters) {
		if s.rng.IntN(2) == 0 {
			b.shutDown()
			time.Sleep(s.randomBetween(0, 2*time.Second))
			b.ensureRunning()
		}
	}
	s.mustServeOnEveryNode(dead.name+" is dead", func(message string) bool { return strings.Contains(message, dead.name) })
}

// cutLinkScenario cuts the link between the Raft leader and another member.
func (s *simulation) cutLinkScenario() {
	leader, others, nonVoters := s.membersByRole()
	if leader == nil || len(others) < 2 {
		return
	}
	cut := slices.Concat(others, nonVoters)[s.rng.IntN(len(others)+len(nonVoters))]
	s.tracef("the link between %s and %s is cut", leader.name, cut.name)
	s.cluster.net.Partition(leader.name, cut.name)
	time.Sleep(s.randomBetween(0, 5*time.Second))
	s.mustServeOnEveryNode("the link between "+leader.name+" and "+cut.name+" is cut", func(message string) bool {
		return s.cluster.leader() != leader.testHost || strings.Contains(message, cut.name)
	})
}

// slowDiskScenario makes each sync of a voter's disk slow.
func (s *simulation) slowDiskScenario() {
	leader, others, _ := s.membersByRole()
	if leader == nil || len(others) == 0 {
		return
	}
	slow := append([]*simHost{leader}, others...)[s.rng.IntN(len(others)+1)]
	takes := s.randomBetween(20*time.Millisecond, 300*time.Millisecond)
	s.tracef("each sync of %s takes %v", slow.name, takes)
	slow.disk.extraLatency.Store(int64(takes))
	time.Sleep(s.randomBetween(0, 5*time.Second))
	s.mustServeOnEveryNode("the disk of "+slow.name+" is slow", func(string) bool { return true })
	slow.disk.extraLatency.Store(0)
}

// busyCatchUpScenario reconnects a member that needs a snapshot, over a link so slow that the cluster produces the
// next snapshot before the transfer finishes.
func (s *simulation) busyCatchUpScenario() {
	leader, others, _ := s.membersByRole()
	if leader == nil || len(others) < 2 {
		return
	}
	behind := others[0]
	s.cluster.fillWithLargeLocks(100, 100*time.Second) // longer than the partition plus busyCatchUpTimeout
	s.limitInboundBandwidth(behind, 60_000)
	defer s.limitInboundBandwidth(behind, 0)
	ctx, stop := context.WithCancel(context.Background())
	var load sync.WaitGroup
	load.Go(func() { others[1].runLockLoad(ctx, fmt.Sprint("busy-", time.Now().UnixNano()), 40*time.Millisecond) })
	defer func() { stop(); load.Wait() }()
	s.partition(behind)
	time.Sleep(s.randomBetween(10*time.Second, 25*time.Second))
	s.reconnect(behind)
	if !replica.IsVoter(s.committedConfig(), behind.id) {
		return
	}
	begin := time.Now()
	for ; time.Since(begin) < busyCatchUpTimeout; time.Sleep(10 * time.Millisecond) {
		l := s.cluster.leader()
		if l != nil && behind.testHost.runningNode().replica.LastCommandIndex()+50 > l.runningNode().replica.LastCommandIndex() {
			s.tracef("%s has caught up with a busy cluster after %v", behind.name, time.Since(begin))
			return
		}
	}
	s.errorf("BEHIND: %s did not catch up with a busy cluster within %v\n%s", behind.name, busyCatchUpTimeout, s.describeHosts())
}

// limitInboundBandwidth limits what a host receives, in bytes per second. A rate of 0 removes the limit.
func (s *simulation) limitInboundBandwidth(b *simHost, rate int) {
	for _, o := range s.cluster.otherHostNames(b.testHost) {
		s.cluster.net.LimitBandwidth(o, b.name, rate)
	}
}
