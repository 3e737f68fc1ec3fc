package store

import (
	"bytes"
	"errors"
	"math"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestLog_Entries_RoundTrip(t *testing.T) {
	path := t.TempDir()
	d, rec := mustOpen(t, path)
	logs, _, log := d.rawStores()
	given := []*raft.Log{testEntry(1), {Index: 2, Term: 2, Type: raft.LogNoop},
		{Index: 3, Term: 2, Type: raft.LogConfiguration, Data: bytes.Repeat([]byte{7}, 200<<10)}}
	before := []raft.Log{*given[0], *given[1], *given[2]}
	if err := logs.StoreLogs(given); err != nil {
		t.Fatal(err)
	}
	for i, want := range before {
		if !reflect.DeepEqual(*given[i], want) {
			t.Fatalf("StoreLogs changed the caller's entry %d", i+1)
		}
		for _, from := range []raft.LogStore{logs, log} {
			var got raft.Log
			if err := from.GetLog(want.Index, &got); err != nil {
				t.Fatal(err)
			}
			if got.Index != want.Index || got.Term != want.Term || got.Type != want.Type || !bytes.Equal(got.Data, want.Data) ||
				!bytes.Equal(got.Extensions, want.Extensions) {
				t.Fatalf("got %+v, want %+v", got, want)
			}
		}
	}
	var got raft.Log
	if err := logs.GetLog(4, &got); !errors.Is(err, raft.ErrLogNotFound) || len(rec.errs) != 0 {
		t.Fatalf("%v %v", err, rec.errs)
	}
	if m, ok := logs.(raft.MonotonicLogStore); !ok || !m.IsMonotonic() {
		t.Fatal("raft must empty the log when a snapshot is installed (stale log workaround)")
	}
}

// logFiles returns the paths of a log's segments.
func logFiles(t *testing.T, dir string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, logDirName, "*.wal"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%v, %v", files, err)
	}
	return files
}

// flipBitIn flips a bit within the last occurrence of text in a file.
func flipBitIn(t *testing.T, file, text string) {
	t.Helper()
	b := mustReadFile(t, file)
	b[bytes.LastIndex(b, []byte(text))+1] ^= 16
	mustWriteFile(t, file, b)
}

func TestGetLog_EntryCorruptOnDisk_IsFatal(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 100)
	d, rec := mustOpen(t, path)
	_, _, log := d.rawStores()
	flipBitIn(t, logFiles(t, path)[0], string(testEntry(100).Data))
	var got raft.Log
	err := log.GetLog(100, &got)
	var corrupt *CorruptError
	if !errors.As(err, &corrupt) || corrupt.Index != 100 || !strings.Contains(err.Error(), ".wal") ||
		!strings.Contains(err.Error(), "To fix") {
		t.Fatalf("%v, entry %+v", err, got)
	}
	if got.Data != nil {
		t.Fatalf("the damaged entry was returned: %+v", got)
	}
	if len(rec.errs) != 1 || !errors.Is(rec.errs[0], err) {
		t.Fatalf("fatal: %v", rec.errs)
	}
	if err := log.StoreLog(testEntry(101)); !errors.Is(err, corrupt) || len(rec.errs) != 1 {
		t.Fatalf("the store continued after a fatal error: %v", err)
	}
}

func TestOpen_LogCorrupt_NamesFileAndEntry(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 30)
	flipBitIn(t, logFiles(t, path)[0], string(testEntry(20).Data))
	var corrupt *CorruptError
	if err := mustFailOpen(t, path); !errors.As(err, &corrupt) || corrupt.Index != 20 ||
		!strings.Contains(err.Error(), "To fix") {
		t.Fatal(err)
	}
}

// faultyLog is an entryLog whose disk fails on request.
type faultyLog struct {
	*raft.InmemStore
	fail   error
	during func()
	size   int64 // returned by SizeAfter for any index
}

func (f *faultyLog) StoreLogs(l []*raft.Log) error {
	if f.during != nil {
		f.during()
	}
	if f.fail != nil {
		return f.fail
	}
	return f.InmemStore.StoreLogs(l)
}

func (f *faultyLog) Append(l []*raft.Log) error { return f.StoreLogs(l) }
func (f *faultyLog) Sync() error                { return f.fail }
func (f *faultyLog) SizeAfter(uint64) int64     { return f.size }

func (f *faultyLog) DeleteRange(min, max uint64) error {
	if f.fail != nil {
		return f.fail
	}
	return f.InmemStore.DeleteRange(min, max)
}

