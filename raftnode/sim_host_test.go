package raftnode

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// diskBackup is a copy of a host's disk, taken just before the host started.
type diskBackup struct {
	dir         string
	instance    string // identity of the process that started then
	sameProcess bool   // the host runs on the copy with that identity
}

// ensureRunning starts the host if it is down. The start may fail only if the disk was rolled back or the cluster was
// replaced.
func (b *simHost) ensureRunning() {
	if b.downSince.IsZero() {
		return
	}
	if b.id == "" {
		b.appliedLog = b.cluster.appliedLog
	}
	b.everStarted = true
	if _, err := b.tryStart(); err != nil {
		if !b.rolledBack && !b.obsolete {
			b.sim.errorf("START: %s does not start again: %v", b.name, err)
			return
		}
		b.sim.tracef("%s is rejected: %v", b.name, err)
		b.wipe()
		return
	}
	n := b.testHost.runningNode()
	b.sim.mu.Lock()
	b.id, b.downSince = n.raftID(), time.Time{}
	b.sim.mu.Unlock()
	b.sim.tracef("%s is up", b.name)
}

// markDown records that the host is about to go down.
func (b *simHost) markDown(how string) {
	n := b.testHost.runningNode()
	b.hasLog = n.replica.Instance() != nil || n.dataDir.Membership().LogInitialized
	b.sim.mu.Lock()
	b.downSince = time.Now()
	b.sim.mu.Unlock()
	b.sim.tracef("%s %s", b.name, how)
}

func (b *simHost) powerCut() {
	if b.downSince.IsZero() {
		b.markDown("loses its power")
		b.crash()
	}
}

func (b *simHost) kill() {
	if b.downSince.IsZero() {
		b.markDown("is killed")
		b.testHost.kill()
	}
}

func (b *simHost) shutDown() {
	if b.downSince.IsZero() {
		b.markDown("is stopped")
		b.stop()
	}
}

// wipe gives the host an empty disk.
func (b *simHost) wipe() {
	b.powerCut()
	b.sim.tracef("%s gets an empty disk", b.name)
	b.cluster.mu.Lock()
	b.cluster.copies++
	b.dir = filepath.Join(b.cluster.root, fmt.Sprintf("%s-%d", b.name, b.cluster.copies))
	b.cluster.mu.Unlock()
	b.sim.mu.Lock()
	if b.id != "" {
		b.sim.wipedAt[b.id] = b.downSince
	}
	b.rolledBack, b.obsolete, b.backup, b.id = false, false, nil, ""
	b.sim.mu.Unlock()
	b.fatalErrs = make(chan error, 8)
}

// reapFailedHosts handles fatal errors. It wipes hosts that were expected to fail, and fails the test for any other.
func (s *simulation) reapFailedHosts() {
	for _, b := range s.hosts {
		select {
		case err := <-b.fatalErrs:
			if b.rolledBack || b.obsolete {
				s.tracef("%s exits, as expected: %v", b.name, err)
				b.wipe()
				continue
			}
			s.errorf("FATAL: %s: %v", b.name, err)
		default:
		}
	}
}

func (b *simHost) isDown() bool {
	b.sim.mu.Lock()
	defer b.sim.mu.Unlock()
	return !b.downSince.IsZero()
}

// committedConfig returns the latest committed Raft configuration.
func (s *simulation) committedConfig() raft.Configuration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.committed
}

// installHooks makes the host's node report its events to the simulation.
func (b *simHost) installHooks(d *Deps) {
	d.Recorder = triggerRecorder{b: b}
	d.testHooks = replica.TestHooks{
		AfterApply: func(l *raft.Log, st *lease.State) { b.recordApplied(b.appliedLog, l, st) },
		AfterRestore: func(st *lease.State) {
			b.cluster.mu.Lock()
			b.cluster.restores++
			b.cluster.mu.Unlock()
			b.appliedLog.checkDigest(b.name, st)
			b.sim.fireTrigger(onRestore, b)
		},
	}
}

