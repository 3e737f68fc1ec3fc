package recovery

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Recovered is the result of a recovery.
type Recovered struct {
	ClusterID string      // the new one
	Replaced  string      // the cluster ID before
	Token     lease.Token // all later fencing tokens are greater; 0 if the group never granted one
}

// Run turns the data directory of a stopped node into a group of one, after its group has lost
// most of its voters for good. It calls ask with a description of the directory. If ask returns an
// error, nothing changes. It also calls ask for a directory that it refuses: see [Survivor]. If a
// recovery was interrupted, Run calls ask and continues where that recovery stopped. release is the
// version of this build.
//
// All entries of the log count as committed. Entries that the lost majority committed and that this
// directory lacks are lost. Among several survivors, choose the one with the highest Term, then the
// highest Index: it has the most entries.
//
// The directory gets a new cluster ID, so that the members of the old group are refused. A single
// write adds a configuration of this node alone to its log. If the group ever had a Raft leader,
// the write also adds a command that raises fencing tokens above all that the old group granted.
// Leases keep their remaining time, because cluster time has stood still.
func Run(dir, release string, ask func(Survivor) error) (Recovered, error) {
	var failed error
	d, err := store.OpenOffline(dir, store.Options{Fatal: func(err error) { failed = err }, Release: release})
	if err != nil {
		return Recovered{}, err
	}
	done, err := recoverDir(d, ask)
	if failed != nil {
		err = failed // the first error
	}
	return done, errors.Join(err, d.Close())
}

func recoverDir(d *store.Dir, ask func(Survivor) error) (Recovered, error) {
	p, err := Replay(d)
	if err != nil {
		return Recovered{}, err
	}
	s := p.survivor(d)
	r := recoveryEntries{id: s.ID, now: time.Now()}
	if s.Refusal = s.recoverable(); s.Refusal == nil {
		s.Refusal = r.prepare(p)
	}
	if err := cmp.Or(ask(s), s.Refusal); err != nil {
		return Recovered{}, err
	}
	done := Recovered{Replaced: s.ClusterID, Token: s.Token} // an interrupted recovery may have added its entries
	done.ClusterID, err = d.Recover(newClusterID(s.ID), func(term, index uint64) []*raft.Log {
		done.Token = r.floor
		return r.entries(term, index)
	})
	return done, err
}

// Survivor describes the data directory of a stopped node, so that an operator can compare several.
type Survivor struct {
	Dir       string
	ID        string
	ClusterID string
	Replaced  []string // cluster IDs from before earlier recoveries, newest first
	By        string   // the cluster that replaced this one by a recovery, if this node knows it
	Other     string   // the cluster of another group that ran in the place of this one when the node last looked

	Term, Index uint64          // of the last entry; compare survivors by them
	Written     time.Time       // when the Raft leader wrote that entry; zero if unknown
	Members     []peers.Sidecar // of the newest configuration in the log: ID, Role, and Name and Address where last known

	Counts lease.Counts
	Token  lease.Token // the last one granted, as far as this directory knows

	Unfinished bool  // a recovery of this directory was interrupted
	Refusal    error // why this directory cannot be recovered; nil if it can
}

// Log is the result of replaying the log of a directory.
type Log struct {
	State       *lease.State // after the last entry
	term, index uint64       // of the last entry
	conf        raft.Configuration
	written     time.Time
}

// Replay applies the newest snapshot of a directory and all log entries after it. It returns an
// error for the first damaged entry.
func Replay(d *store.Dir) (*Log, error) {
	p := &Log{State: lease.New()}
	if err := p.restore(d); err != nil {
		return nil, err
	}
	_, _, logs := d.RaftStores()
	first, err := logs.FirstIndex()
	if err != nil {
		return nil, err
	}
	last, err := logs.LastIndex()
	if err != nil {
		return nil, err
	}
	for i := max(first, p.index+1); i <= last && last > 0; i++ {
		var entry raft.Log
		if err := logs.GetLog(i, &entry); err != nil {
			return nil, err
		}
		if err := p.apply(&entry); err != nil {
			return nil, err
		}
	}
	if err := p.State.Check(); err != nil {
		return nil, fmt.Errorf("%s: the log leads to an invalid state (%w): use another survivor", d.Path(), err)
	}
	return p, nil
}

func (p *Log) restore(d *store.Dir) error {
	snapshots, err := d.Snapshots()
	if err != nil {
		return err
	}
	list, err := snapshots.List()
	if err != nil || len(list) == 0 {
		return err
	}
	meta, src, err := snapshots.Open(list[0].ID)
	if err != nil {
		return err
	}
	p.State, err = lease.Restore(src)
	if err := errors.Join(err, src.Close()); err != nil {
		return fmt.Errorf("%s: the snapshot cannot be used: %w", d.Path(), err)
	}
	p.term, p.index, p.conf = meta.Term, meta.Index, meta.Configuration
	return nil
}

