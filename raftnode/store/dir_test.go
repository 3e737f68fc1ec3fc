package store

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/raftnode/membership/bootstrap"
	"github.com/sidelock/sidelock/raftnode/peer"
)

func TestNodeID_SurvivesReopenButNotWipe(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	d, _ := mustOpen(t, path)
	first := d.NodeID()
	if !regexp.MustCompile("^n_[a-z2-7]{26}$").MatchString(first) || d.BootCount() != 1 {
		t.Fatalf("node %s, boot %d", first, d.BootCount())
	}
	mustClose(t, d)
	d, _ = mustOpen(t, path)
	if d.NodeID() != first || d.BootCount() != 2 {
		t.Fatalf("reopened as %s, was %s; boot %d", d.NodeID(), first, d.BootCount())
	}
	mustClose(t, d)
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
	d, _ = mustOpen(t, path)
	if d.NodeID() == first {
		t.Fatal("a wiped directory has its old identity")
	}
}

const secondProcessEnv = "STORE_TEST_SECOND_PROCESS"

func TestOpen_DirectoryInUse_IsRejected(t *testing.T) {
	if path := os.Getenv(secondProcessEnv); path != "" {
		_, err := Open(path, Options{Fatal: func(error) {}})
		fmt.Printf("in use: %v\n%v\n", errors.Is(err, ErrInUse), err)
		return
	}
	path := t.TempDir()
	d, _ := mustOpen(t, path)
	if err := mustFailOpen(t, path); !errors.Is(err, ErrInUse) {
		t.Fatalf("same process: %v", err)
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestOpen_DirectoryInUse_IsRejected$")
	cmd.Env = append(os.Environ(), secondProcessEnv+"="+path)
	out, err := cmd.CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("in use: true")) ||
		!bytes.Contains(out, fmt.Appendf(nil, "a sidecar already runs here (PID %d). If `sidelock status` is healthy, do nothing.",
			os.Getpid())) {
		t.Fatalf("other process: %v\n%s", err, out)
	}
	mustClose(t, d)
	mustOpen(t, path)
}

func TestMembership_PromiseAndCluster_AreImmutable(t *testing.T) {
	path := t.TempDir()
	d, _ := mustOpen(t, path)
	self := d.NodeID()
	p := Promise{NodeIDs: []string{self, "n_~"}, Voters: 1}
	for range 2 {
		if err := d.SetBootstrapPromise(p); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.SetBootstrapPromise(Promise{NodeIDs: []string{self, "n_~~"}, Voters: 1}); !errors.Is(err, ErrMembershipImmutable) {
		t.Fatalf("another promise before joining: %v", err)
	}
	if err := d.SetJoinedCluster("one"); err == nil {
		t.Fatal("joined before Raft was bootstrapped")
	}
	logs, _, _ := d.rawStores()
	if err := logs.StoreLog(testEntry(1)); err != nil {
		t.Fatal(err)
	}
	if err := d.SetJoinedCluster("one"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		for _, other := range []Promise{{NodeIDs: []string{self, "n_~"}, Voters: 2}, {NodeIDs: []string{self}, Voters: 1}} {
			if err := d.SetBootstrapPromise(other); !errors.Is(err, ErrMembershipImmutable) {
				t.Fatalf("promise %v: %v", other, err)
			}
		}
		if err := d.SetJoinedCluster("two"); !errors.Is(err, ErrMembershipImmutable) {
			t.Fatal(err)
		}
		if m := d.Membership(); !m.BootstrapPromise.Equal(p) || m.ClusterID != "one" {
			t.Fatalf("membership %+v", m)
		}
		mustClose(t, d)
		d, _ = mustOpen(t, path)
	}
}

func TestSetPromise_Invalid_IsRejected(t *testing.T) {
	d, _ := mustOpen(t, t.TempDir())
	for _, p := range []Promise{{}, {NodeIDs: []string{"b", "a"}, Voters: 1}, {NodeIDs: []string{"a", "a"}, Voters: 1},
		{NodeIDs: []string{"a"}, Voters: 2}, {NodeIDs: []string{"a"}}, {NodeIDs: make([]string, bootstrap.MaxInitialMembers+1), Voters: 1}} {
		if err := d.SetBootstrapPromise(p); err == nil {
			t.Errorf("promised %v", p)
		}
	}
}

func TestOpen_FileMissing_IsRejected(t *testing.T) {
	for _, lost := range []string{membershipFile, raftDBFile} {
		t.Run(lost, func(t *testing.T) {
			path := t.TempDir()
			bootstrapDir(t, path, 3)
			if err := os.Remove(filepath.Join(path, lost)); err != nil {
				t.Fatal(err)
			}
			var corrupt *CorruptError
			if err := mustFailOpen(t, path); !errors.As(err, &corrupt) || !strings.Contains(err.Error(), lost) ||
				!strings.Contains(err.Error(), "To fix") {
				t.Fatal(err)
			}
		})
	}
}

// A node that lost its promise could make another one, and two clusters could be bootstrapped.
func TestOpen_PromiseLost_IsRejected(t *testing.T) {
	path := t.TempDir()
	d, _ := mustOpen(t, path)
	if err := d.SetBootstrapPromise(Promise{NodeIDs: []string{d.NodeID()}, Voters: 1}); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
	if err := os.Remove(filepath.Join(path, membershipFile)); err != nil {
		t.Fatal(err)
	}
	if err := mustFailOpen(t, path); !strings.Contains(err.Error(), membershipFile) {
		t.Fatal(err)
	}
}

func TestOpen_JoinedMemberLostRaftDB_IsRejected(t *testing.T) {
	path := t.TempDir()
	d, _ := mustOpen(t, path)
	if err := d.SetJoinedCluster("cluster"); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
	if err := os.Remove(filepath.Join(path, raftDBFile)); err != nil {
		t.Fatal(err)
	}
	if err := mustFailOpen(t, path); !strings.Contains(err.Error(), raftDBFile) {
		t.Fatal(err)
	}
}

func TestOpen_BootstrapVoterWithEmptyRaftDB_IsRejected(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 3)
	d, _ := mustOpen(t, t.TempDir())
	empty := filepath.Join(d.Path(), raftDBFile)
	mustClose(t, d)
	mustWriteFile(t, filepath.Join(path, raftDBFile), mustReadFile(t, empty))
	var corrupt *CorruptError
	if err := mustFailOpen(t, path); !errors.As(err, &corrupt) {
		t.Fatal(err)
	}
}

