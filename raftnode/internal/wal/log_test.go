package wal

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/test/support/testenv"
)

var crashes = flag.Int("crashes", testenv.NumCases(1_000, 3_000), "how many crashes of the log to simulate")

const (
	testOwner         = 7
	smallSegmentBytes = 8 * sectorSize // segment size in most tests
)

// model is the expected content of a log.
type model struct {
	revision uint64
	entries  []*raft.Log
}

func (m model) String() string {
	s := fmt.Sprintf("revision %d", m.revision)
	for _, e := range m.entries {
		s += fmt.Sprintf(" %d/%d(%d)", e.Index, e.Term, len(e.Data))
	}
	return s
}

// readModel returns the content of a log.
func readModel(l *Log) (model, error) {
	m := model{revision: l.Revision()}
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	for i := first; i <= last && i != 0; i++ {
		e := &raft.Log{}
		if err := l.GetLog(i, e); err != nil {
			return m, err
		}
		m.entries = append(m.entries, e)
	}
	return m, nil
}

// matches reports whether got equals m, except that entries removed from the start may have reappeared.
func (m model) matches(got model) bool {
	more := len(got.entries) - len(m.entries)
	if got.revision != m.revision || more < 0 || len(m.entries) == 0 && more > 0 {
		return false
	}
	return reflect.DeepEqual(got.entries[more:], append([]*raft.Log(nil), m.entries...))
}

func randomEntries(rng *rand.Rand, index, term uint64) (entries []*raft.Log) {
	for range 1 + rng.IntN(4) {
		e := &raft.Log{Index: index, Term: term, Type: raft.LogType(rng.IntN(3)),
			AppendedAt: time.UnixMicro(1 + rng.Int64N(1e15))}
		if n := rng.IntN(3 * sectorSize); n > 0 {
			e.Data = make([]byte, n)
			if rng.IntN(3) > 0 { // otherwise the entry has all-zero sectors
				for i := range e.Data {
					e.Data[i] = byte(rng.Uint32())
				}
			}
		}
		if rng.IntN(4) == 0 {
			e.Extensions = []byte("extension")
		}
		entries = append(entries, e)
		index++
	}
	return entries
}

// applyRandomOp applies a random operation to a log and returns the expected content afterward. later is true if a
// machine crash may still undo the operation.
func applyRandomOp(rng *rand.Rand, l *Log, m model) (_ model, later bool, _ error) {
	first, last, term := uint64(1), uint64(0), uint64(1)
	if n := len(m.entries); n > 0 {
		first, last, term = m.entries[0].Index, m.entries[n-1].Index, m.entries[n-1].Term
	}
	switch kind := rng.IntN(10); {
	case kind == 0:
		m.revision++
		return m, false, l.SetRevision(m.revision)
	case kind == 1 && last > 0: // a conflict
		from := first + rng.Uint64N(last-first+1)
		m.entries = m.entries[:from-first]
		return m, false, l.DeleteRange(from, last)
	case kind == 2 && last > first: // a compaction
		to := first + rng.Uint64N(last-first)
		m.entries = m.entries[to-first+1:]
		return m, false, errors.Join(l.Sync(), l.DeleteRange(first, to))
	case kind == 3: // an installed snapshot
		m.entries = nil
		return m, false, l.DeleteRange(first, last)
	default:
		next := last + 1
		if last == 0 {
			next += rng.Uint64N(50)
		}
		added := randomEntries(rng, next, term+uint64(rng.IntN(2)))
		m.entries = append(slices.Clip(m.entries), added...)
		switch rng.IntN(3) {
		case 0:
			return m, false, errors.Join(l.Append(added), l.Sync())
		case 1:
			return m, true, l.Append(added)
		}
		return m, false, l.StoreLogs(added)
	}
}

