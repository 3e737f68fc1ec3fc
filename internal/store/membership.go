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

// Promise is the list of initial members to which this node agreed during bootstrap.
type Promise = bootstrap.Promise

// Membership is the stored state of this node's membership in a cluster.
type Membership struct {
	// Once set, Promise and ClusterID are changed only by Recover, SwitchCluster and ClearMembership.
	Promise   *Promise `json:"bootstrap_vote,omitempty"` // nil until promised
	ClusterID string   `json:"cluster_id,omitempty"`     // empty until joined

	// Replaced lists the IDs that this cluster had before recoveries, newest first.
	Replaced []string `json:"replaced,omitempty"`
	// ReplacedBy is the cluster that replaced this one through a recovery, if this node knows of one. This node must
	// not revive the old cluster.
	ReplacedBy string `json:"replaced_by,omitempty"`
	// CloneOf is set if this directory belongs to a clone of a cluster whose original is still running. This node
	// must not revive the clone where it can reach the original.
	CloneOf *CloneSource `json:"clone_of,omitempty"`
	// OtherCluster is the ID of another cluster that is running instead of this one, which has no Raft leader.
	// Recovering this directory would cause a split brain.
	OtherCluster string `json:"other_cluster,omitempty"`
	// LogInitialized is set once this node's log has its first entry. From then on, an empty log means that the log
	// was lost.
	LogInitialized bool `json:"log_initialized,omitempty"`
	// HadPeers is set once the cluster has had members other than this node.
	HadPeers bool `json:"had_peers,omitempty"`
	// Removed is set while this node has a log but is not in the Raft configuration.
	Removed bool `json:"removed,omitempty"`

	// Recovering is set during a recovery. Open rejects the directory until the recovery has finished.
	Recovering *Recovery `json:"recovering,omitempty"`
	// RecoveredTerm is the term of the entries that the last recovery added to the log, or 0 if there was none.
	RecoveredTerm uint64 `json:"recovered_term,omitempty"`
}

// CloneSource describes the cluster from which this directory's cluster was cloned.
type CloneSource struct {
	ClusterName string `json:"cluster_name,omitempty"` // the name that both had when they came into contact
	Node        string `json:"node"`                   // human-readable name and address of one of its nodes
}

func (m Membership) Joined() bool { return m.ClusterID != "" }

// IsMember reports whether the node was in Raft's configuration, as far as it knows.
func (m Membership) IsMember() bool { return m.LogInitialized && !m.Removed }

// isBootstrapVoter reports whether the node is one of the voters that write the initial Raft configuration.
func (m Membership) isBootstrapVoter(id string) bool {
	return m.Promise != nil && slices.Contains(m.Promise.Nodes[:m.Promise.Voters], id)
}

// Membership returns the membership without waiting for the disk. The caller must not modify anything that the result
// refers to.
func (d *Dir) Membership() Membership {
	d.stateMu.Lock()
	defer d.stateMu.Unlock()
	return d.membership
}

// SetPromise durably stores the promise. It is idempotent. It returns ErrMembershipFixed for a different promise, or
// if the node has already joined without one. If a node promised two member lists, two clusters could be bootstrapped
// from them.
func (d *Dir) SetPromise(p Promise) error {
	if err := p.Validate(); err != nil {
		return fmt.Errorf("promise: %w", err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.membership.Promise != nil && d.membership.Promise.Equal(p):
		return nil
	case d.membership.Promise != nil:
		return fmt.Errorf("promised %v, asked to promise %v: %w", d.membership.Promise.Nodes, p.Nodes, ErrMembershipFixed)
	case d.membership.Joined():
		return fmt.Errorf("joined %s, asked to promise %v: %w", d.membership.ClusterID, p.Nodes, ErrMembershipFixed)
	}
	next := d.membership
	next.Promise = &p
	return d.saveMembership(next)
}

// SetJoined durably records that this node belongs to a cluster. It returns an error if the node is a bootstrap voter
// that has not yet bootstrapped Raft. An empty log on a bootstrap voter that has joined therefore always means that
// the log was lost.
func (d *Dir) SetJoined(clusterID string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case clusterID == "":
		return errors.New("join: empty cluster ID")
	case d.membership.ClusterID == clusterID:
		return nil
	case d.membership.Joined():
		return fmt.Errorf("joined %s, asked to join %s: %w", d.membership.ClusterID, clusterID, ErrMembershipFixed)
	}
	next := d.membership
	next.ClusterID = clusterID
	last, err := d.log.LastIndex()
	if err != nil {
		return err
	}
	next.LogInitialized = last > 0
	if err := d.checkLogMatchesMembership(next); err != nil {
		return fmt.Errorf("join %s before Raft was bootstrapped: %w", clusterID, err)
	}
	return d.saveMembership(next)
}

