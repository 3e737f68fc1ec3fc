package wal

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
)

var errCrash = errors.New("the machine is gone")

var errDiskFull = errors.New("the disk is full")

// crashKind is the way in which a simulated disk fails.
type crashKind int

const (
	powerCut      crashKind = iota // loses any part of what was not synced
	processKilled                  // only the process dies; the kernel keeps what was written
	diskFailed                     // like processKilled, but unsynced data can no longer be synced
)

// simDisk is a simulated directory. Operation number failAt and all later ones fail.
type simDisk struct {
	mu        sync.Mutex
	rng       *rand.Rand
	crashKind crashKind
	failAt    int // 0 means never
	capacity  int // limit on the total size of the files; 0 means none
	ops       int
	syncs     int
	files     map[string]*simFile
	pending   []func(map[string]*simFile) // directory changes since the last Sync
	durable   map[string]*simFile
}

func newSimDisk(rng *rand.Rand) *simDisk {
	return &simDisk{rng: rng, files: map[string]*simFile{}, durable: map[string]*simFile{}}
}

// step counts an operation, and reports whether the operation fails.
func (d *simDisk) step() bool {
	d.ops++
	return d.failAt != 0 && d.ops >= d.failAt
}

func (d *simDisk) failed() bool { return d.failAt != 0 && d.ops >= d.failAt }

func (d *simDisk) usedBytes() (n int) {
	for _, f := range d.files {
		n += len(f.content)
	}
	return n
}

// restart returns the disk as the next process finds it.
func (d *simDisk) restart() *simDisk {
	next := newSimDisk(d.rng)
	next.files, next.durable, next.pending = d.files, d.durable, d.pending
	if d.crashKind == powerCut {
		next.files, next.pending = d.durable, nil
		for _, change := range d.pending {
			if d.rng.IntN(2) == 0 {
				change(next.files)
			}
		}
		next.durable = maps.Clone(next.files)
	}
	for _, name := range slices.Sorted(maps.Keys(next.files)) { // in order, so that a seed repeats the damage
		f := next.files[name]
		f.disk = next
		if d.crashKind == powerCut {
			f.losePower(d.rng)
		}
	}
	return next
}

// clone returns an independent disk with the same files.
func (d *simDisk) clone() *simDisk {
	next := newSimDisk(d.rng)
	for name, f := range d.files {
		next.files[name] = &simFile{disk: next, content: slices.Clone(f.content)}
	}
	return next
}

func (d *simDisk) change(f func(map[string]*simFile)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.step() {
		return errCrash
	}
	f(d.files)
	d.pending = append(d.pending, f)
	return nil
}

func (d *simDisk) List() ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Keys(d.files)), nil
}

func (d *simDisk) Open(name string) (File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f, ok := d.files[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return f, nil
}

func (d *simDisk) Create(name string) (File, error) {
	if f, err := d.Open(name); err == nil {
		return f, f.(*simFile).Truncate(0)
	}
	f := &simFile{disk: d}
	return f, d.change(func(files map[string]*simFile) { files[name] = f })
}

func (d *simDisk) Rename(from, to string) error {
	return d.change(func(files map[string]*simFile) {
		if f, ok := files[from]; ok {
			files[to] = f
			delete(files, from)
		}
	})
}

func (d *simDisk) Remove(name string) error {
	return d.change(func(files map[string]*simFile) { delete(files, name) })
}

func (d *simDisk) Sync() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.step() {
		return errCrash
	}
	d.pending, d.durable = nil, maps.Clone(d.files)
	return nil
}

// simFile is a file of a simulated disk.
type simFile struct {
	disk    *simDisk
	content []byte       // what processes see
	durable []byte       // what survives a power failure
	dirty   map[int]bool // sectors that the next sync writes

	writes, writtenBytes int
}

// losePower simulates a power failure, in which a random subset of the unsynced sectors reaches the disk.
func (f *simFile) losePower(rng *rand.Rand) {
	size := len(f.durable)
	if rng.IntN(2) == 0 {
		size = len(f.content)
	}
	left, likely := resize(f.durable, size), rng.Float64()
	for _, s := range slices.Sorted(maps.Keys(f.dirty)) {
		if rng.Float64() < likely {
			f.flush(left, s)
		}
	}
	f.content, f.durable, f.dirty = left, slices.Clone(left), nil
}

// flush copies a sector to the disk.
func (f *simFile) flush(to []byte, s int) {
	if at := s * sectorSize; at < min(len(to), len(f.content)) {
		copy(to[at:min(at+sectorSize, len(to))], f.content[at:])
	}
}

func resize(b []byte, n int) []byte {
	return append(slices.Clone(b[:min(len(b), n)]), make([]byte, max(0, n-len(b)))...)
}

func (f *simFile) Size() (int64, error) { return int64(len(f.content)), nil }
func (f *simFile) Close() error         { return nil }

func (f *simFile) ReadAt(b []byte, at int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if at >= int64(len(f.content)) {
		return 0, io.EOF
	}
	n := copy(b, f.content[at:])
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

func (f *simFile) WriteAt(b []byte, at int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.disk.failed() {
		return 0, errCrash
	}
	n := len(b)
	if growth := int(at) + n - len(f.content); f.disk.capacity > 0 && f.disk.usedBytes()+growth > f.disk.capacity {
		return 0, errDiskFull
	}
	f.writes++
	f.writtenBytes += n
	if f.disk.step() {
		n = f.disk.rng.IntN(n+1) / sectorSize * sectorSize // the kernel writes whole pages
	}
	f.content = append(f.content, make([]byte, max(0, int(at)+n-len(f.content)))...)
	copy(f.content[at:], b[:n])
	if f.dirty == nil {
		f.dirty = map[int]bool{}
	}
	for s := int(at) / sectorSize; s*sectorSize < int(at)+n; s++ {
		f.dirty[s] = true
	}
	if f.disk.failed() {
		return n, errCrash
	}
	return n, nil
}

func (f *simFile) Truncate(size int64) error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.disk.step() {
		return errCrash
	}
	f.content = resize(f.content, int(size))
	return nil
}

func (f *simFile) Sync() error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	failedBefore := f.disk.failed()
	if f.disk.step() {
		if f.disk.crashKind == diskFailed && !failedBefore {
			f.dirty = nil // as Linux does after an error
		}
		return errCrash
	}
	f.disk.syncs++
	f.durable = resize(f.durable, len(f.content))
	for s := range f.dirty {
		f.flush(f.durable, s)
	}
	f.dirty = nil
	return nil
}
