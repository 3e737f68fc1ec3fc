package store

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// mustOpenOffline opens an existing directory with OpenOffline.
func mustOpenOffline(t *testing.T, path string) *Dir {
	t.Helper()
	rec := &fatalRecorder{}
	d, err := OpenOffline(path, Options{Fatal: rec.fatal})
	if err != nil {
		t.Fatalf("open %s: %v", path, err)
	}
	t.Cleanup(func() { _ = d.Close() })
	return d
}

// recoveryEntries returns the entries that a recovery adds in these tests.
func recoveryEntries(term, index uint64) []*raft.Log {
	return []*raft.Log{{Index: index, Term: term, Type: raft.LogConfiguration, Data: []byte("alone")},
		{Index: index + 1, Term: term, Data: []byte("tokens")}}
}

// recoveryCrashPoints are the points at which a recovery can be interrupted, keyed by its last completed write.
var recoveryCrashPoints = map[string]func(*Dir) error{
	"nothing":  func(*Dir) error { return nil },
	"decision": func(d *Dir) error { return d.beginRecovery("new", 2) },
	"term": func(d *Dir) error {
		return errors.Join(d.beginRecovery("new", 2), setTerm(d.stable, d.membership.UnfinishedRecovery.Term))
	},
	"entries": func(d *Dir) error {
		if err := errors.Join(d.beginRecovery("new", 2),
			setTerm(d.stable, d.membership.UnfinishedRecovery.Term)); err != nil {
			return err
		}
		return d.log.StoreLogs(recoveryEntries(d.membership.UnfinishedRecovery.Term, 131))
	},
}

func TestRecover_Interrupted_BlocksOpenAndResumes(t *testing.T) {
	for what, crash := range recoveryCrashPoints {
		t.Run(what, func(t *testing.T) {
			path := t.TempDir()
			bootstrapDir(t, path, 130)
			d := mustOpenOffline(t, path)
			if err := crash(d); err != nil {
				t.Fatal(err)
			}
			mustClose(t, d)
			if what != "nothing" {
				var unfinished *UnfinishedRecoveryError
				if err := mustFailOpen(t, path); !errors.As(err, &unfinished) ||
					!strings.HasPrefix(err.Error(), path) || !strings.Contains(err.Error(), "`sidelock recover`") {
					t.Fatalf("a half recovered directory: %v", err)
				}
			}
			d = mustOpenOffline(t, path)
			id, err := d.Recover("second", recoveryEntries)
			if err != nil {
				t.Fatal(err)
			}
			mustClose(t, d)
			want := "new" // the ID chosen by the first attempt
			if what == "nothing" {
				want = "second"
			}
			d, _ = mustOpen(t, path)
			checkRecovered(t, d, want)
			if id != want {
				t.Errorf("recovered as %q, said %q", want, id)
			}
		})
	}
}

func checkRecovered(t *testing.T, d *Dir, id string) {
	t.Helper()
	m := d.Membership()
	if m.ClusterID != id || !slices.Equal(m.PreviousClusterIDs, []string{"cluster"}) || m.UnfinishedRecovery != nil || !m.LogInitialized ||
		m.BootstrapPromise == nil || !m.BootstrapPromise.Equal(Promise{NodeIDs: []string{d.NodeID()}, Voters: 1}) {
		t.Errorf("membership %+v", m)
	}
	logs, stable, _ := d.rawStores()
	last, err := logs.LastIndex()
	if err != nil || last != 132 {
		t.Errorf("LastIndex = %d, %v; want 132", last, err)
	}
	term, err := stable.GetUint64([]byte(keyCurrentTerm))
	if err != nil || term != 3 {
		t.Errorf("term %d: %v", term, err)
	}
	for i := uint64(1); i <= 130; i++ {
		var e raft.Log
		if err := logs.GetLog(i, &e); err != nil || e.Term != testEntry(i).Term {
			t.Fatalf("entry %d: %+v %v", i, e, err)
		}
	}
	for i, want := range recoveryEntries(3, 131) {
		var e raft.Log
		if err := logs.GetLog(131+uint64(i), &e); err != nil || e.Term != 3 || e.Type != want.Type ||
			string(e.Data) != string(want.Data) {
			t.Errorf("added entry %d: %+v %v", i, e, err)
		}
	}
}

