package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/raftnode/peer"
)

// createFullDir creates a data directory with every kind of content: a compacted log, a snapshot that covers the
// compacted part, and peers.
func createFullDir(t *testing.T, path string) {
	t.Helper()
	const last = 160
	bootstrapDir(t, path, last)
	addSnapshot(t, path, last-70, strings.Repeat("the state of "+path, 100))
	d, _ := mustOpen(t, path)
	logs, stable, _ := d.rawStores()
	if err := errors.Join(logs.DeleteRange(1, last-100), vote(stable, 3, "n_a"),
		d.SavePeers(t.Context(), map[string]peer.PersistedPeer{"n_a": {Endpoint: peer.Endpoint{Name: "a", Address: "127.0.0.1:1"}}})); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
}

// dumpDir returns a text form of all the data in a directory that a node relies on. Any error either came from Open
// or was reported to Fatal.
func dumpDir(path string) (string, error) {
	rec := &fatalRecorder{}
	d, err := Open(path, Options{Fatal: rec.fatal, ReleaseVersion: "1.0.0"})
	if err != nil {
		return "", err
	}
	defer d.Close()
	var b strings.Builder
	m := d.Membership()
	fmt.Fprintln(&b, d.NodeID(), m.ClusterID, m.BootstrapPromise, m.PreviousClusterIDs)
	logs, stable, log := d.rawStores()
	first, err := log.FirstIndex()
	if err != nil {
		return "", err
	}
	last, _ := log.LastIndex()
	for i := first; i <= last; i++ {
		var e raft.Log
		if err := logs.GetLog(i, &e); err != nil {
			return "", err
		}
		fmt.Fprintln(&b, e.Index, e.Term, e.Type, e.Data, e.Extensions)
	}
	now, err := stable.GetUint64([]byte(keyCurrentTerm))
	if err != nil {
		return "", err
	}
	term, err := stable.GetUint64(voteTermKey)
	if err != nil {
		return "", err
	}
	cand, err := stable.Get(voteCandKey)
	if err != nil {
		return "", err
	}
	fmt.Fprintln(&b, now, term, string(cand))
	snaps, err := d.Snapshots()
	if err != nil {
		return "", err
	}
	list, err := snaps.List()
	if err != nil {
		return "", err
	}
	for _, meta := range list {
		_, r, err := snaps.Open(meta.ID)
		if err != nil {
			return "", err
		}
		state, err := io.ReadAll(r)
		if err := errors.Join(err, r.Close()); err != nil {
			return "", err
		}
		fmt.Fprintln(&b, *meta, string(state))
	}
	d.Peers() // must not panic
	return b.String(), errors.Join(rec.errs...)
}

// firstSegment is the log's first segment.
const firstSegment = "0000000001.wal"

// findFile finds the one file of that name in a directory.
func findFile(t *testing.T, dir, name string) string {
	t.Helper()
	for _, pattern := range []string{filepath.Join(snapshotsDir, "*", name), filepath.Join(logDirName, name)} {
		if at, err := filepath.Glob(filepath.Join(dir, pattern)); err == nil && len(at) == 1 {
			return at[0]
		}
	}
	return filepath.Join(dir, name)
}