func TestOpen_AfterCrash_HasEveryStoredBatch(t *testing.T) {
	t.Parallel()
	seen := map[string]int{}
	covered := func() bool {
		return *crashes < 1000 ||
			seen["after"] >= *crashes/10 && seen["before"] >= *crashes/10 && seen["durable"] >= *crashes/100
	}
	// The rarest outcome, "durable", occurs about 17 times in 1,000 histories. The test adds histories until it has
	// seen enough. By chance, four times as many would be too few in fewer than 1 of 10^15 runs.
	for i, seed := range testenv.Seeds(t, 4**crashes) {
		if i >= *crashes && covered() {
			break
		}
		rng := rand.New(rand.NewPCG(seed, 1))
		d := newSimDisk(rng)
		if err := create(d, testOwner, smallSegmentBytes); err != nil {
			t.Fatal(err)
		}
		var m model
		for range 1 + rng.IntN(4) { // several crashes of the same log
			d.crashKind, d.failAt = crashKind(rng.IntN(3)), d.ops+1+rng.IntN(60)
			durable, after, later := m, m, false
			l, err := open(d, testOwner, smallSegmentBytes)
			for err == nil {
				if durable = after; later {
					durable = m
				}
				m = after
				after, later, err = applyRandomOp(rng, l, m)
			}
			if !errors.Is(err, errCrash) {
				t.Fatalf("seed %d: %v", seed, err)
			}
			how := d.crashKind
			d = d.restart()
			if l, err = open(d, testOwner, smallSegmentBytes); err != nil {
				t.Fatalf("seed %d: %v\nbefore %v\nafter  %v", seed, err, m, after)
			}
			got, err := readModel(l)
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			switch {
			case after.matches(got):
				seen["after"]++
			case m.matches(got):
				seen["before"]++
			case how != processKilled && durable.matches(got):
				seen["durable"]++
			default:
				t.Fatalf("seed %d, crash %d:\nbefore %v\nafter  %v\ngot    %v", seed, how, m, after, got)
			}
			m = got
		}
	}
	if !covered() {
		t.Errorf("the crashes covered too few cases: %v", seen)
	}
}

// entryOfPages returns an entry that needs a new segment of more than n pages.
func entryOfPages(index uint64, n int) *raft.Log {
	return &raft.Log{Index: index, Term: 9, Data: bytes.Repeat([]byte{1}, n*pageBytes)}
}

// reopenAndAppend checks that the log opens with the given content and no temporary file, and then accepts next.
func reopenAndAppend(t *testing.T, d *simDisk, want model, next *raft.Log) {
	t.Helper()
	l, err := open(d, testOwner, smallSegmentBytes)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := readModel(l); err != nil || !want.matches(got) {
		t.Fatalf("got %v, %v; want %v", got, err, want)
	}
	if d.files[tempSegmentName] != nil {
		t.Fatal("Open kept the temporary file")
	}
	d.capacity = 0
	if err := l.StoreLog(next); err != nil {
		t.Fatal(err)
	}
}

func TestOpen_CrashDuringPreallocation_KeepsEntries(t *testing.T) {
	t.Parallel()
	const pages = 4
	const ops = pages + 6 // also the creation, a partial page, the first batch, the rename and two syncs
	for _, seed := range testenv.Seeds(t, 5) {
		for _, kind := range []crashKind{powerCut, processKilled, diskFailed} {
			for op := 1; op <= ops; op++ {
				d, l := newLogWithEntries(t, 3)
				want, _ := readModel(l)
				d.rng, d.crashKind, d.failAt = rand.New(rand.NewPCG(seed, uint64(op))), kind, d.ops+op
				next := entryOfPages(4, pages)
				if err := l.StoreLog(next); !errors.Is(err, errCrash) {
					t.Fatalf("crash %d at operation %d: %v", kind, op, err)
				}
				reopenAndAppend(t, d.restart(), want, next)
			}
		}
	}
}

func TestStoreLogs_DiskFullDuringPreallocation_KeepsEntriesAndFreesSpace(t *testing.T) {
	t.Parallel()
	const pages = 4
	for free := range pages + 1 {
		d, l := newLogWithEntries(t, 3)
		want, _ := readModel(l)
		used := d.usedBytes()
		d.capacity = used + free*pageBytes
		next := entryOfPages(4, pages)
		if err := l.StoreLog(next); !errors.Is(err, errDiskFull) || d.usedBytes() != used {
			t.Fatalf("%d free pages: the log grew by %d bytes, with error %v", free, d.usedBytes()-used, err)
		}
		reopenAndAppend(t, d, want, next)
	}
}

func TestCreate_NewSegment_IsNotSparse(t *testing.T) {
	t.Parallel()
	d := newSimDisk(nil)
	if err := Create(d, testOwner); err != nil {
		t.Fatal(err)
	}
	f := d.files[segmentName(1)]
	if len(f.durable) != segmentBytes || f.writtenBytes != segmentBytes+markerBatchBytes ||
		f.writes != segmentBytes/pageBytes+1 || d.syncs != 1 {
		t.Errorf("a segment of %d bytes got %d bytes in %d writes and %d syncs; want each page, a marker and one sync",
			len(f.durable), f.writtenBytes, f.writes, d.syncs)
	}
}

