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

// older is a copy of a box's disk, made before a start.
type older struct {
	dir      string
	instance string // of the process that started then
	same     bool   // the box runs on the copy, as that process
}

// up starts the box. A start may fail only where the disk is not sound or the cluster is no more.
func (b *box) up() {
	if b.down.IsZero() {
		return
	}
	if b.id == "" {
		b.ledger = b.w.ledger
	}
	b.ran = true
	if _, err := b.tryStart(); err != nil {
		if !b.unsound && !b.obsolete {
			b.s.fail("START: %s does not start again: %v", b.name, err)
			return
		}
		b.s.note("%s is refused: %v", b.name, err)
		b.wipe()
		return
	}
	n := b.host.up()
	b.s.mu.Lock()
	b.id, b.down = n.raftID(), time.Time{}
	b.s.mu.Unlock()
	b.s.note("%s is up", b.name)
}

// went notes that the box is about to go down.
func (b *box) went(how string) {
	n := b.host.up()
	b.logged = n.replica.Member() != nil || n.dir.Membership().Logged
	b.s.mu.Lock()
	b.down = time.Now()
	b.s.mu.Unlock()
	b.s.note("%s %s", b.name, how)
}

func (b *box) powerCut() {
	if b.down.IsZero() {
		b.went("loses its power")
		b.crash()
	}
}

func (b *box) kill() {
	if b.down.IsZero() {
		b.went("is killed")
		b.host.kill()
	}
}

func (b *box) shutDown() {
	if b.down.IsZero() {
		b.went("is stopped")
		b.stop()
	}
}

// wipe gives the box an empty disk.
func (b *box) wipe() {
	b.powerCut()
	b.s.note("%s gets an empty disk", b.name)
	b.w.mu.Lock()
	b.w.copies++
	b.dir = filepath.Join(b.w.root, fmt.Sprintf("%s-%d", b.name, b.w.copies))
	b.w.mu.Unlock()
	b.s.mu.Lock()
	if b.id != "" {
		b.s.wiped[b.id] = b.down
	}
	b.unsound, b.obsolete, b.older, b.id = false, false, nil, ""
	b.s.mu.Unlock()
	b.fatals = make(chan error, 8)
}

// bury ends the processes that said that they must not go on.
func (s *search) bury() {
	for _, b := range s.boxes {
		select {
		case err := <-b.fatals:
			if b.unsound || b.obsolete {
				s.note("%s ends, as it should: %v", b.name, err)
				b.wipe()
				continue
			}
			s.fail("FATAL: %s: %v", b.name, err)
		default:
		}
	}
}

func (b *box) isDown() bool {
	b.s.mu.Lock()
	defer b.s.mu.Unlock()
	return !b.down.IsZero()
}

// configuration returns the latest configuration that was committed.
func (s *search) configuration() raft.Configuration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.known
}

// observe makes the box tell of its events.
func (b *box) observe(d *Deps) {
	d.Recorder = informer{b: b}
	d.spy = replica.Spy{
		Applied: func(l *raft.Log, st *lease.State) { b.applied(b.ledger, l, st) },
		Restored: func(st *lease.State) {
			b.w.mu.Lock()
			b.w.restores++
			b.w.mu.Unlock()
			b.ledger.digest(b.name, st)
			b.s.happened(onRestore, b)
		},
	}
}

// watchConfigurations keeps the latest committed configuration, and notes who was alive when each
// came into a log.
func (s *search) watchConfigurations() {
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-s.over:
			return
		}
		for _, b := range s.boxes {
			n := b.host.up()
			if n == nil || n.replica.Member() == nil {
				continue
			}
			c, index := n.replica.Member().Configuration()
			s.mu.Lock()
			if b.obsolete {
				s.mu.Unlock()
				continue
			}
			if !slices.Equal(s.recent[b.name].Servers, c.Servers) {
				s.recent[b.name] = c
				if n.replica.Member().IsRaftLeader() && !b.unsound {
					s.made[fmt.Sprint(c.Servers)] = made{time.Now(), s.lately()}
					s.trace = append(s.trace, fmt.Sprintf("%9.3f %s has the configuration %s, alive %d", time.Since(s.begun).Seconds(),
						b.name, s.text(c), len(s.lately())))
				}
			}
			if index != replica.Pending && index > s.newest {
				s.newest, s.known = index, c
			}
			s.mu.Unlock()
		}
	}
}

// lately returns the nodes that can be reached or could be while the leader asked who would vote.
// s.mu is held.
func (s *search) lately() map[raft.ServerID]bool {
	alive, within := map[raft.ServerID]bool{}, 2*s.w.timing.LeaderLease+50*time.Millisecond
	for _, b := range s.boxes {
		if b.reachable(within) {
			alive[b.id] = true
		}
	}
	for id, down := range s.wiped {
		if time.Since(down) < within {
			alive[id] = true
		}
	}
	return alive
}

func (s *search) text(c raft.Configuration) string {
	var all []string
	for _, one := range c.Servers {
		name := string(one.ID)[:4]
		for _, b := range s.boxes {
			if b.id == one.ID {
				name = b.name
			}
		}
		if one.Suffrage != raft.Voter {
			name = "(" + name + ")"
		}
		all = append(all, name)
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// majority tells whether most of the voters are among the given nodes.
func majority(c raft.Configuration, alive map[raft.ServerID]bool) bool {
	n := 0
	for _, one := range c.Servers {
		if one.Suffrage == raft.Voter && alive[one.ID] {
			n++
		}
	}
	return 2*n > replica.CountVoters(c)
}

// soundNow returns the nodes that run on sound disks and can be reached.
func (s *search) soundNow() map[raft.ServerID]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	alive := map[raft.ServerID]bool{}
	for _, b := range s.boxes {
		if !b.unsound && !b.obsolete && b.reachable(0) {
			alive[b.id] = true
		}
	}
	return alive
}

// state describes every box.
func (s *search) state() string {
	var t strings.Builder
	for _, b := range s.boxes {
		n := b.host.up()
		if n == nil {
			fmt.Fprintf(&t, "  %s: down\n", b.name)
			continue
		}
		m := n.replica.Member()
		if m == nil {
			fmt.Fprintf(&t, "  %s: no member; ready %v %s\n", b.name, n.Status().Ready, n.Status().NotReady)
			continue
		}
		logs, _, _ := n.dir.RaftStores()
		first, _ := logs.FirstIndex()
		last, _ := logs.LastIndex()
		c, _ := m.Configuration()
		fmt.Fprintf(&t,
			"  %s: %s, term %d, last index %d, commit %d, applied %d; on disk: snapshot %s, log %d to %d; %s; %s\n", b.name, m.Raft.State(),
			m.Raft.CurrentTerm(), m.Raft.LastIndex(), m.Raft.CommitIndex(), n.replica.Applied(),
			m.Raft.Stats()["last_snapshot_index"], first, last, s.text(c), n.Status().NotReady)
	}
	return t.String()
}
