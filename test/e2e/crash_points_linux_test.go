//go:build e2e

package e2e_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/store"
	"github.com/sidelock/sidelock/test/support/testcluster"
)

// writeSyscalls lists the system calls that may modify the disk.
const writeSyscalls = "fdatasync,fsync,write,pwrite64,ftruncate,renameat,renameat2,unlinkat,mkdirat"

var tracedCall = regexp.MustCompile(`^\d+ +(\w+)\(`)

// tryOpenDir opens a data directory as a node does, and closes it again.
func tryOpenDir(t *testing.T, dir string) error {
	t.Helper()
	defer blockForks()()
	d, err := store.Open(dir, store.Options{Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		return err
	}
	return d.Close()
}

// forEachCrashPoint runs the program once for each system call that may modify the disk, each time on a fresh copy of
// base, and kills it just before that call. It calls after with the resulting directory and the number of kills so
// far, or -1 for the uninterrupted run.
func forEachCrashPoint(t *testing.T, base string, args func(dir string) []string,
	after func(t *testing.T, dir string, n int)) {
	t.Helper()
	whole := copyDataDir(t, base)
	calls, printed := testcluster.RunUnderStrace(t, []string{"trace=" + writeSyscalls}, args(whole)...)
	counts := map[string]int{}
	for _, line := range calls {
		if m := tracedCall.FindStringSubmatch(line); m != nil {
			counts[m[1]]++
		}
	}
	after(t, whole, -1)
	kills := 0
	for name, count := range counts {
		for k := 1; k <= count; k++ {
			dir := copyDataDir(t, base)
			calls, printed = testcluster.RunUnderStrace(t, []string{"trace=" + writeSyscalls, fmt.Sprintf("inject=%s:signal=KILL:when=%d", name, k)},
				args(dir)...)
			if !strings.Contains(strings.Join(calls, "\n"), "killed by SIGKILL") {
				continue // another thread made the call this time
			}
			kills++
			after(t, dir, kills)
			if t.Failed() {
				t.Fatalf("killed before its %d. %s:\n%s\n%s", k, name, strings.Join(calls, "\n"), printed)
			}
		}
	}
	if kills < 10 {
		t.Errorf("killed at %d points only: %v\n%s", kills, counts, printed)
	}
	t.Logf("killed at %d points: %v", kills, counts)
}

func copyDataDir(t *testing.T, dir string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "data")
	if err := os.Remove(filepath.Join(dir, "admin.sock")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err) // a killed process leaves its socket, which cannot be copied
	}
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return to
}

// diskState is the persistent state of a stopped node.
type diskState struct {
	member     store.Membership
	id         string
	configs    []raft.Configuration
	tokenFloor lease.Token // highest token floor set by a command in the log
	entries    string      // dump of the log
}