// newFilledLog returns a closed log of several segments and its content. The seed is fixed, because this is a fixture
// whose size and layout the tests rely on.
func newFilledLog(t *testing.T) (*simDisk, model) {
	t.Helper()
	rng := rand.New(rand.NewPCG(3, 3))
	d := newSimDisk(rng)
	if err := create(d, testOwner, smallSegmentBytes); err != nil {
		t.Fatal(err)
	}
	l, err := open(d, testOwner, smallSegmentBytes)
	if err != nil {
		t.Fatal(err)
	}
	m := model{revision: 5}
	err = l.SetRevision(m.revision)
	for index := uint64(1); index < 30 && err == nil; {
		added := randomEntries(rng, index, 1+index/10)
		m.entries, index = append(m.entries, added...), index+uint64(len(added))
		err = l.StoreLogs(added)
	}
	if err != nil || l.tail.number < 3 {
		t.Fatalf("%d segments, %v", l.tail.number, err)
	}
	return d, m
}

// checkCorrupted verifies that a corrupted log is either rejected with a *CorruptError or read back intact.
func checkCorrupted(t *testing.T, d *simDisk, want model, what string) (rejected bool) {
	t.Helper()
	l, err := open(d.clone(), testOwner, smallSegmentBytes)
	if err == nil {
		var got model
		if got, err = readModel(l); err == nil && want.matches(got) {
			return false
		} else if err == nil {
			t.Errorf("%s: went unnoticed:\ngot  %v\nwant %v", what, got, want)
			return false
		}
	}
	var damage *CorruptError
	if !errors.As(err, &damage) || damage.File == "" {
		t.Errorf("%s: %v", what, err)
	}
	return true
}

// corruptionStride is the distance between the bits that a test flips, or the lengths to which it truncates a file. It
// is odd, so that the default suite does not always hit the same position in a byte or a sector.
var corruptionStride = testenv.NumCases(5, 1)

func TestOpen_BitFlipped_IsRejectedOrHarmless(t *testing.T) {
	t.Parallel()
	d, want := newFilledLog(t)
	rejected := 0
	for name, f := range d.files {
		for bit := 0; bit < len(f.content)*8; bit += corruptionStride {
			if at := bit / 8; at%sectorSize > batchHeaderBytes+entryHeaderBytes && at%64 != bit%8*9 {
				continue // every bit of the structure, and one of eight of the data
			}
			f.content[bit/8] ^= 1 << (bit % 8)
			if checkCorrupted(t, d, want, fmt.Sprintf("%s, bit %d", name, bit)) {
				rejected++
			}
			f.content[bit/8] ^= 1 << (bit % 8)
		}
	}
	if rejected < 1000 {
		t.Errorf("%d corruptions were rejected, want at least 1000", rejected)
	}
}

func TestOpen_FileTruncated_IsRejected(t *testing.T) {
	t.Parallel()
	d, want := newFilledLog(t)
	for name, f := range d.files {
		whole := f.content
		for n := 0; n < len(whole); n += corruptionStride {
			f.content = whole[:n]
			if !checkCorrupted(t, d, want, fmt.Sprintf("%s, %d bytes", name, n)) {
				t.Errorf("%s was accepted with %d of %d bytes", name, n, len(whole))
			}
		}
		f.content = whole
	}
}

func TestOpen_SectorZeroed_IsRejectedUnlessLast(t *testing.T) {
	d, want := newFilledLog(t)
	for name, f := range d.files {
		for at := 0; at < len(f.content); at += sectorSize {
			whole := slices.Clone(f.content)
			clear(f.content[at : at+sectorSize])
			l, err := open(d.clone(), testOwner, smallSegmentBytes)
			if err == nil {
				got, err := readModel(l)
				if err != nil || got.revision != want.revision || len(got.entries) < len(want.entries)-4 {
					t.Errorf("%s, sector %d: %v %v", name, at/sectorSize, got, err)
				}
			}
			f.content = whole
		}
	}
}

func TestOpen_FilesMixedUp_IsRejected(t *testing.T) {
	d, want := newFilledLog(t)
	other, _ := newFilledLog(t)
	for name := range d.files {
		for from, f := range d.files {
			if from != name {
				mixed := d.clone()
				mixed.files[name] = f
				if !checkCorrupted(t, mixed, want, from+" as "+name) {
					t.Errorf("%s was accepted as %s", from, name)
				}
			}
		}
		lost := d.clone()
		delete(lost.files, name)
		if l, err := open(lost, testOwner, smallSegmentBytes); err == nil && l.StartIndex() == 1 {
			t.Errorf("%s is missing, but the log starts at 1", name)
		}
		foreign := other.clone()
		l, err := open(foreign, testOwner+1, smallSegmentBytes)
		if err == nil {
			t.Errorf("another node's log was accepted: %v", l)
		}
	}
}

