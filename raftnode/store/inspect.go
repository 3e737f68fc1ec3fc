package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sidelock/sidelock/raftnode/peer"
)

// DirStatus describes a data directory, as returned by [Inspect].
type DirStatus struct {
	Uninitialized bool // there is no data yet: the next Open creates it
	InUse         bool // a process has the directory open
	HolderPID     int  // PID of that process; 0 if unknown
	KnowsPeers    bool // the node's cluster has had other members, or the node remembers a proxy

	// NodeID and Membership are zero if the directory has no data yet.
	NodeID     string
	Membership Membership
}

// Inspect reads the membership in a directory without modifying anything. Unlike Open, it does not verify the other
// files. It returns the same errors as Open, except ErrInUse.
func Inspect(path, release string) (in DirStatus, err error) {
	d := &Dir{path: path, options: Options{ReleaseVersion: release}}
	err = d.loadMembership()
	if errors.Is(err, fs.ErrNotExist) {
		return DirStatus{Uninitialized: true}, nil
	}
	in.NodeID = d.nodeID
	in.Membership = d.membership
	if err != nil {
		return in, err
	}
	var peers map[string]peer.PersistedPeer
	_ = d.readRecord(filepath.Join(path, peersFile), &peers) // the content is safe to lose
	delete(peers, in.NodeID)
	in.KnowsPeers = len(peers) > 0 || in.Membership.HasJoinedCluster() && !in.Membership.IsSingleNode()
	f, err := os.Open(filepath.Join(path, lockFile))
	if errors.Is(err, fs.ErrNotExist) {
		return in, nil
	}
	if err != nil {
		return in, fmt.Errorf("check whether the data directory is in use: %w", err)
	}
	defer f.Close()                                         // releases the lock
	in.InUse, in.HolderPID, err = tryLockOrReadPID(f, true) // a shared lock allows concurrent inspections
	return in, err
}
