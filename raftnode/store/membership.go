package store

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/sidelock/sidelock/raftnode/membership/bootstrap"
	"github.com/sidelock/sidelock/raftnode/peer"
)

const membershipFile = "membership.json"

// Promise is the list of initial members that this node agreed to when the cluster was bootstrapped.
type Promise = bootstrap.Promise

// Membership is the stored state of this node's membership in a cluster.
type Membership struct {
	// Once set, the bootstrap promise and the cluster ID are changed only by Recover, SwitchCluster and
	// ClearMembership.
	BootstrapPromise *Promise `json:"bootstrap_promise,omitempty"` // nil until promised
	ClusterID        string   `json:"cluster_id,omitempty"`        // empty until joined

	// PreviousClusterIDs lists the IDs that this cluster had before recoveries, newest first.
	PreviousClusterIDs []string `json:"previous_cluster_ids,omitempty"`
	// ReplacedByClusterID is the ID of the cluster that `sidelock recover` created to replace this one, if this node
	// has learned of it. The node must then not take part in the old cluster again.
	ReplacedByClusterID string `json:"replaced_by_cluster_id,omitempty"`
	// CloneOf is set if this node's cluster is a clone, that is, if it was started from copies of another running
	// cluster's disks. The node must not rejoin the clone while it can reach the original cluster.
	CloneOf *CloneSource `json:"clone_of,omitempty"`
	// CompetingClusterID identifies another cluster that this node discovered while its own cluster had no Raft leader.
	// Recovering this directory would cause a split brain, because both clusters would grant the same locks.
	CompetingClusterID string `json:"competing_cluster_id,omitempty"`
	// LogInitialized is set once this node's log has its first entry. From then on, an empty log means that the log
	// was lost.
	LogInitialized bool `json:"log_initialized,omitempty"`
	// HadPeers is set once the cluster has had members other than this node.
	HadPeers bool `json:"had_peers,omitempty"`
	// RemovedFromCluster is set while this node has a log but is not in the Raft configuration.
	RemovedFromCluster bool `json:"removed_from_cluster,omitempty"`

	// UnfinishedRecovery is set during a recovery. Open rejects the directory until the recovery has finished.
	UnfinishedRecovery *RecoveryIntent `json:"unfinished_recovery,omitempty"`
	// LastRecoveryTerm is the term of the entries that the last recovery added to the log, or 0 if there was none.
	LastRecoveryTerm uint64 `json:"last_recovery_term,omitempty"`
}

// IsSingleNode reports whether this node has created a cluster alone, and has been its only member ever since.
func (m Membership) IsSingleNode() bool {
	return m.BootstrapPromise != nil && len(m.BootstrapPromise.NodeIDs) == 1 && !m.HadPeers
}

// CloneSource describes the cluster from which this directory's cluster was cloned.
type CloneSource struct {
	ClusterName     string `json:"cluster_name,omitempty"` // the name that both clusters had when the clone was detected
	NodeDescription string `json:"node_description"`       // name and address of a node of the original cluster
}

// HasJoinedCluster reports whether the node belongs to a cluster, in any role.
func (m Membership) HasJoinedCluster() bool { return m.ClusterID != "" }

// IsMember reports whether the node was a voter or non-voter according to the last Raft configuration that it saw.
func (m Membership) IsMember() bool { return m.LogInitialized && !m.RemovedFromCluster }

// isBootstrapVoter reports whether the node is one of the voters that write the initial Raft configuration.
func (m Membership) isBootstrapVoter(id string) bool {
	return m.BootstrapPromise != nil && slices.Contains(m.BootstrapPromise.NodeIDs[:m.BootstrapPromise.Voters], id)
}

// Membership returns the stored membership from memory, so it never waits for the disk. The caller must not modify
// the slices and pointers in the result.
func (d *Dir) Membership() Membership {
	d.membershipMu.Lock()
	defer d.membershipMu.Unlock()
	return d.membership
}

