package store

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// MaxPreviousClusterIDs is the maximum length of [Membership.PreviousClusterIDs]. Each recovery adds one ID to that
// list.
const MaxPreviousClusterIDs = 16

// RecoveryIntent describes a recovery in progress. It is stored before the recovery changes anything else, so that an
// interrupted recovery can be detected and resumed.
type RecoveryIntent struct {
	ClusterID string `json:"cluster_id"` // the new cluster ID
	Term      uint64 `json:"term"`       // term of the entries that the recovery adds; no other entry has it
}

// UnfinishedRecoveryError means that a recovery of the directory was interrupted.
type UnfinishedRecoveryError struct {
	Dir    string
	Intent RecoveryIntent
}

func (e *UnfinishedRecoveryError) Error() string {
	return fmt.Sprintf(
		"%s: the recovery of this directory as cluster %s was interrupted. "+
			"To fix: run `sidelock recover` again, with this directory as --data-dir", e.Dir, e.Intent.ClusterID)
}

// Recover turns the directory into a single-node cluster with a new cluster ID and additional log entries. The
// directory must have been opened with OpenOffline, its cluster must have lost quorum, and the caller must have
// obtained the operator's confirmation.
//
// Recover calls the entries function to build the entries to append, passing their term and the index of the first one.
// That function must be deterministic, except for purely informational text.
//
// Recover does not use raft.RecoverCluster, because that is not crash-safe. It records the new members only in a new
// snapshot, and then empties the log in many separate writes. A crash partway would leave the new configuration under
// the old cluster ID. Instead, Recover keeps the log and makes four writes, each of them atomic:
//
//  1. The intent to recover. From then on, Open rejects the directory.
//  2. Raft's term, higher than all terms in the log.
//  3. The entries, in one batch.
//  4. The new cluster ID, with the old one added to the list of previous IDs.
//
// After a crash, a second Recover resumes where the first one stopped. It then ignores clusterID, and returns
// the ID that the first attempt stored.
func (d *Dir) Recover(clusterID string, entries func(term, index uint64) []*raft.Log) (string, error) {
	d.writeMu.Lock()
	defer d.writeMu.Unlock()
	switch {
	case !d.offline:
		return "", errors.New("recover: the directory was not opened for recovery")
	case !d.membership.HasJoinedCluster():
		return "", fmt.Errorf("recover: %s belongs to no cluster yet", d.absPath)
	}
	term, index, err := d.LastTermAndIndex()
	if err != nil {
		return "", err
	}
	if d.membership.UnfinishedRecovery == nil {
		if err := d.beginRecovery(clusterID, term); err != nil {
			return "", err
		}
	}
	r := d.membership.UnfinishedRecovery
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

// beginRecovery stores the intent record. d.writeMu must be held.
func (d *Dir) beginRecovery(clusterID string, last uint64) error {
	current, err := d.stable.GetUint64([]byte(keyCurrentTerm))
	if err != nil {
		return err
	}
	next := d.membership
	next.UnfinishedRecovery = &RecoveryIntent{ClusterID: clusterID, Term: max(current, last) + 1}
	return d.saveMembership(next)
}

// finishRecovery stores the new cluster ID and removes the intent record. d.writeMu must be held.
func (d *Dir) finishRecovery() error {
	next := d.membership
	next.PreviousClusterIDs = append([]string{next.ClusterID}, next.PreviousClusterIDs...)
	next.PreviousClusterIDs = slices.Clip(next.PreviousClusterIDs[:min(len(next.PreviousClusterIDs), MaxPreviousClusterIDs)])
	next.LastRecoveryTerm = next.UnfinishedRecovery.Term
	next.ClusterID = next.UnfinishedRecovery.ClusterID
	next.UnfinishedRecovery = nil
	next.BootstrapPromise = &Promise{NodeIDs: []string{d.nodeID}, Voters: 1}
	next.LogInitialized = true
	// HadPeers lets this single-node cluster start even if --bootstrap-expect is greater than 1.
	next.HadPeers = true
	next.RemovedFromCluster = false
	return d.saveMembership(next)
}

// IsUnusedSinceRecovery reports whether this directory was recovered and no Raft leader has written to its log
// since. A leader would write in a later term, so it is enough to check whether the last entry still has the
// recovery's term.
func (d *Dir) IsUnusedSinceRecovery() (bool, error) {
	recovered := d.Membership().LastRecoveryTerm
	term, _, err := d.LastTermAndIndex()
	return recovered != 0 && term == recovered, err
}