func readDiskState(t *testing.T, dir string) diskState {
	t.Helper()
	defer blockForks()()
	d, err := store.OpenOffline(dir, store.Options{Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	o := diskState{member: d.Membership(), id: d.NodeID()}
	_, _, log := d.RaftStores()
	first, err := log.FirstIndex()
	if err != nil {
		t.Fatal(err)
	}
	last, _ := log.LastIndex()
	var b bytes.Buffer
	for i := first; i <= last; i++ {
		var e raft.Log
		if err := log.GetLog(i, &e); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintln(&b, e.Index, e.Term, e.Type, e.Data)
		switch e.Type {
		case raft.LogConfiguration:
			o.configs = append(o.configs, raft.DecodeConfiguration(e.Data))
		case raft.LogCommand:
			entry, err := lease.DecodeEntry(e.Data)
			if err != nil {
				t.Fatal(err)
			}
			for _, c := range entry.Commands {
				if c, ok := c.(*lease.Configure); ok {
					o.tokenFloor = max(o.tokenFloor, c.MinToken)
				}
			}
		}
	}
	o.entries = b.String()
	return o
}

// TestRecover_KilledAtAnyWrite_IsResumable checks that an interrupted recovery has either completed, had no effect,
// or marked the directory as unfinished (P2, P15). Running it again must give the same result as a single
// uninterrupted run.
func TestRecover_KilledAtAnyWrite_IsResumable(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	n := g.NodesExcept(g.Leader())[0]
	token := g.Leader().Post("/v1/locks/kept", "ttl", "10m", "owner", "holder").Want(t, 201).Body.Token
	awaitLocalHolder(t, n, "kept")
	for _, n := range g.Nodes {
		n.Kill()
	}
	before := readDiskState(t, n.Dir)
	args := func(dir string) []string { return []string{"recover", "--yes", "--data-dir", dir} }
	forEachCrashPoint(t, n.Dir, args, func(t *testing.T, dir string, kills int) {
		t.Helper()
		err := tryOpenDir(t, dir)
		var unfinished *store.UnfinishedRecoveryError
		switch {
		case errors.As(err, &unfinished) && kills > 0:
		case err != nil:
			t.Errorf("data directory cannot be opened or recovered after the crash: %v", err)
			return
		default:
			left := readDiskState(t, dir)
			alone := len(left.configs[len(left.configs)-1].Servers) == 1
			if recovered := left.member.ClusterID != before.member.ClusterID; recovered != alone {
				t.Errorf("the directory would start with cluster ID %s and single member = %v, which do not match",
					left.member.ClusterID, alone)
			}
		}
		printed, code := testcluster.RunProgram(t, args(dir)...)
		if code != 0 && !strings.Contains(printed, "does not need recovery") {
			t.Errorf("resumed recovery exited with code %d:\n%s", code, printed)
		}
		wantRecovered(t, before, readDiskState(t, dir), token)
		if kills%15 == 1 {
			wantServed(t, n, dir, token)
		}
	})
}

// TestPreallocation_KilledOrDiskFull_KeepsLog interrupts a process while it fills a new log segment with zeros. These
// writes are all alike, so it picks one. The tests of package wal fail each step on a simulated disk.
func TestPreallocation_KilledOrDiskFull_KeepsLog(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	n := g.Leader()
	n.Post("/v1/locks/kept", "ttl", "10m", "owner", "holder").Want(t, 201)
	for _, n := range g.Nodes {
		n.Kill()
	}
	fillLastSegment(t, n.Dir)
	before := readDiskState(t, copyDataDir(t, n.Dir))
	for _, fault := range []string{"signal=KILL", "error=ENOSPC"} {
		dir := copyDataDir(t, n.Dir)
		temp := filepath.Join(dir, "log", "new")
		// strace counts per thread. The number is low enough that one thread reaches it within the 256 writes.
		_, printed := testcluster.RunUnderStrace(t, []string{"trace=pwrite64", "inject=pwrite64:" + fault + ":when=32"},
			"recover", "--yes", "--data-dir", dir)
		info, err := os.Stat(temp)
		if fault == "signal=KILL" {
			if err != nil || info.Size() == 0 || info.Size() >= segmentBytes {
				t.Fatalf("the process was not killed during preallocation: %v\n%s", err, printed)
			}
		} else if err == nil || !strings.Contains(printed, temp) || !strings.Contains(printed, "free up disk space") {
			t.Errorf("want an error about the full disk and no temporary file; stat returned %v\n%s", err, printed)
		}
		if after := readDiskState(t, dir); after.entries != before.entries {
			t.Errorf("%s changed the log from\n%s\nto\n%s", fault, before.entries, after.entries)
		}
		if _, err := os.Stat(temp); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: the temporary file remains after the log was opened: %v", fault, err)
		}
	}
}

const segmentBytes = 1 << 20

// fillLastSegment appends an entry that fills a whole segment, so that the next write to the log creates another.
func fillLastSegment(t *testing.T, dir string) {
	t.Helper()
	defer blockForks()()
	d, err := store.OpenOffline(dir, store.Options{Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	_, _, log := d.RaftStores()
	index, _ := log.LastIndex()
	var last raft.Log
	if err := log.GetLog(index, &last); err != nil {
		t.Fatal(err)
	}
	filler := &raft.Log{Index: index + 1, Term: last.Term, Type: raft.LogNoop, Extensions: make([]byte, segmentBytes)}
	if err := log.StoreLog(filler); err != nil {
		t.Fatal(err)
	}
}

func wantRecovered(t *testing.T, before, after diskState, token uint64) {
	t.Helper()
	m := after.member
	if m.ClusterID == before.member.ClusterID || !slices.Equal(m.PreviousClusterIDs, []string{before.member.ClusterID}) ||
		m.UnfinishedRecovery != nil ||
		!slices.Equal(m.BootstrapPromise.NodeIDs, []string{after.id}) || after.id != before.id {
		t.Errorf("membership %+v", m)
	}
	added := after.configs[len(before.configs):]
	if len(added) != 1 || len(added[0].Servers) != 1 || string(added[0].Servers[0].ID) != after.id ||
		added[0].Servers[0].Suffrage != raft.Voter {
		t.Errorf("added configurations: %+v", added)
	}
	if uint64(after.tokenFloor) <= token {
		t.Errorf("tokens were raised to %d, and %d was granted before", after.tokenFloor, token)
	}
}

// wantServed starts a node on a recovered directory with its original three-node flags, and checks that it serves
// requests.
func wantServed(t *testing.T, n *testcluster.Node, dir string, token uint64) {
	t.Helper()
	n.Start("--data-dir", dir)
	n.AwaitReady()
	if next := n.Post("/v1/locks/next", "ttl", "1h", "owner", "next").Want(t, 201).Body.Token; next <= token {
		t.Errorf("token %d after %d", next, token)
	}
	wantHolder(t, n, "kept", "holder", token)
	n.Kill()
}