// SetBootstrapPromise durably stores the bootstrap promise. Storing the same promise again has no effect. It returns
// ErrMembershipImmutable if the node has made a different promise, or has joined a cluster without making one. A node
// that agreed to two member lists could help to bootstrap two separate clusters.
func (d *Dir) SetBootstrapPromise(p Promise) error {
	if err := p.Validate(); err != nil {
		return fmt.Errorf("invalid bootstrap promise: %w", err)
	}
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	switch {
	case d.membership.BootstrapPromise != nil && d.membership.BootstrapPromise.Equal(p):
		return nil
	case d.membership.BootstrapPromise != nil:
		return fmt.Errorf("cannot promise to bootstrap with nodes %v after promising nodes %v: %w",
			p.NodeIDs, d.membership.BootstrapPromise.NodeIDs, ErrMembershipImmutable)
	case d.membership.HasJoinedCluster():
		return fmt.Errorf("cannot promise to bootstrap with nodes %v after joining cluster %s: %w",
			p.NodeIDs, d.membership.ClusterID, ErrMembershipImmutable)
	}
	next := d.membership
	next.BootstrapPromise = &p
	return d.saveMembership(next)
}

// SetJoinedCluster durably records that this node belongs to a cluster.
//
// If the node is one of the cluster's initial voters, it must have written the first log entry already, or
// SetJoinedCluster returns an error. This order lets Open conclude that an initial voter has lost its log if it has
// joined but the log is empty.
func (d *Dir) SetJoinedCluster(clusterID string) error {
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	switch {
	case clusterID == "":
		return errors.New("cannot join a cluster with an empty ID")
	case d.membership.ClusterID == clusterID:
		return nil
	case d.membership.HasJoinedCluster():
		return fmt.Errorf("cannot join cluster %s after joining cluster %s: %w",
			clusterID, d.membership.ClusterID, ErrMembershipImmutable)
	}
	next := d.membership
	next.ClusterID = clusterID
	last, err := d.log.LastIndex()
	if err != nil {
		return err
	}
	next.LogInitialized = last > 0
	if err := d.checkLogMatchesMembership(next); err != nil {
		return fmt.Errorf("cannot join cluster %s before Raft was bootstrapped: %w", clusterID, err)
	}
	return d.saveMembership(next)
}

// saveMembership stores next and reports any error to Fatal. d.writeMu must be held.
func (d *Dir) saveMembership(next Membership) error {
	err := d.writeRecord(filepath.Join(d.path, membershipFile), next)
	if err == nil {
		d.membershipMu.Lock()
		d.membership = next
		d.membershipMu.Unlock()
	}
	return err
}

// newNodeID generates a node ID with 128 random bits.
func newNodeID() string { return "n_" + strings.ToLower(rand.Text()) }

// loadMembership reads the node ID and the membership. If the directory has not been initialized yet, it returns
// fs.ErrNotExist.
func (d *Dir) loadMembership() error {
	path := filepath.Join(d.path, membershipFile)
	var m Membership // a new value, because decoding keeps fields that the file omits
	err := d.readRecord(path, &m)
	if errors.Is(err, fs.ErrNotExist) {
		if usedErr := d.requireNoRaftFiles(path); usedErr != nil {
			return usedErr
		}
	}
	if err != nil {
		return err
	}
	d.membership = m
	if p := m.BootstrapPromise; p != nil {
		if err := p.Validate(); err != nil {
			return &FormatError{File: path, Reason: err.Error(), Err: err}
		}
	}
	if r := m.UnfinishedRecovery; r != nil && !d.offline {
		return &UnfinishedRecoveryError{Dir: d.path, Intent: *r}
	}
	return nil
}

// requireNoRaftFiles returns an error if the directory contains Raft data. It is called when the membership file at
// missingPath does not exist. A directory with Raft data must not be initialized again: the node would get a new ID and
// could vote twice with the same log. It could also make a new bootstrap promise and help to bootstrap a second
// cluster.
func (d *Dir) requireNoRaftFiles(missingPath string) error {
	for _, name := range []string{raftDBFile, logDirName, snapshotsDir} {
		found, err := exists(filepath.Join(d.path, name))
		if err != nil {
			return fmt.Errorf("inspect data directory: %w", err)
		}
		if found {
			return &CorruptError{
				File: missingPath,
				Reason: fmt.Sprintf(
					"the file is missing, but %s exists: part of the directory was lost", name),
			}
		}
	}
	return nil
}