// watchConfigurations tracks the latest committed configuration, and records which nodes were alive when each
// configuration was appended to a log.
func (s *simulation) watchConfigurations() {
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-s.done:
			return
		}
		for _, b := range s.hosts {
			n := b.testHost.runningNode()
			if n == nil || n.replica.Instance() == nil {
				continue
			}
			c, index := n.replica.Instance().Configuration()
			s.mu.Lock()
			if b.obsolete {
				s.mu.Unlock()
				continue
			}
			if !slices.Equal(s.latestConfigs[b.name].Servers, c.Servers) {
				s.latestConfigs[b.name] = c
				if n.replica.Instance().IsRaftLeader() && !b.rolledBack {
					s.configOrigins[fmt.Sprint(c.Servers)] = configOrigin{time.Now(), s.recentlyReachable()}
					s.trace = append(s.trace, fmt.Sprintf("%9.3f %s has the configuration %s, alive %d", time.Since(s.startedAt).Seconds(),
						b.name, s.formatConfig(c), len(s.recentlyReachable())))
				}
			}
			if index != replica.UncommittedConfigIndex && index > s.committedIndex {
				s.committedIndex, s.committed = index, c
			}
			s.mu.Unlock()
		}
	}
}

// recentlyReachable returns the nodes that are reachable now or were while the leader checked the future voters. The
// caller must hold s.mu.
func (s *simulation) recentlyReachable() map[raft.ServerID]bool {
	alive, within := map[raft.ServerID]bool{}, 2*s.cluster.timing.LeaderLeaseTimeout+50*time.Millisecond
	for _, b := range s.hosts {
		if b.wasReachableWithin(within) {
			alive[b.id] = true
		}
	}
	for id, down := range s.wipedAt {
		if time.Since(down) < within {
			alive[id] = true
		}
	}
	return alive
}

func (s *simulation) formatConfig(c raft.Configuration) string {
	var all []string
	for _, server := range c.Servers {
		name := string(server.ID)[:4]
		for _, b := range s.hosts {
			if b.id == server.ID {
				name = b.name
			}
		}
		if server.Suffrage != raft.Voter {
			name = "(" + name + ")"
		}
		all = append(all, name)
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// hasQuorum reports whether the given nodes include a quorum of the voters in c.
func hasQuorum(c raft.Configuration, alive map[raft.ServerID]bool) bool {
	n := 0
	for _, server := range c.Servers {
		if server.Suffrage == raft.Voter && alive[server.ID] {
			n++
		}
	}
	return 2*n > replica.CountVoters(c)
}

// intactAndReachable returns the reachable nodes whose disks are intact.
func (s *simulation) intactAndReachable() map[raft.ServerID]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	alive := map[raft.ServerID]bool{}
	for _, b := range s.hosts {
		if !b.rolledBack && !b.obsolete && b.wasReachableWithin(0) {
			alive[b.id] = true
		}
	}
	return alive
}

// describeHosts formats the state of every host.
func (s *simulation) describeHosts() string {
	var t strings.Builder
	for _, b := range s.hosts {
		n := b.testHost.runningNode()
		if n == nil {
			fmt.Fprintf(&t, "  %s: down\n", b.name)
			continue
		}
		m := n.replica.Instance()
		if m == nil {
			fmt.Fprintf(&t, "  %s: no member; ready %v %s\n", b.name, n.Status().Ready, n.Status().NotReadyReason)
			continue
		}
		logs, _, _ := n.dataDir.RaftStores()
		first, _ := logs.FirstIndex()
		last, _ := logs.LastIndex()
		c, _ := m.Configuration()
		fmt.Fprintf(&t,
			"  %s: %s, term %d, last index %d, commit %d, applied %d; on disk: snapshot %s, log %d to %d; %s; %s\n", b.name, m.Raft.State(),
			m.Raft.CurrentTerm(), m.Raft.LastIndex(), m.Raft.CommitIndex(), n.replica.LastCommandIndex(),
			m.Raft.Stats()["last_snapshot_index"], first, last, s.formatConfig(c), n.Status().NotReadyReason)
	}
	return t.String()
}
