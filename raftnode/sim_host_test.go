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
func (h *simHost) ensureRunning() {
	if h.downSince.IsZero() {
		return
	}
	if h.id == "" {
		h.appliedLog = h.cluster.appliedLog
	}
	h.everStarted = true
	if _, err := h.tryStart(); err != nil {
		if !h.rolledBack && !h.obsolete {
			h.sim.errorf("START: %s does not start again: %v", h.name, err)
			return
		}
		h.sim.tracef("%s is rejected: %v", h.name, err)
		h.wipe()
		return
	}
	n := h.testHost.runningNode()
	h.sim.mu.Lock()
	h.id, h.downSince = n.raftID(), time.Time{}
	h.sim.mu.Unlock()
	h.sim.tracef("%s is up", h.name)
}

// markDown records that the host is about to go down.
func (h *simHost) markDown(how string) {
	n := h.testHost.runningNode()
	h.hasLog = n.replica.Instance() != nil || n.dataDir.Membership().LogInitialized
	h.sim.mu.Lock()
	h.downSince = time.Now()
	h.sim.mu.Unlock()
	h.sim.tracef("%s %s", h.name, how)
}

func (h *simHost) powerCut() {
	if h.downSince.IsZero() {
		h.markDown("loses its power")
		h.crash()
	}
}

func (h *simHost) kill() {
	if h.downSince.IsZero() {
		h.markDown("is killed")
		h.testHost.kill()
	}
}

func (h *simHost) shutDown() {
	if h.downSince.IsZero() {
		h.markDown("is stopped")
		h.stop()
	}
}

// wipe gives the host an empty disk.
func (h *simHost) wipe() {
	h.powerCut()
	h.sim.tracef("%s gets an empty disk", h.name)
	h.cluster.mu.Lock()
	h.cluster.copies++
	h.dir = filepath.Join(h.cluster.root, fmt.Sprintf("%s-%d", h.name, h.cluster.copies))
	h.cluster.mu.Unlock()
	h.sim.mu.Lock()
	if h.id != "" {
		h.sim.wipedAt[h.id] = h.downSince
	}
	h.rolledBack, h.obsolete, h.backup, h.id = false, false, nil, ""
	h.sim.mu.Unlock()
	h.fatalErrs = make(chan error, 8)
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

func (h *simHost) isDown() bool {
	h.sim.mu.Lock()
	defer h.sim.mu.Unlock()
	return !h.downSince.IsZero()
}

// committedConfig returns the latest committed Raft configuration.
func (s *simulation) committedConfig() raft.Configuration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.committed
}

// installHooks makes the host's node report its events to the simulation.
func (h *simHost) installHooks(d *Deps) {
	d.Recorder = triggerRecorder{b: h}
	d.testHooks = replica.TestHooks{
		AfterApply: func(l *raft.Log, st *lease.State) { h.recordApplied(h.appliedLog, l, st) },
		AfterRestore: func(st *lease.State) {
			h.cluster.mu.Lock()
			h.cluster.restores++
			h.cluster.mu.Unlock()
			h.appliedLog.checkDigest(h.name, st)
			h.sim.fireTrigger(onRestore, h)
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
				if n.replica.Instance().InLeaderState() && !b.rolledBack {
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