// UpdateMembership lets the given function modify a copy of the membership, and then durably stores that copy. It
// returns ErrMembershipImmutable if the function modifies the bootstrap promise or the cluster ID; use
// SetBootstrapPromise, SetJoinedCluster, SwitchCluster or ClearMembership for those.
func (d *Dir) UpdateMembership(change func(*Membership)) error {
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	next := d.membership
	change(&next)
	switch {
	case next.ClusterID != d.membership.ClusterID || next.BootstrapPromise != d.membership.BootstrapPromise:
		return ErrMembershipImmutable
	case reflect.DeepEqual(next, d.membership):
		return nil
	}
	return d.saveMembership(next)
}

// SwitchCluster makes this node belong to another cluster, which has replaced its current one. previousIDs lists
// the IDs that the new cluster had before recoveries. SwitchCluster returns an error if the node has a Raft log.
func (d *Dir) SwitchCluster(clusterID string, previousIDs []string) error {
	return d.replaceMembership(Membership{ClusterID: clusterID, PreviousClusterIDs: previousIDs})
}

// ClearMembership forgets the bootstrap promise and the cluster ID. It returns an error if the node has a Raft log.
func (d *Dir) ClearMembership() error { return d.replaceMembership(Membership{}) }

// replaceMembership replaces the membership of a directory without a log.
func (d *Dir) replaceMembership(next Membership) error {
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	_, last, err := d.LastTermAndIndex() // not LogInitialized, which is set only after the first entry is written
	if err != nil {
		return err
	}
	if last > 0 {
		return fmt.Errorf("cannot switch from cluster %s to %q because this node has a Raft log: %w",
			d.membership.ClusterID, next.ClusterID, ErrMembershipImmutable)
	}
	return d.saveMembership(next)
}

const peersFile = "peers.json"

// Peers returns the information about other nodes that SavePeers last stored, keyed by node ID. If the file is
// unreadable, Peers logs a warning and returns nil. That is not fatal, because discovery finds the peers again. Only
// their last known progress is lost, which helps to detect a peer whose data directory was copied or rolled back.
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

// SavePeers atomically replaces peers.json and syncs it, so that a power failure leaves the old or the new content. If ctx is
// done first, SavePeers replaces the file without waiting for the sync, and returns ctx's error. It delays no other write,
// and an error does not stop the node, which can run without the file.
func (d *Dir) SavePeers(ctx context.Context, peers map[string]peer.PersistedPeer) error {
	path := filepath.Join(d.path, peersFile)
	raw, err := d.encodeRecord(path, peers)
	if err != nil {
		return err
	}
	d.peersMu.Lock()
	defer d.peersMu.Unlock()
	if err := d.Err(); err != nil {
		return err
	}
	f, err := createTempFile(path)
	if err != nil {
		return err
	}
	if _, err := f.Write(raw); err != nil {
		return errors.Join(err, f.Close())
	}
	syncErr := d.awaitPeersSync(ctx, func() error { return errors.Join(f.Sync(), f.Close()) })
	if syncErr != nil && !errors.Is(syncErr, ctx.Err()) {
		return syncErr
	}
	if err := errors.Join(syncErr, os.Rename(f.Name(), path)); err != nil {
		return err
	}
	return d.awaitPeersSync(ctx, func() error { return syncDir(d.path) })
}

// awaitPeersSync runs a sync, and waits until it ends or ctx is done. A sync cannot be canceled, so it then continues in the
// background.
func (d *Dir) awaitPeersSync(ctx context.Context, sync func() error) error {
	done := make(chan error, 1)
	go func() {
		if d.options.BeforePeersSync != nil {
			d.options.BeforePeersSync()
		}
		done <- sync()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
