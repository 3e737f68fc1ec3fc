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
		return f, f.Truncate(0)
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
}

// losePower simulates a power failure, in which a random subset of the unsynced sectors reaches the disk.
func (m *simFile) losePower(rng *rand.Rand) {
	size := len(m.durable)
	if rng.IntN(2) == 0 {
		size = len(m.content)
	}
	left, likely := resize(m.durable, size), rng.Float64()
	for _, s := range slices.Sorted(maps.Keys(m.dirty)) {
		if rng.Float64() < likely {
			m.flush(left, s)
		}
	}
	m.content, m.durable, m.dirty = left, slices.Clone(left), nil
}

// flush copies a sector to the disk.
func (m *simFile) flush(to []byte, s int) {
	if at := s * sectorSize; at < min(len(to), len(m.content)) {
		copy(to[at:min(at+sectorSize, len(to))], m.content[at:])
	}
}

func resize(b []byte, n int) []byte {
	return append(slices.Clone(b[:min(len(b), n)]), make([]byte, max(0, n-len(b)))...)
}

func (m *simFile) Size() (int64, error) { return int64(len(m.content)), nil }
func (m *simFile) Close() error         { return nil }

func (m *simFile) ReadAt(b []byte, at int64) (int, error) {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	if at >= int64(len(m.content)) {
		return 0, io.EOF
	}
	n := copy(b, m.content[at:])
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

func (m *simFile) WriteAt(b []byte, at int64) (int, error) {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	if m.disk.failed() {
		return 0, errCrash
	}
	n := len(b)
	if m.disk.step() {
		n = m.disk.rng.IntN(n+1) / sectorSize * sectorSize // the kernel writes whole pages
	}
	m.content = resize(m.content, max(len(m.content), int(at)+n))
	copy(m.content[at:], b[:n])
	if m.dirty == nil {
		m.dirty = map[int]bool{}
	}
	for s := int(at) / sectorSize; s*sectorSize < int(at)+n; s++ {
		m.dirty[s] = true
	}
	if m.disk.failed() {
		return n, errCrash
	}
	return n, nil
}

func (m *simFile) Truncate(size int64) error {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	if m.disk.step() {
		return errCrash
	}
	m.content = resize(m.content, int(size))
	return nil
}

func (m *simFile) Sync() error {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	failedBefore := m.disk.failed()
	if m.disk.step() {
		if m.disk.crashKind == diskFailed && !failedBefore {
			m.dirty = nil // as Linux does after an error
		}
		return errCrash
	}
	m.disk.syncs++
	m.durable = resize(m.durable, len(m.content))
	for s := range m.dirty {
		m.flush(m.durable, s)
	}
	m.dirty = nil
	return nil
}