func TestStoreLogs_OneBatch_SyncsOnce(t *testing.T) {
	d := newSimDisk(nil)
	if err := Create(d, testOwner); err != nil {
		t.Fatal(err)
	}
	l, err := Open(d, testOwner)
	if err != nil {
		t.Fatal(err)
	}
	const commits = 100
	before := d.syncs
	for i := range uint64(commits) {
		if err := l.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: bytes.Repeat([]byte{1}, 300)}); err != nil {
			t.Fatal(err)
		}
	}
	if n := d.syncs - before; n != commits {
		t.Errorf("%d syncs for %d commits", n, commits)
	}
}

// The kernel reports a sync error only once, and drops the data that it could not write.
func TestSync_AfterFailedSync_Fails(t *testing.T) {
	d, l := newLogWithEntries(t, 1)
	if err := l.Append([]*raft.Log{{Index: 2, Term: 1}}); err != nil {
		t.Fatal(err)
	}
	d.failAt = d.ops + 1
	if err := l.DeleteRange(2, 2); !errors.Is(err, errCrash) {
		t.Fatal(err)
	}
	d.failAt = 0
	if err := l.Sync(); !errors.Is(err, errCrash) {
		t.Errorf("the second sync reports %v", err)
	}
}

func TestStoreLogs_GapOrOldTerm_WritesNothing(t *testing.T) {
	d, want := newFilledLog(t)
	l, err := open(d, testOwner, smallSegmentBytes)
	if err != nil {
		t.Fatal(err)
	}
	last, ops := want.entries[len(want.entries)-1], d.ops
	for _, bad := range [][]*raft.Log{
		{{Index: last.Index, Term: last.Term}},
		{{Index: last.Index + 2, Term: last.Term}},
		{{Index: last.Index + 1, Term: last.Term - 1}},
		{{Index: last.Index + 1, Term: last.Term}, {Index: last.Index + 3, Term: last.Term}},
	} {
		if err := l.StoreLogs(bad); err == nil || d.ops != ops {
			t.Errorf("%+v was stored: %v", bad[0], err)
		}
	}
	if err := l.DeleteRange(2, 3); err == nil || d.ops != ops {
		t.Errorf("removed from the middle: %v", err)
	}
}

func TestGetLog_OutsideTheLog_IsNotFound(t *testing.T) {
	d, want := newFilledLog(t)
	l, err := open(d, testOwner, smallSegmentBytes)
	if err != nil {
		t.Fatal(err)
	}
	last := uint64(len(want.entries))
	if err := l.DeleteRange(1, 4); err != nil {
		t.Fatal(err)
	}
	for _, index := range []uint64{0, 4, last + 1} {
		if err := l.GetLog(index, &raft.Log{}); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("entry %d: %v", index, err)
		}
	}
}

func TestDeleteRange_Compaction_RemovesSegments(t *testing.T) {
	d, want := newFilledLog(t)
	l, err := open(d, testOwner, smallSegmentBytes)
	if err != nil {
		t.Fatal(err)
	}
	last := uint64(len(want.entries))
	if err := l.DeleteRange(1, last-1); err != nil || len(d.files) > 2 {
		t.Errorf("%d files are left, %v", len(d.files), err)
	}
}

func TestOpen_EmptyDirectory_IsErrNoLog(t *testing.T) {
	if _, err := Open(newSimDisk(nil), testOwner); !errors.Is(err, ErrNoLog) {
		t.Error(err)
	}
}

// newLogWithEntries returns a new log with the entries 1 to last, each a batch of one sector. It is a fixture, so its
// seed is fixed.
func newLogWithEntries(t *testing.T, last uint64) (*simDisk, *Log) {
	t.Helper()
	d := newSimDisk(rand.New(rand.NewPCG(1, 1)))
	if err := create(d, testOwner, smallSegmentBytes); err != nil {
		t.Fatal(err)
	}
	l, err := open(d, testOwner, smallSegmentBytes)
	for i := uint64(1); i <= last && err == nil; i++ {
		err = l.StoreLog(&raft.Log{Index: i, Term: 1, Data: []byte{1}})
	}
	if err != nil {
		t.Fatal(err)
	}
	return d, l
}

