package raftnode

import (
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/internal/store"
	"github.com/sidelock/sidelock/internal/store/wal"
)

// simDisk simulates the disk that holds a host's log. Background syncs started by StoreLogs take fake time, and a
// power loss undoes unsynced writes.
type simDisk struct {
	syncLatency   func() time.Duration // never called concurrently
	delayAllSyncs bool                 // delay foreground syncs too
	extraLatency  atomic.Int64         // added to every sync, in nanoseconds

	mu              sync.Mutex
	backgroundSyncs int
	files           map[string]*unsyncedWrites
}

// newSimDisk returns a disk whose syncs take up to 100ms, and usually much less. A test that is not randomized
// passes a constant seed, which fixes the latencies.
func newSimDisk(seed uint64) *simDisk {
	rng := rand.New(rand.NewPCG(seed, 77))
	return &simDisk{files: map[string]*unsyncedWrites{}, syncLatency: func() time.Duration {
		took := time.Duration(rng.Int64N(int64(100 * time.Millisecond)))
		if rng.IntN(10) > 0 {
			took /= 50
		}
		return took
	}}
}

// install configures a store to use the disk.
func (d *simDisk) install(o *store.Options) {
	o.WrapLogDir = func(inner wal.Dir) wal.Dir { return simDiskDir{inner, d} }
	o.BeforeSync = func(later bool) {
		time.Sleep(time.Duration(d.extraLatency.Load()))
		if !later && !d.delayAllSyncs {
			return
		}
		d.mu.Lock()
		if later {
			d.backgroundSyncs++
		}
		took := d.syncLatency()
		d.mu.Unlock()
		time.Sleep(took)
	}
}

func (d *simDisk) countSyncs() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.backgroundSyncs
}

// losePower undoes all unsynced writes in a copy of the data directory.
func (d *simDisk) losePower(dataDir string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, f := range d.files {
		for _, w := range slices.Backward(f.writes) {
			file, err := os.OpenFile(filepath.Join(dataDir, "log", name), os.O_WRONLY, 0)
			if err != nil {
				return err
			}
			_, err = file.WriteAt(w.before, w.offset)
			if err := file.Close(); err != nil {
				return err
			}
			if err != nil {
				return err
			}
		}
	}
	clear(d.files)
	return nil
}

// unsyncedWrites holds the writes to a file since its last sync.
type unsyncedWrites struct{ writes []undoRecord }

// undoRecord holds the content that a write replaced.
type undoRecord struct {
	offset int64
	before []byte
}

type simDiskDir struct {
	wal.Dir
	disk *simDisk
}

type simDiskFile struct {
	wal.File
	disk *simDisk
	*unsyncedWrites
}

func (d simDiskDir) track(name string, f wal.File, err error) (wal.File, error) {
	if err != nil {
		return nil, err
	}
	d.disk.mu.Lock()
	defer d.disk.mu.Unlock()
	if d.disk.files[name] == nil {
		d.disk.files[name] = &unsyncedWrites{}
	}
	return simDiskFile{f, d.disk, d.disk.files[name]}, nil
}

func (d simDiskDir) Open(name string) (wal.File, error) {
	f, err := d.Dir.Open(name)
	return d.track(name, f, err)
}

func (d simDiskDir) Create(name string) (wal.File, error) {
	f, err := d.Dir.Create(name)
	return d.track(name, f, err)
}

func (d simDiskDir) Rename(from, to string) error {
	d.disk.mu.Lock()
	defer d.disk.mu.Unlock()
	d.disk.files[to] = d.disk.files[from]
	delete(d.disk.files, from)
	return d.Dir.Rename(from, to)
}

func (f simDiskFile) WriteAt(b []byte, at int64) (int, error) {
	before := make([]byte, len(b))
	if _, err := f.ReadAt(before, at); err != nil && err != io.EOF {
		return 0, err
	}
	f.disk.mu.Lock()
	f.writes = append(f.writes, undoRecord{at, before})
	f.disk.mu.Unlock()
	return f.File.WriteAt(b, at)
}

func (f simDiskFile) Sync() error {
	err := f.File.Sync()
	f.disk.mu.Lock()
	f.writes = nil
	f.disk.mu.Unlock()
	return err
}

// leaderDiskStall stalls one background sync for 2.5 s. Only the Raft leader syncs in the background.
type leaderDiskStall struct {
	next atomic.Bool // set it to stall the next sync
}

// install is an option for runCluster.
func (s *leaderDiskStall) install(tc *testCluster) {
	tc.beforeEachSync(func(deferred bool) {
		if deferred && s.next.Swap(false) {
			time.Sleep(2500 * time.Millisecond)
		}
	})
}

// beforeEachSync makes every node call f before it syncs its log. Call it from an option of runCluster.
func (tc *testCluster) beforeEachSync(f func(deferred bool)) {
	tc.configureDeps = func(d *Deps) {
		d.tuneStore = func(o *store.Options) { o.BeforeSync = f }
	}
}