// saveMembership stores next and reports any error to Fatal. d.mu must be held.
func (d *Dir) saveMembership(next Membership) error {
	err := d.writeRecord(filepath.Join(d.path, membershipFile), next)
	if err == nil {
		d.stateMu.Lock()
		d.membership = next
		d.stateMu.Unlock()
	}
	return err
}

// newNodeID generates a node ID with 128 random bits.
func newNodeID() string { return "n_" + strings.ToLower(rand.Text()) }

// loadMembership reads the node ID and the membership. If the directory is not in use yet, it
// returns fs.ErrNotExist.
func (d *Dir) loadMembership() error {
	path := filepath.Join(d.path, membershipFile)
	var m Membership // a new value, because decoding keeps fields that the file omits
	err := d.readRecord(path, &m)
	if errors.Is(err, fs.ErrNotExist) {
		if usedErr := d.checkUnused(path); usedErr != nil {
			return usedErr
		}
	}
	if err != nil {
		return err
	}
	d.membership = m
	if p := m.Promise; p != nil {
		if err := p.Validate(); err != nil {
			return &FormatError{File: path, Reason: err.Error(), Err: err}
		}
	}
	if r := m.Recovering; r != nil && !d.offline {
		return &UnfinishedRecoveryError{Dir: d.path, Recovery: *r}
	}
	return nil
}

// checkUnused returns an error if a directory without a node ID contains other node data. With a new ID, one log
// could vote under two IDs, and with a new promise, two clusters could be bootstrapped.
func (d *Dir) checkUnused(missing string) error {
	for _, name := range []string{raftFile, logDirName, snapshotsDir} {
		found, err := exists(filepath.Join(d.path, name))
		if err != nil {
			return fmt.Errorf("inspect data directory: %w", err)
		}
		if found {
			return &CorruptError{File: missing, Reason: fmt.Sprintf(
				"is missing, but %s exists: part of the directory was lost", name)}
		}
	}
	return nil
}

// UpdateMembership durably changes the membership. change may set Replaced, ReplacedBy, OtherCluster, LogInitialized,
// HadPeers and Removed. To change the promise or the cluster, use SetPromise, SetJoined, SwitchCluster or
// ClearMembership.
func (d *Dir) UpdateMembership(change func(*Membership)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.membership
	change(&next)
	switch {
	case next.ClusterID != d.membership.ClusterID || next.Promise != d.membership.Promise:
		return ErrMembershipFixed
	case reflect.DeepEqual(next, d.membership):
		return nil
	}
	return d.saveMembership(next)
}

// SwitchCluster moves a directory that has no log to the cluster that replaced its current one.
func (d *Dir) SwitchCluster(clusterID string, replaced []string) error {
	return d.replaceMembership(Membership{ClusterID: clusterID, Replaced: replaced})
}

// ClearMembership removes the promise and the cluster from a directory that has no log.
func (d *Dir) ClearMembership() error { return d.replaceMembership(Membership{}) }

// replaceMembership replaces the membership of a directory without a log.
func (d *Dir) replaceMembership(next Membership) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, last, err := d.LastEntry() // LogInitialized is set slightly after the first entry is written
	if err != nil {
		return err
	}
	if last > 0 {
		return fmt.Errorf("leave %s for %q with its log: %w", d.membership.ClusterID, next.ClusterID, ErrMembershipFixed)
	}
	return d.saveMembership(next)
}

const peersFile = "peers.json"

// Peers returns what an earlier process knew about other nodes, keyed by node ID. If the file cannot be read, Peers
// logs a warning and returns nil. Discovery finds the peers again, so only the detection of copied directories is
// weakened.
func (d *Dir) Peers() map[string]peer.PersistedPeer {
	peers := map[string]peer.PersistedPeer{}
	err := d.readRecord(filepath.Join(d.path, peersFile), &peers)
	if err == nil {
		return peers
	}
	if !errors.Is(err, fs.ErrNotExist) {
		d.options.Logger.Warn("failed to read last known peer addresses; continuing without them", "err", err)
	}
	return nil
}

// SavePeers replaces what Peers returns atomically, but does not sync it. The caller may ignore an error.
func (d *Dir) SavePeers(peers map[string]peer.PersistedPeer) error {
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