// This test checks property P19 for the directory as a whole. However one of its files is corrupted, either the
// directory is rejected with an error that names the file and a remedy, or its content is unchanged.
func TestOpen_AnyFileCorrupted_IsRejectedOrHarmless(t *testing.T) {
	t.Parallel()
	base, other := t.TempDir(), t.TempDir()
	createFullDir(t, base)
	createFullDir(t, other)
	older := t.TempDir()
	copyDir(t, base, older)
	if err := os.Rename(older, older+"-kept"); err != nil {
		t.Fatal(err)
	}
	older += "-kept"
	want, err := dumpDir(base)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := dumpDir(base); err != nil { // the copy is now two boots behind
		t.Fatal(err)
	}
	harmless := []string{lockFile, peersFile}
	for _, name := range []string{lockFile, membershipFile, peersFile, raftDBFile, firstSegment, snapshotMetaFile,
		snapshotStateFile} {
		good := mustReadFile(t, findFile(t, base, name))
		for what, bad := range corruptions(good, mustReadFile(t, findFile(t, other, name)), mustReadFile(t, findFile(t, older, name)), name) {
			dir := t.TempDir()
			copyDir(t, base, dir)
			file := findFile(t, dir, name)
			if bad == nil {
				if err := os.Remove(file); err != nil {
					t.Fatal(err)
				}
			} else {
				mustWriteFile(t, file, bad)
			}
			got, err := dumpDir(dir)
			switch {
			case err != nil && slices.Contains(harmless, name):
				t.Errorf("%s, %s: Open rejected harmless damage: %v", name, what, err)
			case err != nil && (!mentionsFile(err, name) || !hasRemedy(err)):
				t.Errorf("%s, %s: the error does not name both the file and a remedy: %v", name, what, err)
			case err == nil && got != want:
				t.Errorf("%s, %s: got\n%.300s\nwant\n%.300s", name, what, got, want)
			case err == nil && !slices.Contains(harmless, name) && !strings.HasPrefix(what, "bit"):
				// A flipped bit may hit white space or an unused page. All other corruption must be detected.
				t.Errorf("%s, %s: went unnoticed", name, what)
			}
		}
	}
}

// mentionsFile reports whether an error names a file, or the directory of the log for a segment.
func mentionsFile(err error, file string) bool {
	message := filepath.ToSlash(err.Error())
	return strings.Contains(message, filepath.ToSlash(file)) || file == firstSegment && strings.Contains(message, "/"+logDirName+":")
}

// hasRemedy reports whether an error includes a remedy.
func hasRemedy(err error) bool {
	return strings.Contains(err.Error(), "move its whole data directory away") ||
		strings.Contains(err.Error(), "move the whole data directory away")
}

// corruptions returns corrupted versions of a file, keyed by description. A nil value means that the file is missing.
func corruptions(good, other, older []byte, name string) map[string][]byte {
	bad := map[string][]byte{
		"missing":      nil,
		"empty":        {},
		"half":         good[:len(good)/2],
		"zeroed":       make([]byte, len(good)),
		"another node": other,
		"trailing":     append(bytes.Clone(good), "{}"...),
	}
	if name == raftDBFile {
		delete(bad, "half") // the second half may be unused; see TestOpen_RaftDBTruncated_IsRejected
	}
	if name == raftDBFile || name == firstSegment {
		delete(bad, "trailing") // trailing data is beyond the part in use
	}
	if slices.Contains([]string{raftDBFile, firstSegment}, name) {
		bad["older copy"] = older
	}
	if strings.HasSuffix(name, ".json") {
		bad["newer format"] = bytes.Replace(good, []byte(`"format": 1`), []byte(`"format": 2`), 1)
		bad["other file"] = bytes.Replace(good, []byte(`"file": "`), []byte(`"file": "x`), 1)
	}
	used := len(bytes.TrimRight(good, "\x00"))
	for i := 0; i < used; i += max(used/40, 1) {
		b := bytes.Clone(good)
		b[i] ^= 1 << (i % 8)
		bad[fmt.Sprintf("bit at %d", i)] = b
	}
	return bad
}

func copyDir(t *testing.T, from, to string) {
	t.Helper()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
}

// Every file records the release that wrote it.
func TestOpen_NewerFormat_ErrorNamesRelease(t *testing.T) {
	for _, name := range []string{membershipFile, snapshotMetaFile} {
		base := t.TempDir()
		createFullDir(t, base)
		file := findFile(t, base, name)
		newer := bytes.Replace(mustReadFile(t, file), []byte(`"format": 1,`),
			[]byte(`"format": 7, "writer_version": "3.4.5", "flavour": true,`), 1)
		mustWriteFile(t, file, newer)
		_, err := Open(base, Options{Fatal: func(error) {}, ReleaseVersion: "1.0.0"})
		var format *FormatError
		if !errors.As(err, &format) || !strings.Contains(err.Error(), "3.4.5") || !strings.Contains(err.Error(), "1.0.0") ||
			!strings.Contains(err.Error(), "has format 7") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
