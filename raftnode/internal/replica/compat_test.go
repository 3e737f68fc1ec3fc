package replica

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

// newerCommand is a command whose operation this release does not know.
type newerCommand struct{ lease.RenewBatch }

func (*newerCommand) Op() lease.Op { return 200 }

// newerReleaseData returns a snapshot and a log entry such as a newer release might write.
func newerReleaseData() (snapshot, entry []byte) {
	e := lease.Entry{Term: 1, Commands: []lease.Command{&newerCommand{}}}
	return []byte("sidelock-state\x00\xff and more"), lease.AppendEntry(nil, &e)
}

func wantUpgradeHint(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, lease.ErrNewerVersion) {
		t.Fatalf("got %v, want ErrNewer", err)
	}
	for _, part := range []string{"upgrade this node", "start the release that this data directory last ran with",
		"`sidelock member list`"} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q is missing: %v", part, err)
		}
	}
}

// The state machine must never skip an entry or a snapshot from a newer release.
func TestFSM_NewerData_StopsWithUpgradeHint(t *testing.T) {
	snapshot, entry := newerReleaseData()
	for name, feed := range map[string]func(*fsm) error{
		"entry": func(m *fsm) error {
			err, _ := m.Apply(&raft.Log{Index: 1, Term: 1, Data: entry}).(error)
			return err
		},
		"snapshot": func(m *fsm) error { return m.Restore(io.NopCloser(bytes.NewReader(snapshot))) },
	} {
		var fatalErr error
		m := newTestFSM(func(err error) { fatalErr = err })
		wantUpgradeHint(t, feed(m))
		wantUpgradeHint(t, fatalErr)
		tick := lease.Entry{Term: 1}
		if err, failed := m.Apply(&raft.Log{Index: 2, Term: 1, Data: lease.AppendEntry(nil, &tick)}).(error); !failed ||
			m.lastCommandIndex.Load() != 0 {
			t.Errorf("%s: continued after the entry: %v", name, err)
		}
		if _, err := m.Snapshot(); err == nil {
			t.Errorf("%s: Snapshot succeeded, want an error", name)
		}
	}
}

// The node must not join the cluster by falling back to an older snapshot, or to the part of the log before the newer
// entry.
func TestCheckFormatSupported_NewerOrOlderData_IsRejected(t *testing.T) {
	snapshot, entry := newerReleaseData()
	tick := lease.AppendEntry(nil, &lease.Entry{Term: 1})
	logOf := func(first uint64, data ...[]byte) raft.LogStore {
		s := raft.NewInmemStore()
		for i, d := range data {
			kind := raft.LogCommand
			if d == nil {
				kind, d = raft.LogConfiguration, []byte("what raft writes")
			}
			if err := s.StoreLog(&raft.Log{Index: first + uint64(i), Term: 1, Type: kind, Data: d}); err != nil {
				t.Fatal(err)
			}
		}
		return s
	}
	snapshotsOf := func(contents ...[]byte) raft.SnapshotStore {
		s, err := raft.NewFileSnapshotStoreWithLogger(t.TempDir(), 2, newRaftLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			t.Fatal(err)
		}
		_, transport := raft.NewInmemTransport("")
		for i, b := range contents {
			sink, err := s.Create(raft.SnapshotVersionMax, uint64(i+1)*10, 1, raft.Configuration{}, 1, transport)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := sink.Write(b); err != nil {
				t.Fatal(err)
			}
			if err := sink.Close(); err != nil {
				t.Fatal(err)
			}
		}
		return s
	}
	var old bytes.Buffer
	if _, err := lease.New().Snapshot().WriteTo(&old); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		logs      raft.LogStore
		snapshots raft.SnapshotStore
	}{
		"nothing":                        {logOf(1), snapshotsOf()},
		"a log":                          {logOf(1, nil, tick, nil, tick), snapshotsOf()},
		"a snapshot and the rest":        {logOf(8, tick, tick, tick, tick), snapshotsOf(old.Bytes())},
		"a newer entry in a snapshot":    {logOf(9, entry, entry, tick), snapshotsOf(old.Bytes())},
		"a damaged entry, Raft's to see": {logOf(1, tick[:1]), snapshotsOf()},
		"a damaged snapshot, as well":    {logOf(1), snapshotsOf([]byte("sidelock"))},
	} {
		if err := checkFormatSupported(c.logs, c.snapshots, new(nonCommandTracker)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, c := range map[string]struct {
		logs      raft.LogStore
		snapshots raft.SnapshotStore
	}{
		"a newer entry":             {logOf(1, nil, tick, entry, tick), snapshotsOf()},
		"an entry after a snapshot": {logOf(10, tick, entry), snapshotsOf(old.Bytes())},
		"a snapshot":                {logOf(1), snapshotsOf(snapshot)},
		"the newest snapshot":       {logOf(1, nil, tick), snapshotsOf(old.Bytes(), snapshot)},
	} {
		t.Run(name, func(t *testing.T) {
			wantUpgradeHint(t, checkFormatSupported(c.logs, c.snapshots, new(nonCommandTracker)))
		})
	}
	for name, err := range map[string]error{
		"an older entry": checkFormatSupported(logOf(1, []byte{11, 1, 0, 0, 0}), snapshotsOf(), new(nonCommandTracker)),
		"an older snapshot": checkFormatSupported(logOf(1), snapshotsOf([]byte("sidelock-state\x00\x10")),
			new(nonCommandTracker)),
	} {
		if !errors.Is(err, lease.ErrOlderFormat) {
			t.Errorf("%s: got %v, want ErrOlderFormat", name, err)
		}
	}
}