func TestRecover_Repeated_RecordsReplacedClusters(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 3)
	for i := range MaxPreviousClusterIDs + 3 {
		d := mustOpenOffline(t, path)
		if _, err := d.Recover(string(rune('a'+i)), recoveryEntries); err != nil {
			t.Fatal(err)
		}
		m := d.Membership()
		if m.ClusterID != string(rune('a'+i)) || len(m.PreviousClusterIDs) != min(i+1, MaxPreviousClusterIDs) || i > 0 &&
			m.PreviousClusterIDs[0] != string(rune('a'+i-1)) {
			t.Fatalf("round %d: %+v", i, m)
		}
		mustClose(t, d)
	}
}

// The log may be empty or may end before the snapshot.
func TestRecover_SnapshotAheadOfLog_AppendsAfterSnapshot(t *testing.T) {
	for _, last := range []uint64{0, 20} {
		path := t.TempDir()
		bootstrapDir(t, path, 30)
		addSnapshot(t, path, 50, "state")
		d, _ := mustOpen(t, path)
		logs, _, _ := d.rawStores()
		if err := logs.DeleteRange(last+1, 30); err != nil {
			t.Fatal(err)
		}
		mustClose(t, d)
		d = mustOpenOffline(t, path)
		if term, index, err := d.LastTermAndIndex(); err != nil || term != 1 || index != 50 {
			t.Fatalf("last entry: term %d, index %d, %v", term, index, err)
		}
		if _, err := d.Recover("new", recoveryEntries); err != nil {
			t.Fatal(err)
		}
		mustClose(t, d)
		d, _ = mustOpen(t, path)
		if at, err := d.log.LastIndex(); err != nil || at != 52 {
			t.Fatalf("LastIndex = %d, %v; want 52", at, err)
		}
	}
}

func TestOpenOffline_CreatesNothingAndKeepsBootCount(t *testing.T) {
	path := t.TempDir()
	if _, err := OpenOffline(path, Options{Fatal: func(error) {}}); !errors.Is(err, ErrNotDataDir) ||
		!strings.Contains(err.Error(), path) {
		t.Fatal(err)
	}
	if there, err := exists(path + "/" + lockFile); there || err != nil {
		t.Fatalf("something was made: %v", err)
	}
	bootstrapDir(t, path, 3)
	mustClose(t, mustOpenOffline(t, path))
	d, _ := mustOpen(t, path)
	if d.BootCount() != 2 {
		t.Errorf("boot %d", d.BootCount())
	}
	if _, err := d.Recover("new", recoveryEntries); err == nil {
		t.Error("Recover succeeded on a directory that was not opened offline")
	}
	if _, err := OpenOffline(path, Options{Fatal: func(error) {}}); !errors.Is(err, ErrInUse) ||
		!strings.Contains(err.Error(), "stop the sidecar") {
		t.Errorf("in use: %v", err)
	}
}

func TestRecover_FreshDirectory_Fails(t *testing.T) {
	path := t.TempDir()
	d, _ := mustOpen(t, path)
	mustClose(t, d)
	d = mustOpenOffline(t, path)
	if _, err := d.Recover("new", recoveryEntries); err == nil || !strings.Contains(err.Error(), "no cluster") {
		t.Fatal(err)
	}
}

func TestIsUnusedSinceRecovery_LeaderWritesEntry_IsFalse(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 3)
	d := mustOpenOffline(t, path)
	defer mustClose(t, d)
	check := func(want bool, when string) {
		t.Helper()
		if unused, err := d.IsUnusedSinceRecovery(); err != nil || unused != want {
			t.Errorf("%s: %v, %v", when, unused, err)
		}
	}
	check(false, "never recovered")
	last, err := d.log.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	self := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(d.NodeID())}}})
	add := func(typ raft.LogType, term uint64, data []byte) {
		t.Helper()
		last++
		if err := d.log.StoreLog(&raft.Log{Index: last, Term: term, Type: typ, Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := d.Recover("new", func(term, index uint64) []*raft.Log {
		return []*raft.Log{{Index: index, Term: term, Type: raft.LogConfiguration, Data: self},
			{Index: index + 1, Term: term, Type: raft.LogCommand}}
	}); err != nil {
		t.Fatal(err)
	}
	check(true, "just recovered")
	last += 2
	add(raft.LogNoop, 9, nil)
	check(false, "led")
	add(raft.LogConfiguration, 9, self)
	check(false, "led, and the last entry is a configuration")
}
