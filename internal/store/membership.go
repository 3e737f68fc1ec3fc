package store

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/sidelock/sidelock/internal/bootstrap"
	"github.com/sidelock/sidelock/internal/peer"
)

const membershipFile = "membership.json"

// Promise is the list of founding members to which this node has agreed.
type Promise = bootstrap.Promise

// Membership is the stored state of this node's membership in a group.
type Membership struct {
	// Only a recovery, Follow or Unbind changes Promise and ClusterID once they are set.
	Promise   *Promise `json:"promise,omitempty"`    // nil until promised
	ClusterID string   `json:"cluster_id,omitempty"` // empty until joined

	// Replaced are the cluster IDs that this group had before recoveries, newest first.
	Replaced []string `json:"replaced,omitempty"`
	// ReplacedBy is the cluster that has replaced this one by a recovery, if this node has heard of
	// it. This node must not revive the old cluster.
	ReplacedBy string `json:"replaced_by,omitempty"`
	// CopyOf is set when this directory belongs to a copy of a group whose original goes on. This node
	// must not revive the copy where it can meet the original.
	CopyOf *Original `json:"copy_of,omitempty"`
	// OtherGroup is the cluster ID of another group that runs in the place of this one, which has no Raft
	// leader. A recovery of this directory would make a second group.
	OtherGroup string `json:"other_group,omitempty"`
	// Logged is set when this node's log has its first entry. After that, an empty log means that
	// the log was lost.
	Logged bool `json:"logged,omitempty"`
	// Grown is set when the group has had members other than this node.
	Grown bool `json:"grown,omitempty"`
	// Retired is set while this node has a log but is not in Raft's configuration.
	Retired bool `json:"retired,omitempty"`

	// Recovering is set during a recovery. Until the recovery is finished, Open refuses the
	// directory.
	Recovering *Recovery `json:"recovering,omitempty"`
	// RecoveredTerm is the term of the entries that the last recovery added to the log; 0: none.
	RecoveredTerm uint64 `json:"recovered_term,omitempty"`
}

// Original describes the group of which this directory's group is a copy.
type Original struct {
	ClusterName string `json:"cluster_name,omitempty"` // both had it when they met
	Node        string `json:"node"`                   // name and address of one of its nodes, for people
}

func (m Membership) Joined() bool { return m.ClusterID != "" }

// IsMember reports whether the node was in Raft's configuration, as far as it knows.
func (m Membership) IsMember() bool { return m.Logged && !m.Retired }

// foundingVoter reports whether the node wrote Raft's first configuration.
func (m Membership) foundingVoter(id string) bool {
	return m.Promise != nil && slices.Contains(m.Promise.Nodes[:m.Promise.Voters], id)
}

// Membership returns the membership. It does not wait for the disk. The caller must not change what the result
// refers to.
func (d *Dir) Membership() Membership {
	d.known.Lock()
	defer d.known.Unlock()
	return d.member
}

// SetPromise stores the promise durably. It accepts the same promise again. It returns
// ErrMembershipFixed for a different promise, or for one after the node joined without a promise.
// If a node promised two lists, two groups could form from them.
func (d *Dir) SetPromise(p Promise) error {
	if err := p.Check(); err != nil {
		return fmt.Errorf("promise: %w", err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.member.Promise != nil && d.member.Promise.Equal(p):
		return nil
	case d.member.Promise != nil:
		return fmt.Errorf("promised %v, asked to promise %v: %w", d.member.Promise.Nodes, p.Nodes, ErrMembershipFixed)
	case d.member.Joined():
		return fmt.Errorf("joined %s, asked to promise %v: %w", d.member.ClusterID, p.Nodes, ErrMembershipFixed)
	}
	next := d.member
	next.Promise = &p
	return d.saveMembership(next)
}

// SetJoined stores durably that this node belongs to a cluster. A founding voter must have
// bootstrapped Raft before; otherwise SetJoined returns an error. So an empty log of a founding voter
// always means that the log was lost.
func (d *Dir) SetJoined(clusterID string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case clusterID == "":
		return errors.New("join: empty cluster ID")
	case d.member.ClusterID == clusterID:
		return nil
	case d.member.Joined():
		return fmt.Errorf("joined %s, asked to join %s: %w", d.member.ClusterID, clusterID, ErrMembershipFixed)
	}
	next := d.member
	next.ClusterID = clusterID
	last, err := d.log.LastIndex()
	if err != nil {
		return err
	}
	next.Logged = last > 0
	if err := d.checkBegun(next); err != nil {
		return fmt.Errorf("join %s before Raft was bootstrapped: %w", clusterID, err)
	}
	return d.saveMembership(next)
}

