package store

import (
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
)

// fatalRecorder records the errors passed to Options.Fatal.
type fatalRecorder struct {
	mu   sync.Mutex
	errs []error
}

func (r *fatalRecorder) fatal(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.errs = append(r.errs, err)
}

// snapshotErrs returns a copy of errs, for use while failures may still be reported concurrently.
func (r *fatalRecorder) snapshotErrs() []error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.errs)
}

func mustOpen(t *testing.T, path string) (*Dir, *fatalRecorder) {
	t.Helper()
	rec := &fatalRecorder{}
	d, err := Open(path, Options{Fatal: rec.fatal})
	if err != nil {
		t.Fatalf("open %s: %v", path, err)
	}
	t.Cleanup(func() { _ = d.Close() })
	return d, rec
}

func mustFailOpen(t *testing.T, path string) error {
	t.Helper()
	d, err := Open(path, Options{Fatal: func(error) {}})
	if err == nil {
		_ = d.Close()
		t.Fatalf("%s was opened", path)
	}
	return err
}

func mustClose(t *testing.T, d *Dir) {
	t.Helper()
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}

func testEntry(index uint64) *raft.Log {
	return &raft.Log{Index: index, Term: 1 + index/100, Type: raft.LogCommand, Data: []byte{byte(index), 2, 3},
		Extensions: []byte("ext")}
}

func testEntries(first, last uint64) (es []*raft.Log) {
	for i := first; i <= last; i++ {
		es = append(es, testEntry(i))
	}
	return es
}

// bootstrapDir creates and closes the directory of a bootstrap voter with entries 1 through last.
func bootstrapDir(t *testing.T, path string, last uint64) {
	t.Helper()
	d, _ := mustOpen(t, path)
	if err := d.SetBootstrapPromise(Promise{NodeIDs: []string{d.NodeID()}, Voters: 1}); err != nil {
		t.Fatal(err)
	}
	logs, stable, _ := d.rawStores()
	if err := stable.SetUint64([]byte(keyCurrentTerm), 1); err != nil {
		t.Fatal(err)
	}
	if err := logs.StoreLogs(testEntries(1, last)); err != nil {
		t.Fatal(err)
	}
	if err := d.SetJoinedCluster("cluster"); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
}

// addSnapshot adds a snapshot that ends at index to a closed directory.
func addSnapshot(t *testing.T, path string, index uint64, content string) {
	t.Helper()
	d, _ := mustOpen(t, path)
	defer mustClose(t, d)
	s, err := d.Snapshots()
	if err != nil {
		t.Fatal(err)
	}
	mustWriteSnapshot(t, s, index, content)
}

// mustWriteSnapshot writes a snapshot with the term that testEntry assigns to index, and returns its ID.
func mustWriteSnapshot(t *testing.T, s raft.SnapshotStore, index uint64, content string) string {
	t.Helper()
	sink, err := s.Create(raft.SnapshotVersionMax, index, testEntry(index).Term, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := sink.Write([]byte(content)); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	return sink.ID()
}

// rawStores is like RaftStores, but returns the concrete type of the stable store.
func (d *Dir) rawStores() (raft.LogStore, *StableStore, *Log) {
	logs, _, log := d.RaftStores()
	return logs, d.stable, log
}

func mustReadFile(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func mustWriteFile(t *testing.T, path string, b []byte) {
	t.Helper()
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}
