package store

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/raftnode/internal/wal"
)

// dirWithVote returns the directory and the content of a raft.db with a term and a vote.
func dirWithVote(t *testing.T) (d *Dir, content []byte) {
	t.Helper()
	path := t.TempDir()
	d, _ = mustOpen(t, path)
	for term := uint64(2); term < 9; term++ { // several transactions, so that some pages are free
		if err := errors.Join(d.stable.SetUint64(currentTermKey, term), vote(d.stable, term, "n_a")); err != nil {
			t.Fatal(err)
		}
	}
	mustClose(t, d)
	return d, mustReadFile(t, filepath.Join(path, raftDBFile))
}

// The other bits are left to the e2e suite, because they take much longer.
func TestRaftDB_BitFlipped_NeverReturnsWrongTerm(t *testing.T) { checkBitFlips(t, 0x01) }

// checkBitFlips applies each mask to each byte in the used part of every page of raft.db. Either the file is rejected with
// an explanation, or the record is unchanged.
func checkBitFlips(t *testing.T, masks ...byte) {
	t.Helper()
	d, content := dirWithVote(t)
	f, err := os.OpenFile(d.stable.file, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	want, err := d.readRaftRecord(f.Name())
	if err != nil || want.State.VoteTerm != 8 {
		t.Fatal(want, err)
	}
	refusals := 0
	for page, size := 0, os.Getpagesize(); page < len(content); page += size {
		for i, b := range bytes.TrimRight(content[page:page+size], "\x00") {
			for _, mask := range append(masks, 0) { // the last round restores the byte
				if _, err := f.WriteAt([]byte{b ^ mask}, int64(page+i)); err != nil {
					t.Fatal(err)
				}
				got, err := d.readRaftRecord(f.Name())
				if err == nil {
					err = d.checkRevision(got.Revision)
				}
				if err != nil && mentionsFile(err, raftDBFile) && hasRemedy(err) {
					refusals++
				} else if err != nil || got != want {
					t.Errorf("byte %d, mask %#x: %+v, %v; want %+v", page+i, mask, got, err, want)
				}
			}
		}
	}
	if least := 125 * len(masks); refusals < least {
		t.Errorf("%d files were rejected, want at least %d", refusals, least)
	}
}

func TestOpen_RaftDBTruncated_IsRejected(t *testing.T) {
	d, content := dirWithVote(t)
	for n := 0; n < bytes.Index(content, []byte(`"vote_term": 8`)); n += 256 {
		mustWriteFile(t, d.stable.file, content[:n])
		if err := mustFailOpen(t, d.Path()); !mentionsFile(err, raftDBFile) || !hasRemedy(err) {
			t.Fatalf("%d of %d bytes: %v", n, len(content), err)
		}
	}
}

func TestOpen_RaftDBLostItsLastWrite_IsRejected(t *testing.T) {
	d, _ := mustOpen(t, t.TempDir())
	before := mustReadFile(t, d.stable.file)
	if err := errors.Join(d.stable.SetUint64(currentTermKey, 2), vote(d.stable, 2, "n_a")); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
	mustWriteFile(t, d.stable.file, before)
	if err := mustFailOpen(t, d.Path()); !mentionsFile(err, raftDBFile) || !hasRemedy(err) {
		t.Fatal(err)
	}
}

func TestBoltOptions_SyncEachTransaction(t *testing.T) {
	o := boltOptions("x")
	if o.NoSync || o.BoltOptions.NoSync || o.BoltOptions.NoGrowSync {
		t.Errorf("%+v %+v", o, o.BoltOptions)
	}
}

func TestOpen_LogFromEarlierStart_IsRejected(t *testing.T) {
	d, _ := dirWithVote(t)
	segment := findFile(t, d.Path(), firstSegment)
	before := mustReadFile(t, segment)
	d, _ = mustOpen(t, d.Path())
	mustClose(t, d)
	mustWriteFile(t, segment, before)
	if err := mustFailOpen(t, d.Path()); !mentionsFile(err, firstSegment) || !hasRemedy(err) {
		t.Fatal(err)
	}
}

// hookedLogDir calls hook before each write and sync of an existing segment. An error from hook fails the operation.
type hookedLogDir struct {
	wal.Dir
	hook func() error
}

func (d hookedLogDir) Open(name string) (wal.File, error) {
	f, err := d.Dir.Open(name)
	return hookedLogFile{f, d.hook}, err
}

type hookedLogFile struct {
	wal.File
	hook func() error
}

func (f hookedLogFile) WriteAt(b []byte, offset int64) (int, error) {
	if err := f.hook(); err != nil {
		return 0, err
	}
	return f.File.WriteAt(b, offset)
}

func (f hookedLogFile) Sync() error {
	if err := f.hook(); err != nil {
		return err
	}
	return f.File.Sync()
}

// failLogAfter returns options under which each write and sync of the log decrements *ops, and fails once it is negative.
// The store writes nothing after a failure, so it leaves the same files as a crash.
func failLogAfter(ops *int, fatal func(error)) Options {
	hook := func() error {
		if *ops--; *ops < 0 {
			return syscall.EIO
		}
		return nil
	}
	return Options{Fatal: fatal, WrapLogDir: func(d wal.Dir) wal.Dir { return hookedLogDir{d, hook} }}
}

func TestVote_FailureBetweenWrites_IsNotAcknowledged(t *testing.T) {
	for step, name := range []string{"write", "sync"} {
		t.Run(name, func(t *testing.T) {
			path := t.TempDir()
			for term := uint64(1); term <= 3; term++ {
				ops, rec := 1000, new(fatalRecorder)
				d, err := Open(path, failLogAfter(&ops, rec.fatal))
				if err != nil {
					t.Fatal(err)
				}
				ops = step
				err = errors.Join(d.stable.SetUint64(currentTermKey, term), vote(d.stable, term, "n_a"))
				if disk, ok := errors.AsType[*DiskError](err); !ok || disk.File != d.log.path || len(rec.errs) != 1 {
					t.Errorf("the vote returned %v, with fatal errors %v", err, rec.errs)
				}
				if d.SaveTerm() == nil || d.StoredTerm() != term-1 {
					t.Errorf("term %d counts as stored after a failed vote in term %d", d.StoredTerm(), term)
				}
				mustClose(t, d)
			}
		})
	}
}

func TestOpen_RepeatedCrashesAtEachStep_KeepVote(t *testing.T) {
	t.Parallel()
	used, _ := dirWithVote(t)
	for origin, want := range map[string]raftState{t.TempDir(): {}, used.Path(): used.stable.persisted} {
		for step, crashed := 0, true; crashed; step++ {
			path := t.TempDir()
			copyDir(t, origin, path)
			crashed = false
			for range 3 {
				d, err := Open(path, failLogAfter(new(step), func(error) {}))
				switch {
				case err == nil:
					mustClose(t, d)
				case errors.Is(err, syscall.EIO):
					crashed = true
				default:
					t.Fatalf("step %d: %v", step, err)
				}
			}
			if !crashed && step < 4 {
				t.Fatalf("a start took %d steps, want a write and a sync for each of two revisions", step)
			}
			mustWriteFile(t, filepath.Join(path, raftDBFile+".tmp"), []byte("left by a crash before the rename"))
			d, _ := mustOpen(t, path)
			if got := d.stable.persisted; got.BootCount <= want.BootCount ||
				got != (raftState{got.BootCount, want.Term, want.VoteTerm, want.VotedFor}) {
				t.Errorf("step %d: %+v after %+v", step, got, want)
			}
		}
	}
}

func TestVote_BoltFails_ErrorNamesFileAndRemedy(t *testing.T) {
	for _, panics := range []bool{false, true} {
		t.Run(fmt.Sprint("panics=", panics), func(t *testing.T) {
			d, rec := mustOpen(t, t.TempDir())
			if err := d.raftDB.Close(); err != nil {
				t.Fatal(err)
			}
			if panics {
				d.raftDB = nil
			}
			err := vote(d.stable, 1, "n_a")
			if disk, ok := errors.AsType[*DiskError](err); !ok || disk.File != d.stable.file || len(rec.errs) != 1 {
				t.Errorf("the vote returned %v, with fatal errors %v", err, rec.errs)
			}
			mustClose(t, d)
			mustOpen(t, d.Path()) // the remedy of a DiskError is a restart
		})
	}
}

func TestVote_OneSlowSync_IsNotASlowDisk(t *testing.T) {
	const slow = time.Second
	for syncs, want := range map[[3]time.Duration]time.Duration{
		{slow, 0, 0}: 0, {0, slow, 0}: 0, {0, 0, slow}: 0, {slow, slow, slow}: slow,
	} {
		synctest.Test(t, func(t *testing.T) {
			d, _ := mustOpen(t, t.TempDir())
			next := 0
			d.options.BeforeSync = func(bool) {
				time.Sleep(syncs[next])
				next++
			}
			err := vote(d.stable, 1, "n_a")
			if got := d.RecentSyncDuration(time.Minute); err != nil || got != want {
				t.Errorf("syncs of %v count as %v, want %v (%v)", syncs, got, want, err)
			}
		})
	}
}
