// Package events stores the last events of this node's replica, and serves any number of
// subscribers. It is not for other modules: any release may change it.
//
// Every replica makes the same events from the same log entries, under the same IDs. So a
// subscriber may resume at another node. See docs/adr/0011-events-from-every-replica.md.
package events

import (
	"fmt"
	"sort"
	"strconv"
	"strings"
	"sync"
	"time"
	"unsafe"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// Limits of a feed.
const (
	minLength = 1 << 15         // events that stay in a feed at any age
	keepFor   = 5 * time.Second // younger events stay as well: a client can receive a large state meanwhile
	maxBytes  = 16 << 20        // approximate size of all events in a feed
	readBatch = 64              // events read at once
	readBytes = 16 << 10        // encoded size at which a batch ends; every subscriber keeps one in memory
	maxPassed = minLength / 4   // events that a filter excludes, until a subscriber is told its new position
)

// ID is the position of an event in the group's history: the log index of its entry, and its number
// within that entry, from 1. It is the same on every node. As a position, ordinal 0 is before all
// events of the index.
type ID struct {
	Index   uint64
	Ordinal uint32
}

// String returns "index.ordinal".
func (id ID) String() string { return fmt.Sprintf("%d.%d", id.Index, id.Ordinal) }

// ParseID parses what String returns, and nothing else.
func ParseID(s string) (ID, bool) {
	index, ordinal, ok := strings.Cut(s, ".")
	i, err1 := strconv.ParseUint(index, 10, 64)
	o, err2 := strconv.ParseUint(ordinal, 10, 32)
	if !ok || err1 != nil || err2 != nil {
		return ID{}, false
	}
	id := ID{i, uint32(o)}
	return id, id.String() == s
}

// Before reports whether id comes before other.
func (id ID) Before(other ID) bool {
	return id.Index < other.Index || id.Index == other.Index && id.Ordinal < other.Ordinal
}

// Event is an event of the state machine with its ID.
type Event struct {
	lease.Event
	ID ID
}

// entry is an event in a feed. The encoded form takes a third of the memory.
type entry struct {
	id      ID
	added   time.Duration // since Feed.began
	encoded string
}

// size is the memory that an event takes, in bytes.
func (e *entry) size() int { return int(unsafe.Sizeof(*e)) + len(e.encoded) }

// Feed stores the last events that this node's replica applied. A subscriber is a cursor and takes
// no memory in the feed. A subscriber whose cursor is before the oldest event is too slow. The zero
// value is an empty feed. All methods are safe for concurrent use.
type Feed struct {
	mu     sync.Mutex
	kept   []entry   // the oldest first
	began  time.Time // when the first event was added
	first  uint64    // number of the oldest event that is kept
	bytes  int       // size of the kept events
	epoch  uint64    // rises when the whole state is replaced: the events in between are unknown
	floor  ID        // events up to this position are unknown in this epoch
	head   ID        // position after all applied entries
	news   replica.Broadcast
	buffer []byte // of Add
}

// Add appends the events of one log entry.
func (f *Feed) Add(index uint64, events []lease.Event) {
	f.mu.Lock()
	if f.began.IsZero() {
		f.began = time.Now()
	}
	now := time.Since(f.began)
	for i := range events {
		f.buffer = lease.Append(f.buffer[:0], &events[i])
		e := entry{ID{index, uint32(i + 1)}, now, string(f.buffer)}
		f.bytes += e.size()
		f.kept = append(f.kept, e)
	}
	for f.bytes > maxBytes || len(f.kept) > minLength && now-f.kept[0].added > keepFor {
		f.removeOldest()
	}
	f.head = ID{index + 1, 0}
	f.mu.Unlock()
	if len(events) > 0 {
		f.news.Send()
	}
}

func (f *Feed) removeOldest() {
	oldest := &f.kept[0]
	f.floor = oldest.id
	f.bytes -= oldest.size()
	*oldest = entry{} // frees the encoded event before the slice is copied
	f.kept = f.kept[1:]
	f.first++
}

// next returns the number of the next event. f.mu is held.
func (f *Feed) next() uint64 { return f.first + uint64(len(f.kept)) }

// Restart removes all events, because the state was replaced by the state at index.
func (f *Feed) Restart(index uint64) {
	f.mu.Lock()
	f.kept, f.first, f.bytes = nil, 0, 0
	f.epoch++
	f.head = ID{index + 1, 0}
	f.floor = f.head
	f.mu.Unlock()
	f.news.Send()
}

// Head returns the position after all applied entries.
func (f *Feed) Head() ID {
	_, id := f.end()
	return id
}

// cursor is the position of a subscriber in the feed.
type cursor struct {
	epoch uint64
	next  uint64
}

// end returns the cursor after all events, and its position.
func (f *Feed) end() (cursor, ID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return cursor{f.epoch, f.next()}, f.head
}

// seek returns the cursor after a position. It returns false if the feed lacks an event after the
// position.
func (f *Feed) seek(after ID) (cursor, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if after.Before(f.floor) {
		return cursor{}, false
	}
	i := sort.Search(len(f.kept), func(i int) bool { return after.Before(f.kept[i].id) })
	return cursor{f.epoch, f.first + uint64(i)}, true
}

type readResult int

const (
	readEvents   readResult = iota // may be no events
	readReplaced                   // the state was replaced
	readTooSlow                    // the feed no longer has the next event
)

// read returns a batch of events after a cursor, the cursor after them, and its position. A batch is
// limited by readBatch and readBytes.
func (f *Feed) read(c cursor) ([]Event, cursor, ID, readResult) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case c.epoch != f.epoch:
		return nil, c, ID{}, readReplaced
	case c.next < f.first:
		return nil, c, ID{}, readTooSlow
	}
	unread := f.kept[c.next-f.first:]
	unread = unread[:min(len(unread), readBatch)]
	events := make([]Event, 0, len(unread))
	for i, size := 0, 0; i < len(unread) && size < readBytes; i++ {
		events = append(events, Event{lease.DecodeEvent(unread[i].encoded), unread[i].id})
		size += len(unread[i].encoded)
	}
	c.next += uint64(len(events))
	at := f.head
	if c.next < f.next() {
		at = events[len(events)-1].ID
	}
	return events, c, at, readEvents
}
