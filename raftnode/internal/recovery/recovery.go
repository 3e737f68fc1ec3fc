// Package recovery implements `sidelock recover`. After a permanent loss of quorum, it replays the log of a stopped
// node and rewrites its data directory as a single-node cluster with a new ID and higher fencing tokens.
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

// Result is the result of a recovery.
type Result struct {
	ClusterID string      // the new cluster ID
	Replaced  string      // the previous cluster ID
	Token     lease.Token // all future fencing tokens are greater; 0 if the cluster never granted one
}

// Run turns the data directory of a stopped node into a single-node cluster, after its cluster has permanently lost
// quorum. It first calls confirm with a description of the directory, and changes nothing if confirm returns an
// error. It calls confirm even for a directory that cannot be recovered; see [Source]. If an earlier recovery was
// interrupted, Run calls confirm and then resumes it. release is the version of this build.
//
// All entries in the log are treated as committed. Entries that the lost quorum committed but that this directory
// does not have are lost. If several nodes survived, choose the one with the highest Term and then the highest Index,
// because it has the most entries.
//
// The directory gets a new cluster ID, so that members of the old cluster are rejected. A single write appends a
// configuration containing only this node. If the cluster ever had a leader, the same write appends a command that
// raises fencing tokens above any that the old cluster granted. Leases keep their remaining time, because cluster
// time does not advance without a leader.
func Run(dir, release string, confirm func(Source) error) (Result, error) {
	var fatalErr error
	d, err := store.OpenOffline(dir, store.Options{Fatal: func(err error) { fatalErr = err }, Release: release})
	if err != nil {
		return Result{}, err
	}
	result, err := recoverDir(d, confirm)
	if fatalErr != nil {
		err = fatalErr // the first error
	}
	return result, errors.Join(err, d.Close())
}

func recoverDir(d *store.Dir, confirm func(Source) error) (Result, error) {
	p, err := Replay(d)
	if err != nil {
		return Result{}, err
	}
	s := p.describeSource(d)
	r := recoveryEntries{id: s.ID, now: time.Now()}
	if s.Err = s.checkRecoverable(); s.Err == nil {
		s.Err = r.prepare(p)
	}
	if err := cmp.Or(confirm(s), s.Err); err != nil {
		return Result{}, err
	}
	result := Result{Replaced: s.ClusterID, Token: s.Token} // an interrupted recovery may have added its entries
	result.ClusterID, err = d.Recover(newClusterID(s.ID), func(term, index uint64) []*raft.Log {
		result.Token = r.minToken
		return r.entries(term, index)
	})
	return result, err
}

// Source describes the data directory of a stopped node, so that an operator can choose which one to recover from.
type Source struct {
	Dir          string
	ID           string
	ClusterID    string
	Replaced     []string // cluster IDs from before earlier recoveries, newest first
	ReplacedBy   string   // the cluster that replaced this one through recovery, if known
	OtherCluster string   // a foreign cluster that was running instead of this one at the node's last check

	Term, Index uint64       // position of the last entry; compare sources by these
	Written     time.Time    // when the Raft leader wrote that entry; zero if unknown
	Members     []peers.Node // the latest configuration in the log, with ID, Role and the last known Name and Address

	Counts lease.Counts
	Token  lease.Token // the last token granted, according to this directory

	Unfinished bool  // a recovery of this directory was interrupted
	Err        error // why this directory cannot be recovered; nil if it can
}

// ReplayResult is the result of replaying a data directory's log.
type ReplayResult struct {
	State       *lease.State // after the last entry
	term, index uint64       // of the last entry
	conf        raft.Configuration
	written     time.Time
}

// Replay restores a directory's newest snapshot and applies all later log entries. It returns an error at the first
// corrupt entry.
func Replay(d *store.Dir) (*ReplayResult, error) {
	p := &ReplayResult{State: lease.New()}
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
	if err := p.State.CheckInvariants(); err != nil {
		return nil, fmt.Errorf("%s: replaying the log produced an invalid state (%w); use another surviving node", d.Path(), err)
	}
	return p, nil
}

