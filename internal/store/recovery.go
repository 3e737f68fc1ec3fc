package store

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// Recovery is the intent record of a recovery in progress.
type Recovery struct {
	ClusterID string `json:"cluster_id"` // the new cluster ID
	Term      uint64 `json:"term"`       // term of the entries that the recovery adds; no other entry has it
}

// UnfinishedRecoveryError means that a recovery of the directory was interrupted.
type UnfinishedRecoveryError struct {
	Dir      string
	Recovery Recovery
}

func (e *UnfinishedRecoveryError) Error() string {
	return fmt.Sprintf(
		"%s: the recovery of this directory as cluster %s was interrupted: run `sidelock recover --data-dir %s` again",
		e.Dir, e.Recovery.ClusterID, e.Dir)
}

// Recover turns the directory into a single-node cluster with a new cluster ID and additional log entries. The
// directory must have been opened with OpenOffline, its cluster must have lost quorum, and the caller must have
// obtained the operator's confirmation.
//
// entries returns the entries to append, with the given term and starting at the given index. It must be
// deterministic, except for purely informational text.
//
// Recover does not use raft.RecoverCluster, which writes a new snapshot and empties the log in many separate writes.
// Only the snapshot then contains the new members, and a crash between the writes leaves the new configuration with
// the old cluster ID. Instead, Recover keeps the log and makes these writes, each of them atomic:
//
//  1. The intent record, after which Open rejects the directory.
//  2. Raft's term, higher than all terms in the log.
//  3. The entries, in one batch.
//  4. The new cluster ID, with the old one added to Replaced.
//
// After a crash, a second Recover resumes where the first one stopped. It keeps and returns the cluster ID of the
// first.
func (d *Dir) Recover(clusterID string, entries func(term, index uint64) []*raft.Log) (string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case !d.offline:
		return "", errors.New("recover: the directory was not opened for recovery")
	case !d.membership.Joined():
		return "", fmt.Errorf("recover: %s belongs to no cluster yet", d.path)
	}
	term, index, err := d.LastEntry()
	if err != nil {
		return "", err
	}
	if d.membership.Recovering == nil {
		if err := d.beginRecovery(clusterID, term); err != nil {
			return "", err
		}
	}
	r := d.membership.Recovering
	if term != r.Term { // otherwise an earlier attempt added the entries, since no others have this term
		if err := d.stable.SetUint64([]byte(keyCurrentTerm), r.Term); err != nil {
			return "", err
		}
		if err := d.log.StoreLogs(entries(r.Term, index+1)); err != nil {
			return "", err
		}
	}
	return r.ClusterID, d.finishRecovery()
}

// beginRecovery stores the intent record. d.mu must be held.
func (d *Dir) beginRecovery(clusterID string, last uint64) error {
	current, err := d.stable.GetUint64([]byte(keyCurrentTerm))
	if err != nil {
		return err
	}
	next := d.membership
	next.Recovering = &Recovery{ClusterID: clusterID, Term: max(current, last) + 1}
	return d.saveMembership(next)
}

// finishRecovery stores the new cluster ID and removes the intent record. d.mu must be held.
func (d *Dir) finishRecovery() error {
	next := d.membership
	next.Replaced = append([]string{next.ClusterID}, next.Replaced...)
	next.Replaced = slices.Clip(next.Replaced[:min(len(next.Replaced), MaxReplaced)])
	next.RecoveredTerm = next.Recovering.Term
	next.ClusterID, next.Recovering = next.Recovering.ClusterID, nil
	next.Promise = &Promise{Nodes: []string{d.nodeID}, Voters: 1}
	// The cluster had other members, so its flags may ask for several.
	next.LogInitialized, next.HadPeers, next.Removed = true, true, false
	return d.saveMembership(next)
}

// IsUnusedSinceRecovery reports whether this directory was recovered and no Raft leader has written to its log since.
// A leader always writes in a later term than the recovery.
func (d *Dir) IsUnusedSinceRecovery() (bool, error) {
	recovered := d.Membership().RecoveredTerm
	term, _, err := d.LastEntry()
	return recovered != 0 && term == recovered, err
}