func TestOpen_CompactedLogWithoutSnapshot_IsRejected(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 30)
	d, _ := mustOpen(t, path)
	logs, _, _ := d.rawStores()
	for i := uint64(31); i <= 40; i++ {
		e := testEntry(i)
		e.Data = make([]byte, 200_000) // large enough that the removal below deletes a segment
		if err := logs.StoreLog(e); err != nil {
			t.Fatal(err)
		}
	}
	if err := logs.DeleteRange(1, 39); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
	if err := mustFailOpen(t, path); !strings.Contains(err.Error(), "snapshot") {
		t.Fatal(err)
	}
}

func TestOpen_CorruptMembershipFile_ErrorNamesFile(t *testing.T) {
	for _, name := range []string{membershipFile} {
		base := t.TempDir()
		bootstrapDir(t, base, 3)
		good := mustReadFile(t, filepath.Join(base, name))
		bad := map[string][]byte{
			"empty":         nil,
			"half":          good[:len(good)/2],
			"newer":         bytes.Replace(good, []byte(`"format": 1`), []byte(`"format": 2`), 1),
			"unknown field": bytes.Replace(good, []byte(`"format": 1,`), []byte(`"format": 1, "flavour": 3,`), 1),
			"other file":    bytes.Replace(good, []byte(`"file": "`), []byte(`"file": "x`), 1),
			"trailing":      append(bytes.Clone(good), "{}"...),
		}
		for i := 0; i < len(good); i += 5 { // flip bits throughout the file
			b := bytes.Clone(good)
			b[i] ^= 1 << (i % 8)
			bad[fmt.Sprintf("byte %d", i)] = b
		}
		for what, content := range bad {
			mustWriteFile(t, filepath.Join(base, name), content)
			d, err := Open(base, Options{Fatal: func(error) {}})
			if err == nil {
				same := d.Membership().ClusterID == "cluster" && d.Membership().BootstrapPromise.NodeIDs[0] == d.NodeID()
				mustClose(t, d)
				// Insignificant white space may change, and nothing else.
				if !same || !strings.HasPrefix(what, "byte ") {
					t.Fatalf("%s, %s: opened\n%s", name, what, content)
				}
				continue
			}
			if !strings.Contains(err.Error(), name) {
				t.Fatalf("%s, %s: does not name the file: %v", name, what, err)
			}
		}
	}
}

