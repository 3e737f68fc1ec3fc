package raftnode

import (
	"time"
)

// simFault is a temporary fault on one host.
type simFault struct {
	name   string
	inline bool // may be injected on the goroutine that fires the trigger
	inject func(s *simulation, b *simHost, duration time.Duration)
}

// simFaults lists all faults that a simulation can inject.
var simFaults = []simFault{
	{"connection to the leader reset", true, func(s *simulation, b *simHost, _ time.Duration) {
		s.cluster.net.ResetConns(b.name, s.leaderOrOtherHost(b).name)
	}},
	{"all connections reset", true, func(s *simulation, b *simHost, _ time.Duration) {
		for _, o := range s.cluster.otherHostNames(b.testHost) {
			s.cluster.net.ResetConns(b.name, o)
		}
	}},
	{"cut off", true, func(s *simulation, b *simHost, duration time.Duration) {
		s.partition(b)
		time.AfterFunc(duration, func() { s.reconnect(b) })
	}},
	{"not received by others", true, func(s *simulation, b *simHost, duration time.Duration) {
		for _, o := range s.cluster.otherHostNames(b.testHost) {
			s.cluster.net.Cut(b.name, o)
			time.AfterFunc(duration, func() { s.cluster.net.Heal(b.name, o) })
		}
	}},
	{"late responses", true, func(s *simulation, b *simHost, duration time.Duration) {
		for _, o := range s.cluster.otherHostNames(b.testHost) {
			s.cluster.net.Delay(b.name, o, duration/2)
			time.AfterFunc(duration, func() { s.cluster.net.Delay(b.name, o, time.Millisecond) })
		}
	}},
	{"slow write", true, func(_ *simulation, b *simHost, _ time.Duration) { b.stallNextWrite.Store(true) }},
	{"power lost", false, func(s *simulation, b *simHost, duration time.Duration) {
		b.powerCut()
		s.fireTrigger(onOutage, s.randomRunningHost())
		time.AfterFunc(duration, func() { s.runOnMain(b.ensureRunning) })
	}},
	{"leader's power lost", false, func(s *simulation, b *simHost, duration time.Duration) {
		b = s.leaderOrOtherHost(b)
		b.powerCut()
		s.fireTrigger(onOutage, s.randomRunningHost())
		time.AfterFunc(duration, func() { s.runOnMain(b.ensureRunning) })
	}},
	{"leader killed", false, func(s *simulation, b *simHost, duration time.Duration) {
		b = s.leaderOrOtherHost(b)
		b.kill()
		s.fireTrigger(onOutage, s.randomRunningHost())
		time.AfterFunc(duration, func() { s.runOnMain(b.ensureRunning) })
	}},
	{"stopped", false, func(s *simulation, b *simHost, duration time.Duration) {
		b.shutDown()
		s.fireTrigger(onOutage, s.randomRunningHost())
		time.AfterFunc(duration, func() { s.runOnMain(b.ensureRunning) })
	}},
	{"leaves", false, func(s *simulation, b *simHost, duration time.Duration) {
		n := b.testHost.runningNode()
		s.adminOps.Go(func() {
			err := n.Leave(timeoutCtx(15 * time.Second))
			s.tracef("%s has left: %v", b.name, err)
			s.runOnMain(func() {
				if b.testHost.runningNode() == n {
					b.shutDown()
				}
				time.AfterFunc(duration, func() { s.runOnMain(b.ensureRunning) })
			})
		})
	}},
	{"removed by an administrator", false, func(s *simulation, b *simHost, _ time.Duration) {
		n := s.leaderOrOtherHost(b).testHost.runningNode()
		if n == nil {
			return
		}
		id := string(b.id)
		s.adminOps.Go(func() {
			err := n.RemoveMember(timeoutCtx(10*time.Second), id)
			s.tracef("%s was removed: %v", b.name, err)
		})
	}},
	{"a new sidecar joins", false, func(s *simulation, _ *simHost, _ time.Duration) {
		for _, b := range s.hosts {
			if !b.everStarted {
				b.ensureRunning()
				return
			}
		}
	}},
	{"disk wiped", false, func(s *simulation, b *simHost, _ time.Duration) {
		if s.mayLoseDisk(b) {
			b.wipe()
			b.ensureRunning()
		}
	}},
	{"disk reverted", false, func(s *simulation, b *simHost, _ time.Duration) {
		for _, b := range s.hosts {
			if b.backup != nil && !b.rolledBack && s.mayLoseDisk(b) {
				b.rollBackDisk(s.rng.IntN(2) == 0)
				return
			}
		}
	}},
	{"leadership moves", false, func(s *simulation, _ *simHost, _ time.Duration) {
		if l := s.cluster.leader(); l != nil {
			if m := l.runningNode().replica.Instance(); m != nil {
				m.Raft.LeadershipTransfer()
			}
		}
	}},
	{"clock stalls", false, func(_ *simulation, b *simHost, duration time.Duration) {
		b.clock.freeze()
		time.AfterFunc(duration, b.clock.thaw)
	}},
}

// leaderOrOtherHost returns the Raft leader, or another host if there is no leader or b is the leader.
func (s *simulation) leaderOrOtherHost(b *simHost) *simHost {
	l := s.cluster.leader()
	for _, o := range s.hosts {
		if o != b && (o.testHost == l || l == b.testHost && o.testHost.runningNode() != nil) {
			return o
		}
	}
	return s.hosts[(len(b.name)+1)%2]
}

// randomRunningHost returns a random host that is up.
func (s *simulation) randomRunningHost() *simHost {
	for _, k := range s.rng.Perm(len(s.hosts)) {
		if s.hosts[k].downSince.IsZero() {
			return s.hosts[k]
		}
	}
	return s.hosts[0]
}