func TestOpen_ImpossibleAfterCrash_IsRejected(t *testing.T) {
	for what, damage := range map[string]func(*simDisk){
		"last segment is zero": func(d *simDisk) { clear(d.files[segmentName(2)].content) },
		"batches are lost before a new segment": func(d *simDisk) {
			clear(d.files[segmentName(1)].content[3*sectorSize:])
			clear(d.files[segmentName(2)].content[sectorSize:])
		},
		"file is one byte too long": func(d *simDisk) {
			f := d.files[segmentName(2)]
			f.content = append(f.content, 1)
		},
	} {
		d, _ := newLogWithEntries(t, 7) // the second segment has one entry
		damage(d)
		var found *CorruptError
		if _, err := open(d, testOwner, smallSegmentBytes); !errors.As(err, &found) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestStartIndex_EarlierSegmentLost_IsNextEntry(t *testing.T) {
	d, _ := newLogWithEntries(t, 7)
	delete(d.files, segmentName(1))
	clear(d.files[segmentName(2)].content[sectorSize:]) // it has no entry yet
	l, err := open(d, testOwner, smallSegmentBytes)
	if err != nil || l.StartIndex() != 7 {
		t.Errorf("StartIndex = %d, error %v; want 7", l.StartIndex(), err)
	}
}

func TestOpen_SegmentLost_RemovesNothing(t *testing.T) {
	d, _ := newFilledLog(t)
	delete(d.files, segmentName(2))
	before := len(d.files)
	l, err := open(d, testOwner, smallSegmentBytes)
	if err != nil || l.StartIndex() == 1 || len(d.files) != before {
		t.Fatalf("the log starts at %d, %d of %d files are left, error %v", l.StartIndex(), len(d.files), before, err)
	}
	last, _ := l.LastIndex()
	if err := l.DeleteRange(1, last-1); err != nil || d.files[segmentName(1)] != nil {
		t.Errorf("a removal left the oldest file, %v", err)
	}
}

func TestOpen_OtherFormat_IsErrFormat(t *testing.T) {
	for _, version := range []byte{1, formatVersion + 1} { // version 1 had a boot count in place of the revision
		d, _ := newLogWithEntries(t, 3)
		b := d.files[segmentName(1)].content
		b[4] = version
		byteOrder.PutUint32(b, crc32.Checksum(b[4:batchHeaderBytes], castagnoli))
		if _, err := open(d, testOwner, smallSegmentBytes); !errors.Is(err, ErrUnsupportedFormat) {
			t.Errorf("version %d: %v", version, err)
		}
	}
}

// slowFile is a file whose reads wait.
type slowFile struct {
	File
	reading, proceed chan struct{}
}

func (s slowFile) ReadAt(b []byte, at int64) (int, error) {
	s.reading <- struct{}{}
	<-s.proceed
	return s.File.ReadAt(b, at)
}

func TestStoreLogs_DuringSlowRead_DoesNotWait(t *testing.T) {
	_, l := newLogWithEntries(t, 3)
	if err := l.GetLog(1, &raft.Log{}); err != nil {
		t.Fatal(err)
	}
	slow := slowFile{l.cachedReadSegment.file, make(chan struct{}), make(chan struct{})}
	l.cachedReadSegment.file = slow
	done := make(chan error)
	go func() { done <- l.GetLog(1, &raft.Log{}) }()
	<-slow.reading
	if err := l.StoreLog(&raft.Log{Index: 4, Term: 1}); err != nil {
		t.Error(err)
	}
	if last, err := l.LastIndex(); last != 4 || err != nil {
		t.Errorf("the last entry is %d, %v", last, err)
	}
	slow.proceed <- struct{}{}
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// This test uses a log as raft does: one goroutine writes, one compacts, and others read.
func TestLog_ConcurrentUse_IsConsistent(t *testing.T) {
	_, l := newLogWithEntries(t, 1)
	const last = 3000
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			for {
				first, _ := l.FirstIndex()
				end, _ := l.LastIndex()
				var e raft.Log
				err := l.GetLog(first+(end-first)/2, &e)
				if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
					t.Error(err)
				}
				if end == last || err != nil && !errors.Is(err, raft.ErrLogNotFound) {
					return
				}
			}
		})
	}
	wg.Go(func() {
		for {
			first, _ := l.FirstIndex()
			end, _ := l.LastIndex()
			if end == last {
				return
			}
			if end > first+50 {
				if err := l.DeleteRange(first, end-20); err != nil {
					t.Error(err)
					return
				}
			}
		}
	})
	for i := uint64(2); i <= last; i++ {
		if err := l.StoreLog(&raft.Log{Index: i, Term: 1, Data: make([]byte, i%700)}); err != nil {
			t.Fatal(err)
		}
	}
	wg.Wait()
}
