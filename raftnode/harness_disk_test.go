// This file provides simulated disks, which can be slow, fail, or lose unsynced writes in a power failure.

package raftnode

import (
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/raftnode/internal/wal"
	"github.com/sidelock/sidelock/raftnode/store"
	"github.com/sidelock/sidelock/test/support/faultmatrix"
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

// faultyDisks holds the disk of each host, by name.
type faultyDisks map[string]*faultyDisk

// install is an option for runCluster. It must follow any option that sets configure.
func (disks faultyDisks) install(tc *testCluster) {
	var name string // of the host that is starting
	configure := tc.configure
	tc.configure = func(c *Config) {
		configure(c)
		name = c.Name
	}
	tc.configureDeps = func(d *Deps) {
		host, disk, failTest := name, &faultyDisk{repaired: make(chan struct{})}, d.Fatal
		disks[host] = disk
		d.tuneStore = func(o *store.Options) {
			o.WrapLogDir = func(inner wal.Dir) wal.Dir { return faultyDir{inner, disk} }
			o.BeforeSync = func(bool) { disk.delaySync() }
		}
		d.Fatal = func(err error) {
			if disk.fault.Load() == nil {
				failTest(err)
			}
			tc.net.Kill(host) // the process exits
		}
	}
}

// faultyDisk injects a disk fault into a node's Raft log. Delays also apply to its term and vote.
type faultyDisk struct {
	fault    atomic.Value  // a faultmatrix.Fault, or nil
	repaired chan struct{} // closing it ends all delays
}

func (d *faultyDisk) delaySync() {
	var done <-chan time.Time
	switch d.fault.Load() {
	case faultmatrix.HungDisk:
	case faultmatrix.SlowDisk:
		done = time.After(faultmatrix.SlowSyncLatency)
	case faultmatrix.KillWithSlowFollower:
		done = time.After(faultmatrix.SlowFollowerSyncLatency)
	default:
		return
	}
	select {
	case <-done:
	case <-d.repaired:
	}
}

type faultyDir struct {
	wal.Dir
	disk *faultyDisk
}

func (d faultyDir) Open(name string) (wal.File, error)   { return d.wrap(d.Dir.Open(name)) }
func (d faultyDir) Create(name string) (wal.File, error) { return d.wrap(d.Dir.Create(name)) }

func (d faultyDir) wrap(f wal.File, err error) (wal.File, error) {
	if err != nil {
		return nil, err
	}
	return faultyFile{f, d.disk}, nil
}

type faultyFile struct {
	wal.File
	disk *faultyDisk
}

func (f faultyFile) WriteAt(b []byte, offset int64) (int, error) {
	switch f.disk.fault.Load() {
	case faultmatrix.HungDisk:
		<-f.disk.repaired
	case faultmatrix.FullDisk:
		return 0, syscall.ENOSPC
	}
	return f.File.WriteAt(b, offset)
}

func (f faultyFile) Sync() error {
	if f.disk.fault.Load() == faultmatrix.FailingDisk {
		return syscall.EIO
	}
	return f.File.Sync()
}

// withSlowSyncs makes each sync take a millisecond. In fake time, that is enough for all concurrent requests to
// queue up behind it.
func withSlowSyncs(tc *testCluster) {
	tc.beforeEachSync(func(bool) { time.Sleep(time.Millisecond) })
}

// restartWithDisks stops all hosts and restarts them together on new simulated disks.
func (tc *testCluster) restartWithDisks(disk func(i int) *simDisk) {
	for i, h := range tc.hosts {
		h.stop()
		h.disk = disk(i)
	}
	var opened sync.WaitGroup
	for _, h := range tc.hosts {
		opened.Go(func() {
			if _, err := h.tryStart(); err != nil {
				tc.t.Error(err)
			}
		})
	}
	opened.Wait()
}