func TestOpen_InterruptedWrite_KeepsOldFile(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 3)
	for _, name := range []string{membershipFile, raftDBFile, peersFile} {
		mustWriteFile(t, filepath.Join(path, name+".tmp"), []byte(`{"format": 4, "fi`))
	}
	d, _ := mustOpen(t, path)
	if d.Membership().ClusterID != "cluster" {
		t.Fatalf("membership %+v", d.Membership())
	}
}

func TestOpen_InterruptedFirstOpen_Succeeds(t *testing.T) {
	for _, name := range []string{membershipFile + ".tmp", raftDBFile + ".tmp", lockFile} {
		path := t.TempDir()
		mustWriteFile(t, filepath.Join(path, name), []byte("half"))
		mustOpen(t, path)
	}
}

func TestPeers_MissingOrCorruptFile_IsNotFatal(t *testing.T) {
	path := t.TempDir()
	d, _ := mustOpen(t, path)
	if got := d.Peers(); len(got) != 0 {
		t.Fatalf("peers %v", got)
	}
	if err := d.SavePeers(t.Context(), map[string]peer.PersistedPeer{"n_a": {Endpoint: peer.Endpoint{Name: "a", Address: "127.0.0.1:1"}}}); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
	d, _ = mustOpen(t, path)
	if got := d.Peers(); got["n_a"].Address != "127.0.0.1:1" {
		t.Fatalf("peers %v", got)
	}
	mustClose(t, d)
	mustWriteFile(t, filepath.Join(path, peersFile), []byte("{"))
	d, _ = mustOpen(t, path)
	if got := d.Peers(); len(got) != 0 {
		t.Fatalf("peers %v", got)
	}
	if err := d.SavePeers(t.Context(), make(map[string]peer.PersistedPeer, 0)); err != nil {
		t.Fatal(err)
	}
}

// A registry holds up to 4096 nodes, including proxies.
func TestSavePeers_FullRegistry_KeepsAllPeers(t *testing.T) {
	d, _ := mustOpen(t, t.TempDir())
	peers := map[string]peer.PersistedPeer{}
	for range 4096 {
		id := newNodeID()
		peers[id] = peer.PersistedPeer{Endpoint: peer.Endpoint{Name: strings.Repeat("n", 128), Address: strings.Repeat("a", 253) + ":65535"},
			Incarnation: peer.Incarnation{InstanceID: id, BootCount: 1 << 40, Term: 1 << 40, LastIndex: 1 << 60, CommitIndex: 1 << 60}}
	}
	if err := d.SavePeers(t.Context(), peers); err != nil {
		t.Fatal(err)
	}
	if got := d.Peers(); !maps.Equal(got, peers) {
		t.Errorf("%d of %d peers are back", len(got), len(peers))
	}
}

// A voter's data must not be abandoned because of a full disk.
func TestSuggestFix_DirectoryWithData_DoesNotSuggestAnother(t *testing.T) {
	full := &os.PathError{Op: "write", Path: "x", Err: syscall.ENOSPC}
	readOnly := &os.PathError{Op: "open", Path: "x", Err: syscall.EROFS}
	denied := &os.PathError{Op: "open", Path: "x", Err: syscall.EACCES}
	for _, c := range []struct {
		isNew bool
		err   error
		want  string
	}{
		{true, full, "free up disk space"},
		{false, full, "free up disk space"},
		{false, readOnly, "mount the file system writable"},
		{true, readOnly, "create the directory for the sidecar's user, or choose another with --data-dir"},
		{false, denied, "run this as the user that the sidecar runs as"},
		{true, denied, "create the directory for the sidecar's user, or choose another with --data-dir"},
	} {
		if got := SuggestFix(c.err, c.isNew); got != c.want {
			t.Errorf("new: %v, %v: %q, want %q", c.isNew, c.err, got, c.want)
		}
	}
}

func TestOpen_UnusablePath_IncludesRemedy(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{file, filepath.Join(file, "data")} {
		if err := mustFailOpen(t, path); !strings.HasSuffix(err.Error(), "or choose another with --data-dir") {
			t.Errorf("%s: %v", path, err)
		}
	}
}
