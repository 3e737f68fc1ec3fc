package store

import (
	"bytes"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/sidelock/sidelock/raftnode/peer"
	"github.com/sidelock/sidelock/test/support/golden"
)

func TestFiles_Format_IsUnchanged(t *testing.T) {
	golden.CheckMessages(t, recordEnvelope{}, Membership{}, peer.PersistedPeer{}, raftRecord{}, snapshotMeta{})
	if owner := (&Dir{nodeID: "n_a"}).logOwnerID(); owner != 0x2191c31925bdc171 {
		t.Errorf("the log of n_a has owner %#x, which other releases would reject", owner)
	}
}

// withNewFields returns a record as a later release would write it: each object has one more field.
func withNewFields(raw []byte) []byte {
	raw = bytes.ReplaceAll(raw, []byte("{"), []byte(`{"added": {},`))
	return regexp.MustCompile(`crc32c:\w+`).ReplaceAll(raw, []byte(recordChecksum(raw)))
}

// A downgrade must work: the earlier release ignores and drops the fields that it does not know.
func TestOpen_LaterReleaseAddedFields_KeepsKnownFields(t *testing.T) {
	path := t.TempDir()
	createFullDir(t, path)
	want, err := dumpDir(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{membershipFile, peersFile, snapshotMetaFile} {
		file := findFile(t, path, name)
		mustWriteFile(t, file, withNewFields(mustReadFile(t, file)))
	}
	d, _ := mustOpen(t, path)
	raw, err := d.encodeRecord(filepath.Join(path, raftDBFile), raftRecord{d.wal.Revision(), d.stable.persisted})
	if err != nil {
		t.Fatal(err)
	}
	if err := d.raftDB.Set([]byte(raftStateKey), withNewFields(raw)); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
	if got, err := dumpDir(path); err != nil || got != want {
		t.Fatalf("%v:\n%.300s\nwant\n%.300s", err, got, want)
	}
	d, _ = mustOpen(t, path)
	if d.Peers()["n_a"].Address != "127.0.0.1:1" {
		t.Errorf("peers: %v", d.Peers())
	}
	if err := d.UpdateMembership(func(m *Membership) { m.HadPeers = true }); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
	if got, err := dumpDir(path); err != nil || got != want || bytes.Contains(mustReadFile(t, findFile(t, path, membershipFile)), []byte("added")) {
		t.Errorf("after a change: %v:\n%.300s\nwant\n%.300s", err, got, want)
	}
}
