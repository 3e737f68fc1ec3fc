package lease

import (
	"bytes"
	"errors"
	"testing"
	"time"
)

// withNextRelease calls f as if the build supported one more feature level.
func withNextRelease(f func()) {
	before := levels
	levels = append(levels[:len(levels):len(levels)], "v9.9.9")
	defer func() { levels = before }()
	f()
}

// An old replica stops at the entry that raises the level, and at any later snapshot, before it reads anything that
// it does not support.
func TestLevel_Unsupported_ErrorNamesRequiredRelease(t *testing.T) {
	var entry, snapshot []byte
	withNextRelease(func() {
		r := newFixture(t)
		e := Entry{Term: r.term, Commands: []Command{{Op: OpConfigure, Level: NewestLevel()}}}
		entry = AppendEntry(nil, &e)
		r.apply(e.Commands...)
		r.restore()
		if r.s.Level() != NewestLevel() {
			t.Errorf("level %d after it was raised", r.s.Level())
		}
		r.apply(Command{Op: OpConfigure, Level: 1})
		if r.s.Level() != NewestLevel() {
			t.Errorf("lowered to level %d", r.s.Level())
		}
		snapshot = snapshotBytes(t, r.s.Snapshot())
	})
	_, inEntry := DecodeEntry(entry)
	_, inSnapshot := Restore(bytes.NewReader(snapshot))
	for name, err := range map[string]error{"entry": inEntry, "snapshot": inSnapshot,
		"head of the snapshot": CheckSnapshotFormat(bytes.NewReader(snapshot))} {
		if needs, ok := errors.AsType[*NewerError](err); !ok || needs.Release != "v9.9.9" || !errors.Is(err, ErrNewer) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A cluster has a feature level from its first entry.
func TestLevel_NewCluster_StartsAtFirstLevel(t *testing.T) {
	if level := New().Level(); level != 0 {
		t.Errorf("got level %d for a new state, want 0", level)
	}
	r := newFixture(t)
	if r.tick(time.Second); r.s.Level() != 1 {
		t.Errorf("level %d", r.s.Level())
	}
}
