package store

import (
	"bytes"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/test/support/golden"
)

func TestFiles_Format_IsUnchanged(t *testing.T) {
	golden.Messages(t, record{}, Membership{}, peer.Known{}, raftState{}, snapshotMeta{})
	if owner := (&Dir{node: "n_a"}).logOwner(); owner != 0x2191c31925bdc171 {
		t.Errorf("the log of n_a has the owner %#x: other releases would refuse it", owner)
	}
}

// withNewFields returns a record as a later release would write it: each object has one more field.
func withNewFields(raw []byte) []byte {
	raw = bytes.ReplaceAll(raw, []byte("{"), []byte(`{"added": {},`))
	return regexp.MustCompile(`crc32c:\w+`).ReplaceAll(raw, []byte(checksum(raw)))
}

// Going back to an earlier release must work: it ignores and drops the fields that it does not know.
func TestOpen_LaterReleaseAddedFields_LosesNothingElse(t *testing.T) {
	path := t.TempDir()
	whole(t, path)
	want, err := content(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{membershipFile, peersFile, metaFile} {
		file := pathOf(t, path, name)
		write(t, file, withNewFields(read(t, file)))
	}
	d, _ := open(t, path)
	raw, err := d.encode(filepath.Join(path, raftFile), d.stable.state)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.db.Set([]byte(stateKey), withNewFields(raw)); err != nil {
		t.Fatal(err)
	}
	shut(t, d)
	if got, err := content(path); err != nil || got != want {
		t.Fatalf("%v:\n%.300s\nwant\n%.300s", err, got, want)
	}
	d, _ = open(t, path)
	if d.Peers()["n_a"].Address != "127.0.0.1:1" {
		t.Errorf("peers: %v", d.Peers())
	}
	if err := d.Update(func(m *Membership) { m.Grown = true }); err != nil {
		t.Fatal(err)
	}
	shut(t, d)
	if got, err := content(path); err != nil || got != want || bytes.Contains(read(t, pathOf(t, path, membershipFile)), []byte("added")) {
		t.Errorf("after a change: %v:\n%.300s\nwant\n%.300s", err, got, want)
	}
}