func (p *Log) apply(l *raft.Log) error {
	switch l.Type {
	case raft.LogCommand:
		entry, err := lease.DecodeEntry(l.Data)
		if err != nil {
			return fmt.Errorf("log entry %d cannot be applied: %w", l.Index, err)
		}
		p.State.Apply(l.Index, l.Term, entry)
	case raft.LogConfiguration:
		p.conf = raft.DecodeConfiguration(l.Data)
	}
	p.term, p.index, p.written = l.Term, l.Index, l.AppendedAt
	return nil
}

func (p *Log) survivor(d *store.Dir) Survivor {
	m := d.Membership()
	s := Survivor{Dir: d.Path(), ID: d.NodeID(), ClusterID: m.ClusterID, Replaced: m.Replaced, By: m.ReplacedBy,
		Other: m.OtherGroup, Term: p.term, Index: p.index, Written: p.written, Counts: p.State.Counts(),
		Token: p.State.LastToken(), Unfinished: m.Recovering != nil}
	known := d.Peers()
	for _, server := range p.conf.Servers {
		member := peers.Sidecar{ID: string(server.ID), Role: peers.Spare}
		if server.Suffrage == raft.Voter {
			member.Role = peers.Voter
		}
		last := known[member.ID]
		member.Name, member.Address = last.Name, last.Address
		s.Members = append(s.Members, member)
	}
	return s
}

// recoverable returns an error if there is nothing to recover.
func (s *Survivor) recoverable() error {
	switch {
	case s.ClusterID == "":
		return fmt.Errorf("%s belongs to no cluster yet, so there is nothing to recover: start it, or move it away", s.Dir)
	case s.By != "":
		return fmt.Errorf(
			"cluster %s, to which %s belongs, has been recovered already, as cluster %s: a second group would grant the same locks. Move this directory away and start again: this node then joins that one; if all of that one's disks are lost too, start every node on an empty directory", s.ClusterID, s.Dir, s.By)
	case s.Index == 0:
		return fmt.Errorf("%s has no log, for this sidecar was an agent of cluster %s: recover the directory of a member",
			s.Dir, s.ClusterID)
	case len(s.Members) == 1 && s.Members[0].ID == s.ID && !s.Unfinished:
		return fmt.Errorf("%s is a group of one, cluster %s, and has lost nobody: start it", s.Dir, s.ClusterID)
	}
	return nil
}

// recoveryEntries builds the entries that a recovery adds to the log.
type recoveryEntries struct {
	id    string
	now   time.Time
	floor lease.Token // 0: the group never had a Raft leader
}

// tokenLeap is added to the last token if the clock is behind the tokens. The lost members cannot
// have granted more. A correct clock is far above the tokens, which begin at the microseconds of
// the group's first day and rise by one with each grant.
const tokenLeap = 1 << 32

// prepare sets the token of the new entries, and checks that the state machine applies them.
func (r *recoveryEntries) prepare(p *Log) error {
	if err := replica.CheckWallClock(r.now); err != nil {
		return err
	}
	if _, booted := p.State.Settings(); !booted {
		return nil
	}
	r.floor = lease.Token(r.now.UnixMicro())
	if last := p.State.LastToken(); r.floor <= last {
		r.floor = last + tokenLeap
	}
	term, index := p.term+1, p.index+2
	results, _ := p.State.Apply(index, term, r.tokenEntry(term))
	if len(results) != 1 || results[0].Code != lease.OK || p.State.LastToken() != r.floor {
		return fmt.Errorf("fencing tokens cannot be raised to %d (%+v): the clock says %s; set it right", r.floor, results,
			r.now.UTC().Format(time.RFC3339))
	}
	return nil
}

// tokenEntry returns the entry that raises tokens. It does not advance cluster time.
func (r *recoveryEntries) tokenEntry(term uint64) lease.Entry {
	return lease.Entry{Term: term, Wall: r.now.UnixMicro(),
		Commands: []lease.Command{{Op: lease.OpConfigure, MinToken: r.floor}}}
}

func (r *recoveryEntries) entries(term, index uint64) []*raft.Log {
	alone := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(r.id), Address: raft.ServerAddress(r.id),
		Suffrage: raft.Voter}}}
	logs := []*raft.Log{{Index: index, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(alone),
		AppendedAt: r.now}}
	if r.floor != 0 {
		raise := r.tokenEntry(term)
		logs = append(logs, &raft.Log{Index: index + 1, Term: term, Type: raft.LogCommand,
			Data: lease.AppendEntry(nil, &raise), AppendedAt: r.now})
	}
	return logs
}

// newClusterID returns a random cluster ID for a group that is recovered from the directory of a
// node. It ends with the ID of the node, by which IsFrom recognizes it.
func newClusterID(node string) string { return rand.Text() + "-" + node }

// IsFrom reports whether newClusterID made the cluster ID for this node.
func IsFrom(cluster, node string) bool { return strings.HasSuffix(cluster, "-"+node) }