// saveMembership stores next and reports an error to Fatal. mu is held.
func (d *Dir) saveMembership(next Membership) error {
	err := d.write(filepath.Join(d.path, membershipFile), next)
	if err == nil {
		d.known.Lock()
		d.member = next
		d.known.Unlock()
	}
	return err
}

// newNodeID draws a node ID of 128 random bits.
func newNodeID() string { return "n_" + strings.ToLower(rand.Text()) }

// loadMembership reads the node ID and the membership. If the directory is not in use yet, it
// returns fs.ErrNotExist.
func (d *Dir) loadMembership() error {
	path := filepath.Join(d.path, membershipFile)
	var m Membership // a new one: decoding keeps the fields that the file omits
	err := d.readRecord(path, &m)
	if errors.Is(err, fs.ErrNotExist) {
		if used := d.checkUnused(path); used != nil {
			return used
		}
	}
	if err != nil {
		return err
	}
	d.member = m
	if p := m.Promise; p != nil {
		if err := p.Check(); err != nil {
			return &FormatError{File: path, Reason: err.Error(), Err: err}
		}
	}
	if r := m.Recovering; r != nil && !d.offline {
		return &UnfinishedError{Dir: d.path, Recovery: *r}
	}
	return nil
}

// checkUnused returns an error if a directory without a node ID has another file of a node. With a
// new ID, one log could vote under two IDs. With a new promise, two groups could form.
func (d *Dir) checkUnused(missing string) error {
	for _, name := range []string{raftFile, logDirName, snapshotsDir} {
		there, err := exists(filepath.Join(d.path, name))
		if err != nil {
			return fmt.Errorf("look into data directory: %w", err)
		}
		if there {
			return &CorruptError{File: missing, Reason: fmt.Sprintf(
				"is missing, but %s is there: a part of the directory was lost", name)}
		}
	}
	return nil
}

// Update changes the membership durably. change may set Replaced, ReplacedBy, OtherGroup, Logged,
// Grown and Retired. For the promise and the cluster see SetPromise, SetJoined, Follow and Unbind.
func (d *Dir) Update(change func(*Membership)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.member
	change(&next)
	switch {
	case next.ClusterID != d.member.ClusterID || next.Promise != d.member.Promise:
		return ErrMembershipFixed
	case reflect.DeepEqual(next, d.member):
		return nil
	}
	return d.saveMembership(next)
}

// Follow changes the cluster of a directory without a log to one that has replaced its cluster.
func (d *Dir) Follow(clusterID string, replaced []string) error {
	return d.rebind(Membership{ClusterID: clusterID, Replaced: replaced})
}

// Unbind removes the promise and the cluster of a directory without a log.
func (d *Dir) Unbind() error { return d.rebind(Membership{}) }

// rebind replaces the membership of a directory without a log.
func (d *Dir) rebind(next Membership) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, last, err := d.Last() // Logged is set a moment after the first entry
	if err != nil {
		return err
	}
	if last > 0 {
		return fmt.Errorf("leave %s for %q with its log: %w", d.member.ClusterID, next.ClusterID, ErrMembershipFixed)
	}
	return d.saveMembership(next)
}

const peersFile = "peers.json"

// Peers returns what an earlier run knew of other nodes, by their IDs. If the file cannot be read, Peers logs
// that and returns none: discovery finds the peers again, and only the check for copied directories suffers.
func (d *Dir) Peers() map[string]peer.Known {
	peers := map[string]peer.Known{}
	err := d.readRecord(filepath.Join(d.path, peersFile), &peers)
	if err == nil {
		return peers
	}
	if !errors.Is(err, fs.ErrNotExist) {
		d.options.Logger.Warn("last known addresses of peers cannot be read; going on without", "err", err)
	}
	return nil
}

// SavePeers replaces what Peers returns atomically, but does not sync it. The caller may ignore an error.
func (d *Dir) SavePeers(peers map[string]peer.Known) error {
	path := filepath.Join(d.path, peersFile)
	raw, err := d.encode(path, peers)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.Err(); err != nil {
		return err
	}
	return writeFile(path, raw, false)
}