// The entries are retained only up to a size limit.
func TestDeleteRange_LaggingMember_RetainsNeededEntries(t *testing.T) {
	for _, c := range []struct {
		what            string
		held            uint64
		size            int64
		min, max, first uint64
	}{
		{"none does", math.MaxUint64, 100, 1, 7, 7},
		{"some entries missing", 4, 100, 1, 7, 4},
		{"few entries missing", 8, 100, 1, 7, 7},
		{"all entries missing", 1, 100, 1, 7, 1},
		{"too many bytes missing", 4, maxRetainedLogBytes + 1, 1, 7, 7},
		{"a snapshot replaces the log", 4, 100, 1, 10, 0},
	} {
		f := &faultyLog{InmemStore: raft.NewInmemStore(), size: c.size}
		l := &Log{inner: f, path: "log", failStop: &failStop{onFatal: func(err error) { t.Error(err) }}}
		l.SetCompactionFloor(func() uint64 { return c.held })
		if err := errors.Join(l.StoreLogs(testEntries(1, 10)), l.DeleteRange(c.min, c.max)); err != nil {
			t.Fatal(err)
		}
		if first, _ := l.FirstIndex(); first != c.first {
			t.Errorf("%s: got first index %d, want %d", c.what, first, c.first)
		}
	}
}

func TestWrite_DiskError_IsFatalAndNotRetried(t *testing.T) {
	disk := errors.New("input/output error")
	uses := map[string]func(*Log, *StableStore) error{
		"StoreLogs":   func(l *Log, _ *StableStore) error { return l.StoreLog(testEntry(11)) },
		"DeleteRange": func(l *Log, _ *StableStore) error { return l.DeleteRange(1, 2) },
		"SaveTerm":    func(_ *Log, s *StableStore) error { return setTerm(s, 9) },
		"vote": func(_ *Log, s *StableStore) error {
			return errors.Join(s.SetUint64([]byte(keyLastVoteTerm), 9), s.Set([]byte(keyLastVoteCand), []byte("n")))
		},
	}
	for what, use := range uses {
		t.Run(what, func(t *testing.T) {
			rec := &fatalRecorder{}
			f := &faultyLog{InmemStore: raft.NewInmemStore()}
			fail := &failStop{onFatal: rec.fatal}
			l := &Log{inner: f, path: "log", failStop: fail}
			s := newStableStore(raftDBFile, fail, raftState{}, func(raftState) error { return f.fail })
			if err := l.StoreLogs(testEntries(1, 10)); err != nil {
				t.Fatal(err)
			}
			f.fail = disk
			if err := use(l, s); !errors.Is(err, disk) || len(rec.errs) != 1 {
				t.Fatalf("%v; fatal %v", err, rec.errs)
			}
			f.fail = nil
			if err := use(l, s); !errors.Is(err, disk) || len(rec.errs) != 1 {
				t.Fatalf("tried again: %v; fatal %v", err, rec.errs)
			}
			var e raft.Log
			if err := l.GetLog(1, &e); err != nil {
				t.Fatalf("read an intact entry: %v", err)
			}
		})
	}
}

func TestDir_UseAfterClose_IsNotFatal(t *testing.T) {
	d, rec := mustOpen(t, t.TempDir())
	logs, stable, _ := d.rawStores()
	mustClose(t, d)
	var e raft.Log
	_, getErr := stable.Get(voteCandKey)
	for _, err := range []error{logs.GetLog(1, &e), stable.SetUint64(currentTermKey, 3), getErr,
		d.SetBootstrapPromise(Promise{NodeIDs: []string{"a"}, Voters: 1}), d.SetJoinedCluster("x"), d.Close()} {
		if err != nil && !errors.Is(err, ErrClosed) {
			t.Fatal(err)
		}
	}
	if err := logs.StoreLog(testEntry(1)); err == nil || len(rec.errs) != 0 {
		t.Fatalf("%v; fatal %v", err, rec.errs)
	}
}

func TestBusy_ReportsEachStoreLogs(t *testing.T) {
	f := &faultyLog{InmemStore: raft.NewInmemStore()}
	fsyncs := 0
	l := &Log{inner: f, path: "log", failStop: &failStop{onFatal: func(err error) { t.Error(err) }},
		onFsync: func(_ float64, n int) { fsyncs += n }}
	if epoch, _, busy := l.StoreLogsInProgress(); busy || epoch != 0 {
		t.Fatal("busy before the first StoreLogs")
	}
	calls := 0
	l.OnStoreLogsStart(func() {
		calls++
		if epoch, since, busy := l.StoreLogsInProgress(); !busy || epoch != uint64(calls) || since.IsZero() {
			t.Errorf("call %d: epoch %d, busy %v", calls, epoch, busy)
		}
	})
	f.during = func() {
		if epoch, _, busy := l.StoreLogsInProgress(); !busy || epoch != uint64(calls) {
			t.Errorf("within: epoch %d of %d, busy %v", epoch, calls, busy)
		}
	}
	for i := range uint64(3) {
		if err := l.StoreLogs(testEntries(2*i+1, 2*i+2)); err != nil {
			t.Fatal(err)
		}
		if epoch, _, busy := l.StoreLogsInProgress(); busy || epoch != i+1 {
			t.Fatalf("after: epoch %d, busy %v", epoch, busy)
		}
	}
	if calls != 3 || fsyncs != 6 {
		t.Fatalf("%d calls, %d entries synced", calls, fsyncs)
	}
}

