package store

import (
	"testing"

	"github.com/hashicorp/raft"
)

// Raft empties the log after it has installed a snapshot. If raft stops before doing so, the log is emptied at its
// next start.
func TestSnapshots_NewestReplacesLog_EmptiesLog(t *testing.T) {
	for name, test := range map[string]struct{ index, first uint64 }{
		"log ends before the snapshot": {500, 0},
		"log continues it":             {35, 1},
	} {
		t.Run(name, func(t *testing.T) {
			path := t.TempDir()
			bootstrapDir(t, path, 40)
			addSnapshot(t, path, test.index, "installed")
			d, _ := mustOpen(t, path)
			if _, err := d.Snapshots(); err != nil {
				t.Fatal(err)
			}
			if first, err := d.log.FirstIndex(); err != nil || first != test.first {
				t.Errorf("FirstIndex = %d, want %d (%v)", first, test.first, err)
			}
		})
	}
}

func TestSnapshots_NewestConflictsWithLog_EmptiesLog(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 40)
	addConflictingSnapshot(t, path, 35)
	d, _ := mustOpen(t, path)
	if _, err := d.Snapshots(); err != nil {
		t.Fatal(err)
	}
	if last, err := d.log.LastIndex(); err != nil || last != 0 {
		t.Errorf("LastIndex = %d, %v; want 0", last, err)
	}
}

// This test recovers a directory whose process exited before raft could empty the log.
func TestRecover_SnapshotReplacesLongerLog_CanBeOpened(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 40)
	addConflictingSnapshot(t, path, 35)
	d := mustOpenOffline(t, path)
	if _, err := d.Recover("new", recoveryEntries); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
	mustOpen(t, path)
}

// `sidelock recover` compares the surviving nodes by their last entries and shows the state that results from their
// logs.
func TestOpenOffline_SnapshotReplacesLog_LogIsEmpty(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 40)
	addConflictingSnapshot(t, path, 35)
	d := mustOpenOffline(t, path)
	if term, index, err := d.LastTermAndIndex(); err != nil || term != testEntry(35).Term+1 || index != 35 {
		t.Errorf("the last entry has term %d and index %d, %v", term, index, err)
	}
	if last, err := d.log.LastIndex(); err != nil || last != 0 {
		t.Errorf("LastIndex = %d, %v; want 0", last, err)
	}
}

// addConflictingSnapshot adds a snapshot whose last entry is not the one in the log.
func addConflictingSnapshot(t *testing.T, path string, index uint64) {
	t.Helper()
	d, _ := mustOpen(t, path)
	defer mustClose(t, d)
	s, err := d.Snapshots()
	if err != nil {
		t.Fatal(err)
	}
	sink, err := s.Create(raft.SnapshotVersionMax, index, testEntry(index).Term+1, raft.Configuration{}, 1, nil)
	if err == nil {
		err = sink.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
}
