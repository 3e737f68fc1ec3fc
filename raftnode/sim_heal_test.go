package raftnode

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// heal undoes all network and clock faults.
func (s *simulation) heal() {
	s.cluster.net.HealAll()
	for _, a := range s.hosts {
		s.mu.Lock()
		a.partitionedSince = time.Time{}
		s.mu.Unlock()
		a.clock.thaw()
		a.stallNextWrite.Store(false)
		for _, b := range s.cluster.otherHostNames(a.testHost) {
			s.cluster.net.Delay(a.name, b, time.Millisecond)
		}
	}
}

// pickHostsToCrash chooses hosts that stay down for now, such that a quorum of voters keeps running.
func (s *simulation) pickHostsToCrash() map[*simHost]bool {
	c := s.committedConfig()
	dead := map[*simHost]bool{}
	if s.rng.IntN(4) == 0 {
		return dead
	}
	can := map[raft.ServerID]bool{}
	for _, b := range s.hosts {
		if !b.rolledBack && !b.obsolete && b.id != "" {
			can[b.id] = true
		}
	}
	order := s.rng.Perm(len(s.hosts))
	if l := s.cluster.leader(); l != nil && s.rng.IntN(2) == 0 {
		for i, k := range order {
			if s.hosts[k].testHost == l {
				order[0], order[i] = order[i], order[0]
			}
		}
	}
	for _, k := range order {
		b := s.hosts[k]
		if b.id == "" || !can[b.id] {
			continue
		}
		can[b.id] = false
		if !hasQuorum(c, can) {
			can[b.id] = true
			continue
		}
		dead[b] = true
		if s.rng.IntN(2) == 0 {
			break
		}
	}
	return dead
}

// restartAllExcept crashes the hosts in dead, heals the network, and starts every other host that has run before. A
// node that was down may therefore have to do without the nodes that know what it missed.
func (s *simulation) restartAllExcept(dead map[*simHost]bool) {
	for _, b := range s.hosts {
		if dead[b] {
			b.powerCut()
		}
	}
	s.heal()
	for _, b := range s.hosts {
		if !dead[b] && b.everStarted && !b.obsolete {
			b.ensureRunning()
		}
	}
}

// restartIfQuorumLossExcused looks for a configuration that needs hosts which are down now but were alive when it was
// created. If there is one, it restarts all hosts and returns true. Otherwise the cluster must serve without them. A
// configuration that has since been superseded does not count.
func (s *simulation) restartIfQuorumLossExcused() bool {
	alive := s.intactAndReachable()
	for _, b := range s.hosts {
		n := b.testHost.runningNode()
		if n == nil || n.replica.Instance() == nil || b.obsolete {
			continue
		}
		c, index := n.replica.Instance().Configuration()
		s.mu.Lock()
		replaced, how := index != replica.UncommittedConfigIndex && index < s.committedIndex, s.configOrigins[fmt.Sprint(c.Servers)]
		s.mu.Unlock()
		if replaced || hasQuorum(c, alive) {
			continue
		}
		if how.alive != nil && !hasQuorum(c, how.alive) {
			s.errorf("STALE HEALTH: %s made at %v needs voters that were dead", s.formatConfig(c), how.at.Sub(s.startedAt))
			return false
		}
		s.tracef("excused: %s needs %s", b.name, s.formatConfig(c))
		s.stats.add("excuses", 1)
		s.restartAllExcept(nil)
		s.needsRecovery = !hasQuorum(c, s.intactNodes())
		return true
	}
	return false
}

// intactNodes returns the nodes whose disks are intact.
func (s *simulation) intactNodes() map[raft.ServerID]bool {
	all := map[raft.ServerID]bool{}
	for _, b := range s.hosts {
		if !b.rolledBack && !b.obsolete {
			all[b.id] = true
		}
	}
	return all
}

// runHealPhase checks that a cluster without faults serves requests, catches up, and replaces a dead voter.
func (s *simulation) runHealPhase() {
	time.Sleep(6 * time.Second) // all leases expire, so the cluster is idle
	s.reapFailedHosts()
	if s.rng.IntN(2) == 0 { // restart the crashed hosts and crash others
		s.restartAllExcept(s.pickHostsToCrash())
		if !s.mustServe("after the dead have returned", 30*time.Second) {
			return
		}
	}
	s.restartAllExcept(nil)
	if !s.mustCatchUp(25 * time.Second) {
		return
	}
	if s.rng.IntN(2) == 0 {
		s.mustReplaceVoter()
	}
	s.mustBeFree()
}

// mustCatchUp checks that every member applies all committed entries.
func (s *simulation) mustCatchUp(limit time.Duration) bool {
	begin := time.Now()
	for time.Since(begin) < limit {
		s.reapFailedHosts()
		at := map[uint64]bool{}
		for _, b := range s.hosts {
			n := b.testHost.runningNode()
			if n == nil || b.obsolete {
				continue
			}
			if n.Status().Leader == nil {
				at[0], at[1] = true, true
				break
			}
			if n.replica.Instance() != nil {
				at[n.replica.LastCommandIndex()] = true
			}
		}
		if len(at) == 1 {
			s.tracef("all have caught up, after %v", time.Since(begin))
			return true
		}
		time.Sleep(10 * time.Millisecond)
	}
	s.errorf("BEHIND: not every node catches up within %v\n%s", limit, s.describeHosts())
	return false
}

// mustReplaceVoter crashes a voter while a healthy non-voter exists, and checks that the voter is replaced.
func (s *simulation) mustReplaceVoter() {
	time.Sleep(3 * time.Second)
	c := s.committedConfig()
	alive := s.intactAndReachable()
	for _, server := range c.Servers {
		if !alive[server.ID] {
			return // a replacement is already due
		}
	}
	if replica.CountVoters(c) != simVoters || len(c.Servers) == simVoters {
		return
	}
	for _, k := range s.rng.Perm(len(s.hosts)) {
		b := s.hosts[k]
		if !b.downSince.IsZero() || !replica.IsVoter(c, b.id) {
			continue
		}
		b.powerCut()
		s.stats.add("replacements", 1)
		begin := time.Now()
		for time.Since(begin) < 40*time.Second {
			if !replica.IsVoter(s.committedConfig(), b.id) {
				s.tracef("%s was replaced after %v", b.name, time.Since(begin))
				break
			}
			time.Sleep(50 * time.Millisecond)
		}
		if now := s.committedConfig(); replica.IsVoter(now, b.id) {
			s.errorf("NOT REPLACED: %s is dead for %v, and votes: %s\n%s", b.name, time.Since(begin), s.formatConfig(now), s.describeHosts())
		}
		b.ensureRunning()
		return
	}
}