// Otherwise the next Raft leader's heartbeats would get no response while the previous leader's disk is slow.
func TestStoreLogs_AwaitsEarlierSync_IsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &Log{inner: &faultyLog{InmemStore: raft.NewInmemStore()}, path: "log",
			failStop: &failStop{onFatal: func(err error) { t.Error(err) }},
			beforeSync: func(later bool) {
				if later {
					time.Sleep(2 * time.Second)
				}
			}}
		l.SetDeferredSync(func(e []*raft.Log) bool { return e[0].Index == 1 })
		calls := 0
		l.OnStoreLogsStart(func() { calls++ })
		began := time.Now()
		if err := l.StoreLog(testEntry(1)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		go func() {
			if err := l.StoreLog(testEntry(2)); err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()
		if _, since, busy := l.StoreLogsInProgress(); !busy || since.Sub(began) != time.Second || calls != 2 {
			t.Errorf("busy %v since %v, reported %d times", busy, since.Sub(began), calls)
		}
		if since, is := l.WriteInProgress(); !is || !since.Equal(began) {
			t.Errorf("writing %v since %v", is, since.Sub(began))
		}
		time.Sleep(2 * time.Second)
		if _, _, busy := l.StoreLogsInProgress(); busy {
			t.Error("busy after the end")
		}
	})
}

// slowSyncLog is a log whose background syncs take a second and return the given results.
type slowSyncLog struct {
	*faultyLog
	results chan error
}

func (s slowSyncLog) Sync() error {
	time.Sleep(time.Second)
	return <-s.results
}

// The next write must not hide the failure.
func TestDeferredSync_SyncFails_EntryIsNeverDurable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rec, broken, results := &fatalRecorder{}, errors.New("input/output error"), make(chan error, 2)
		results <- nil
		results <- broken
		l := &Log{inner: slowSyncLog{&faultyLog{InmemStore: raft.NewInmemStore()}, results}, path: "log",
			failStop: &failStop{onFatal: rec.fatal}}
		l.SetDeferredSync(func(e []*raft.Log) bool { return e[0].Index > 1 })
		if err := l.StoreLog(testEntry(1)); err != nil || l.DurableIndex() != math.MaxUint64 || l.AwaitDurable(1) != nil {
			t.Fatalf("%v, durable to %d", err, l.DurableIndex())
		}
		began := time.Now()
		if err := l.StoreLog(testEntry(2)); err != nil || l.DurableIndex() != 1 || l.AwaitDurable(1) != nil ||
			time.Since(began) != 0 {
			t.Fatalf("%v, durable to %d after %v", err, l.DurableIndex(), time.Since(began))
		}
		if _, is := l.WriteInProgress(); !is {
			t.Error("the sync is not reported")
		}
		if err := l.StoreLog(testEntry(3)); err != nil || l.DurableIndex() != 2 || time.Since(began) != time.Second {
			t.Fatalf("%v, durable to %d after %v", err, l.DurableIndex(), time.Since(began))
		}
		if err := l.AwaitDurable(3); !errors.Is(err, broken) {
			t.Errorf("%v", err)
		}
		if err := l.StoreLog(testEntry(4)); !errors.Is(err, broken) || l.DurableIndex() != 2 || len(rec.errs) != 1 {
			t.Errorf("%v, durable to %d, fatal %v", err, l.DurableIndex(), rec.errs)
		}
	})
}

// shrinkingLog is a log whose last entry is removed after each LastIndex.
type shrinkingLog struct{ entryLog }

func (s shrinkingLog) LastIndex() (uint64, error) {
	last, err := s.entryLog.LastIndex()
	return last, errors.Join(err, s.DeleteRange(last, last))
}

// A node that reports less progress than before is rejected by its peers and stops.
func TestStoredTermAndIndex_ConcurrentTruncation_IsNotZero(t *testing.T) {
	path := t.TempDir()
	bootstrapDir(t, path, 3)
	d, _ := mustOpen(t, path)
	d.log.inner = shrinkingLog{d.log.inner}
	if term, last := d.StoredTermAndIndex(); term != 1 || last != 3 {
		t.Errorf("term %d and entry %d, want 1 and 3", term, last)
	}
}