func (p *ReplayResult) restore(d *store.Dir) error {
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

func (p *ReplayResult) apply(l *raft.Log) error {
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

func (p *ReplayResult) describeSource(d *store.Dir) Source {
	m := d.Membership()
	s := Source{Dir: d.Path(), ID: d.NodeID(), ClusterID: m.ClusterID, Replaced: m.Replaced, ReplacedBy: m.ReplacedBy,
		OtherCluster: m.OtherCluster, Term: p.term, Index: p.index, Written: p.written, Counts: p.State.Counts(),
		Token: p.State.LastToken(), Unfinished: m.Recovering != nil}
	known := d.Peers()
	for _, server := range p.conf.Servers {
		member := peers.Node{ID: string(server.ID), Role: peers.NonVoter}
		if server.Suffrage == raft.Voter {
			member.Role = peers.Voter
		}
		last := known[member.ID]
		member.Name, member.Address = last.Name, last.Address
		s.Members = append(s.Members, member)
	}
	return s
}

// checkRecoverable returns an error if the directory cannot or need not be recovered.
func (s *Source) checkRecoverable() error {
	switch {
	case s.ClusterID == "":
		return fmt.Errorf("%s belongs to no cluster yet, so there is nothing to recover; "+
			"start the node, or move the directory away", s.Dir)
	case s.ReplacedBy != "":
		return fmt.Errorf(
			"cluster %s, to which %s belongs, was already recovered as cluster %s; a second cluster would grant the same locks. "+
				"Move this directory away and restart to join that cluster. If all of its disks are lost too, "+
				"start every node with an empty directory", s.ClusterID, s.Dir, s.ReplacedBy)
	case s.Index == 0:
		return fmt.Errorf("%s has no log because this sidecar was a proxy of cluster %s; recover a member's directory instead",
			s.Dir, s.ClusterID)
	case len(s.Members) == 1 && s.Members[0].ID == s.ID && !s.Unfinished:
		return fmt.Errorf("%s belongs to single-node cluster %s, which does not need recovery; start the node",
			s.Dir, s.ClusterID)
	}
	return nil
}

// recoveryEntries builds the entries that a recovery adds to the log.
type recoveryEntries struct {
	id       string
	now      time.Time
	minToken lease.Token // 0 if the cluster never had a leader
}

// tokenSafetyMargin is added to the last token if the wall clock is behind the tokens. The lost members cannot have
// granted that many more. A correct clock is far ahead of the tokens, which start at the cluster's creation time in
// microseconds and increase by one per grant.
const tokenSafetyMargin = 1 << 32

// prepare chooses the new minimum token and checks that the state machine accepts it.
func (r *recoveryEntries) prepare(p *ReplayResult) error {
	if err := replica.CheckWallClock(r.now); err != nil {
		return err
	}
	if _, configured := p.State.Settings(); !configured {
		return nil
	}
	r.minToken = lease.Token(r.now.UnixMicro())
	if last := p.State.LastToken(); r.minToken <= last {
		r.minToken = last + tokenSafetyMargin
	}
	term, index := p.term+1, p.index+2
	results, _ := p.State.Apply(index, term, r.tokenEntry(term))
	if len(results) != 1 || results[0].Code != lease.OK || p.State.LastToken() != r.minToken {
		return fmt.Errorf("failed to raise fencing tokens to %d (%+v): system time is %s; correct the clock",
			r.minToken, results, r.now.UTC().Format(time.RFC3339))
	}
	return nil
}

// tokenEntry returns the entry that raises tokens. It does not advance cluster time.
func (r *recoveryEntries) tokenEntry(term uint64) lease.Entry {
	return lease.Entry{Term: term, Wall: r.now.UnixMicro(),
		Commands: []lease.Command{{Op: lease.OpConfigure, MinToken: r.minToken}}}
}

func (r *recoveryEntries) entries(term, index uint64) []*raft.Log {
	alone := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(r.id), Address: raft.ServerAddress(r.id),
		Suffrage: raft.Voter}}}
	logs := []*raft.Log{{Index: index, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(alone),
		AppendedAt: r.now}}
	if r.minToken != 0 {
		raise := r.tokenEntry(term)
		logs = append(logs, &raft.Log{Index: index + 1, Term: term, Type: raft.LogCommand,
			Data: lease.AppendEntry(nil, &raise), AppendedAt: r.now})
	}
	return logs
}

// newClusterID returns a random ID for a cluster that is recovered from the given node's directory. The node ID is
// its suffix, which is how IsFrom recognizes it.
func newClusterID(node string) string { return rand.Text() + "-" + node }

// IsFrom reports whether the cluster was recovered from the given node's directory.
func IsFrom(cluster, node string) bool { return strings.HasSuffix(cluster, "-"+node) }
