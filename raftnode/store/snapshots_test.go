package store

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

func mustSnapshotStore(t *testing.T, d *Dir) raft.SnapshotStore {
	t.Helper()
	s, err := d.Snapshots()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func mustCreateSink(t *testing.T, s raft.SnapshotStore, index uint64) raft.SnapshotSink {
	t.Helper()
	conf := raft.Configuration{Servers: []raft.Server{{ID: "n_a", Address: "n_a", Suffrage: raft.Nonvoter}}}
	k, err := s.Create(raft.SnapshotVersionMax, index, 4, conf, 2, nil)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// The round trip includes all the metadata that raft needs.
func TestSnapshots_RoundTrip(t *testing.T) {
	d, rec := mustOpen(t, t.TempDir())
	s := mustSnapshotStore(t, d)
	if list, err := s.List(); err != nil || len(list) != 0 {
		t.Fatalf("%v %v", list, err)
	}
	content := strings.Repeat("the state", 20_000)
	k := mustCreateSink(t, s, 7)
	for i := 0; i < len(content); i += 1000 {
		if _, err := io.WriteString(k, content[i:i+1000]); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(k.Close(), k.Close(), k.Cancel()); err != nil {
		t.Fatal(err)
	}
	meta, r, err := s.Open(k.ID())
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil || string(got) != content {
		t.Fatalf("%d bytes, %v", len(got), err)
	}
	if meta.Index != 7 || meta.Term != 4 || meta.Size != int64(len(content)) || meta.Version != 1 ||
		meta.ConfigurationIndex != 2 ||
		len(meta.Configuration.Servers) != 1 || meta.Configuration.Servers[0].Suffrage != raft.Nonvoter ||
		meta.Configuration.Servers[0].ID != "n_a" {
		t.Errorf("%+v", meta)
	}
	if _, _, err := s.Open("1-2-3"); !errors.Is(err, fs.ErrNotExist) || len(rec.errs) != 0 {
		t.Errorf("opening a missing snapshot: got %v and fatal errors %v, want ErrNotExist and none", err, rec.errs)
	}
}

// A node may be taking its own snapshot while the leader sends another.
func TestSnapshots_ConcurrentSinks_NewestWins(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 30)
	d, _ := mustOpen(t, path)
	s := mustSnapshotStore(t, d)
	taken, sent, left := mustCreateSink(t, s, 10), mustCreateSink(t, s, 20), mustCreateSink(t, s, 30)
	if _, err := io.WriteString(sent, "b"); err != nil {
		t.Fatal(err)
	}
	if err := sent.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(taken, "a"); err != nil {
		t.Fatal(err)
	}
	if err := taken.Close(); err == nil {
		t.Fatal("raft would take the older one for the newest")
	}
	if list, err := s.List(); err != nil || len(list) != 1 || list[0].ID != sent.ID() {
		t.Fatalf("the newest: %v %v", list, err)
	}
	if _, err := io.WriteString(left, "c"); err != nil {
		t.Fatal(err)
	}
	// left is never finished. Close its file, as the exit of the process would: Windows cannot remove an open file.
	if err := left.(*snapshotSink).file.Close(); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
	d, _ = mustOpen(t, path)
	mustSnapshotStore(t, d)
	names, err := os.ReadDir(filepath.Join(path, snapshotsDir))
	if err != nil || len(names) != 2 {
		t.Fatalf("%v %v", names, err)
	}
	if newest, err := d.newSnapshotStore().newestMeta(); err != nil || newest.Index != 20 {
		t.Errorf("got newest snapshot index %d, error %v; want 20", newest.Index, err)
	}
}

// Within one millisecond, a follower may receive the same snapshot that it is taking or has just taken.
func TestSnapshots_SameEntryAndMillisecond_AllSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, rec := mustOpen(t, t.TempDir())
		s := mustSnapshotStore(t, d)
		write := func(k raft.SnapshotSink, content string) {
			_, err := io.WriteString(k, content)
			if err := errors.Join(err, k.Close()); err != nil {
				t.Fatal(err)
			}
		}
		first, second := mustCreateSink(t, s, 7), mustCreateSink(t, s, 7)
		write(first, "first")
		write(second, "second")
		third := mustCreateSink(t, s, 7)
		write(third, "third")
		list, err := s.List()
		if err != nil || len(list) != 1 || list[0].ID != third.ID() || len(rec.errs) != 0 {
			t.Fatalf("listed %+v, %v; fatal %v", list, err, rec.errs)
		}
		_, r, err := s.Open(third.ID())
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(r); string(got) != "third" || err != nil {
			t.Errorf("it holds %q, %v", got, err)
		}
		_ = r.Close()
	})
}

func TestSnapshots_Cancel_LeavesNoFiles(t *testing.T) {
	d, rec := mustOpen(t, t.TempDir())
	s := mustSnapshotStore(t, d)
	k := mustCreateSink(t, s, 10)
	if _, err := io.WriteString(k, "x"); err != nil {
		t.Fatal(err)
	}
	if err := k.Cancel(); err != nil {
		t.Fatal(err)
	}
	if names, err := os.ReadDir(filepath.Join(d.Path(), snapshotsDir)); err != nil || len(names) != 0 ||
		len(rec.errs) != 0 {
		t.Errorf("%v %v %v", names, err, rec.errs)
	}
}

// Raft itself would only log the error and retry.
func TestSnapshots_WriteFails_IsFatal(t *testing.T) {
	fails := map[string]func(k *snapshotSink) error{
		"write": func(k *snapshotSink) error { _, err := k.Write(make([]byte, 1<<20)); return err },
		"sync":  func(k *snapshotSink) error { return k.Close() },
	}
	for what, fail := range fails {
		d, rec := mustOpen(t, t.TempDir())
		k := mustCreateSink(t, mustSnapshotStore(t, d), 10).(*snapshotSink)
		if err := k.file.Close(); err != nil { // simulates a failed disk
			t.Fatal(err)
		}
		err := fail(k)
		var disk *DiskError
		if !errors.As(err, &disk) || len(rec.errs) != 1 || !strings.Contains(rec.errs[0].Error(), snapshotsDir) ||
			!strings.Contains(rec.errs[0].Error(), "could not be written") {
			t.Errorf("%s: %v; fatal %v", what, err, rec.errs)
		}
		if _, err := d.log.LastIndex(); !errors.As(err, &disk) {
			t.Errorf("%s: got %v, want a disk error", what, err)
		}
	}
}

// A node must not start in a term below that of its snapshot: it could vote or lead in that term again.
func TestSnapshots_TermInMemory_IsStoredFirst(t *testing.T) {
	path := t.TempDir()
	d, _ := mustOpen(t, path)
	_, stable, _ := d.RaftStores()
	if err := stable.SetUint64([]byte(keyCurrentTerm), 4); err != nil {
		t.Fatal(err)
	}
	if err := mustCreateSink(t, mustSnapshotStore(t, d), 9).Close(); err != nil {
		t.Fatal(err)
	}
	if term := d.stable.storedTerm(); term < 4 {
		t.Errorf("the snapshot is of term 4, and the stored term is %d", term)
	}
}
