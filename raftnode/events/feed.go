// Package events buffers the recent events of this node's replica and serves them to any number of subscribers. It is
// not intended for use by other modules, and any release may change it.
//
// Every replica derives the same events with the same IDs from the same log entries, so a subscriber can resume on
// another node. See docs/adr/0011-generate-events-on-every-replica.md.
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

// These constants limit the size of a feed and of its reads.
const (
	minRetainedEvents = 1 << 15               // number of events retained regardless of age
	retentionTTL      = 5 * time.Second       // younger events are retained too, while a client receives a large snapshot
	maxBytes          = 16 << 20              // approximate limit on the total size of a feed
	maxBatchEvents    = 64                    // maximum number of events per read
	maxBatchSize      = 16 << 10              // encoded bytes that complete a batch; each subscriber holds one in memory
	maxSkippedEvents  = minRetainedEvents / 4 // filtered-out events after which a subscriber is sent its new position
)

// ID is the position of an event in the cluster's history. It consists of the log index of the event's entry and the
// event's 1-based ordinal within that entry, and is the same on every node. Ordinal 0 denotes the position before all
// events at that index.
type ID struct {
	Index   uint64
	Ordinal uint32
}

// String returns "index.ordinal".
func (id ID) String() string { return fmt.Sprintf("%d.%d", id.Index, id.Ordinal) }

// ParseID parses an ID. It accepts only the canonical form that String returns.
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

// Event is a state machine event together with its ID.
type Event struct {
	lease.Event
	ID ID
}

// entry is an event stored in a feed. It is kept encoded, which takes a third of the memory.
type entry struct {
	id      ID
	addedAt time.Duration // relative to Feed.startedAt
	encoded string
}

// size returns the memory used by the entry, in bytes.
func (e *entry) size() int { return int(unsafe.Sizeof(*e)) + len(e.encoded) }

// Feed stores the most recent events that this node's replica has applied. A subscriber is only a cursor and uses no
// memory in the feed. If its cursor falls behind the oldest event, the subscriber is too slow and fails. The zero
// value is an empty feed. All methods are safe for concurrent use.
type Feed struct {
	mu        sync.Mutex
	entries   []entry   // oldest first
	startedAt time.Time // when the first event was added
	firstSeq  uint64    // sequence number of entries[0]
	bytes     int       // total size of entries
	epoch     uint64    // incremented when the state is replaced, which leaves a gap in the events
	floor     ID        // events up to this position are unavailable in this epoch
	head      ID        // position after all applied entries
	updates   replica.Broadcast
	buffer    []byte // scratch space for Add
}

// Add appends the events of one log entry.
func (f *Feed) Add(index uint64, events []lease.Event) {
	f.mu.Lock()
	if f.startedAt.IsZero() {
		f.startedAt = time.Now()
	}
	now := time.Since(f.startedAt)
	for i := range events {
		f.buffer = lease.Append(f.buffer[:0], &events[i])
		e := entry{ID{index, uint32(i + 1)}, now, string(f.buffer)}
		f.bytes += e.size()
		f.entries = append(f.entries, e)
	}
	for f.bytes > maxBytes || len(f.entries) > minRetainedEvents && now-f.entries[0].addedAt > retentionTTL {
		f.evictOldest()
	}
	f.head = ID{index + 1, 0}
	f.mu.Unlock()
	if len(events) > 0 {
		f.updates.Send()
	}
}

func (f *Feed) evictOldest() {
	oldest := &f.entries[0]
	f.floor = oldest.id
	f.bytes -= oldest.size()
	*oldest = entry{} // frees the encoded event without waiting for the slice to be reallocated
	f.entries = f.entries[1:]
	f.firstSeq++
}

// nextSeq returns the sequence number of the next event. The caller must hold f.mu.
func (f *Feed) nextSeq() uint64 { return f.firstSeq + uint64(len(f.entries)) }

// Restart discards all events. It is called when the state has been replaced by the state at index.
func (f *Feed) Restart(index uint64) {
	f.mu.Lock()
	f.entries, f.firstSeq, f.bytes = nil, 0, 0
	f.epoch++
	f.head = ID{index + 1, 0}
	f.floor = f.head
	f.mu.Unlock()
	f.updates.Send()
}

// Head returns the position after all applied entries.
func (f *Feed) Head() ID {
	_, id := f.endCursor()
	return id
}

// cursor is the position of a subscriber in the feed.
type cursor struct {
	epoch uint64
	next  uint64
}

// endCursor returns the cursor after the last event, and its position.
func (f *Feed) endCursor() (cursor, ID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return cursor{f.epoch, f.nextSeq()}, f.head
}

// seek returns the cursor after the given position. It returns false if the feed is missing any event after that
// position.
func (f *Feed) seek(after ID) (cursor, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if after.Before(f.floor) {
		return cursor{}, false
	}
	i := sort.Search(len(f.entries), func(i int) bool { return after.Before(f.entries[i].id) })
	return cursor{f.epoch, f.firstSeq + uint64(i)}, true
}

type readResult int

const (
	readOK       readResult = iota // the batch may be empty
	readReplaced                   // the state was replaced
	readTooSlow                    // the next event has been evicted
)

// read returns the batch of events at c, the cursor after the batch, and that cursor's position. A batch is limited
// by maxBatchEvents and maxBatchSize.
func (f *Feed) read(c cursor) ([]Event, cursor, ID, readResult) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case c.epoch != f.epoch:
		return nil, c, ID{}, readReplaced
	case c.next < f.firstSeq:
		return nil, c, ID{}, readTooSlow
	}
	unread := f.entries[c.next-f.firstSeq:]
	unread = unread[:min(len(unread), maxBatchEvents)]
	events := make([]Event, 0, len(unread))
	for i, size := 0, 0; i < len(unread) && size < maxBatchSize; i++ {
		events = append(events, Event{lease.DecodeEvent(unread[i].encoded), unread[i].id})
		size += len(unread[i].encoded)
	}
	c.next += uint64(len(events))
	at := f.head
	if c.next < f.nextSeq() {
		at = events[len(events)-1].ID
	}
	return events, c, at, readOK
}
