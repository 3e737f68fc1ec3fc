package store

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSnapshots_CorruptState_IsFatal(t *testing.T) {
	d, rec := mustOpen(t, t.TempDir())
	s, err := d.Snapshots()
	if err != nil {
		t.Fatal(err)
	}
	for i := range uint64(RetainedSnapshots) {
		mustWriteSnapshot(t, s, 10+i, "the old state")
	}
	id := mustWriteSnapshot(t, s, 30, "the whole state")
	if list, err := s.List(); err != nil || len(list) != 1 || list[0].ID != id ||
		list[0].Size != int64(len("the whole state")) {
		t.Fatalf("%v %v", list, err)
	}
	if kept, err := os.ReadDir(filepath.Join(d.Path(), snapshotsDir)); err != nil || len(kept) != RetainedSnapshots {
		t.Fatalf("%d snapshots are kept: %v", len(kept), err)
	}
	if _, r, err := s.Open(id); err != nil {
		t.Fatal(err)
	} else if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	state := filepath.Join(d.Path(), snapshotsDir, id, "state.bin")
	mustWriteFile(t, state, []byte("the whole sTate"))
	_, _, err = s.Open(id)
	var corrupt *CorruptError
	if !errors.As(err, &corrupt) || !strings.Contains(err.Error(), id) || len(rec.errs) != 1 {
		t.Fatalf("%v; fatal %v", err, rec.errs)
	}
}
