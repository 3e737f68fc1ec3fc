package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

type Inspection struct {
	Fresh  bool // there is no data yet: the next Open creates it
	InUse  bool // a process has the directory open
	Holder int  // PID of that process; 0 if unknown

	// The remaining fields are not set if Fresh is true.
	NodeID     string
	Membership Membership
}

// Inspect reads the membership in a directory without modifying anything. Unlike Open, it does not verify the other
// files. It returns the same errors as Open, except ErrInUse.
func Inspect(path, release string) (in Inspection, err error) {
	d := &Dir{path: path, options: Options{Release: release}}
	err = d.loadMembership()
	if errors.Is(err, fs.ErrNotExist) {
		return Inspection{Fresh: true}, nil
	}
	in.NodeID, in.Membership = d.nodeID, d.membership
	if err != nil {
		return in, err
	}
	f, err := os.Open(filepath.Join(path, lockFile))
	if errors.Is(err, fs.ErrNotExist) {
		return in, nil
	}
	if err != nil {
		return in, fmt.Errorf("check whether the data directory is in use: %w", err)
	}
	defer f.Close()                                   // releases the lock
	in.InUse, in.Holder, err = lockedByOther(f, true) // shared: concurrent inspections do not block each other
	return in, err
}
