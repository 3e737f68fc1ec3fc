// Package events buffers the recent events of this node's replica and serves them to any number of subscribers. It is
// not intended for use by other modules, and any release may change it.
//
// Every replica derives the same events with the same IDs from the same log entries, so a subscriber can resume on
// another node. See docs/adr/0011-generate-events-on-every-replica.md.
package events

import (
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// A feed retains fewer events the older they are; see oldestIsExpired.
const (
	// minRetentionTime applies to any number of events, so that a subscriber has time to load a snapshot.
	minRetentionTime = 5 * time.Second
	// failoverRetentionTime applies to the last failoverRetainedEvents, so that a subscriber can resume on another node.
	// A client leaves a silent node after 40 s, and the next one may have failed with it.
	failoverRetentionTime  = 90 * time.Second
	failoverRetainedEvents = 1 << 15
	minRetainedEvents      = 1 << 11 // number of events retained regardless of age
)

// These constants limit the size of a feed and of its reads.
const (
	maxFeedBytes   = 16 << 20 // approximate limit on the total size of a feed
	maxBatchEvents = 64       // maximum number of events per read
	// a batch is complete at this encoded size; bounds the memory per subscriber
	maxBatchBytes = 16 << 10
	// after this many filtered-out events, a subscriber is sent its position
	filteredEventsPerPositionUpdate = failoverRetainedEvents / 4
	// number of subscribers that may filter, decode and encode events at a time; without a limit,
	// TestCrowd_BusyStreamsOnLeader_OtherKeyGetsEventsInTime fails
	maxReaders = 4
)

// These are the names of a feed's limits in metrics.
const (
	SnapshotsBudget = "state_snapshots"
	BacklogsBudget  = "event_backlogs"
	readersBudget   = "event_readers"
)

// Event is a state machine event together with its ID.
type Event struct {
	lease.Event
	ID ID
}

// Feed stores the most recent events that this node's replica has applied. The zero value is an empty feed. All
// methods are safe for concurrent use.
//
// Adding an event does not touch the subscribers. Each subscriber has its own cursor into the feed. If the event at
// that cursor has been evicted, the subscription fails with ErrTooSlow.
type Feed struct {
	snapshots snapshotPool
	// readers shares CPU time by caller. The Go scheduler shares it by goroutine, so hundreds of busy subscribers
	// would delay another caller's subscriber until its events were evicted.
	readers     *budget.Budget
	backlogs    *budget.Budget // bytes of the events that subscribers have read ahead
	budgetsOnce sync.Once

	firstTaggedIndex atomic.Uint64 // public IDs name the cluster from this log index on; 0 if none do

	mu              sync.Mutex
	entries         eventBuffer
	firstAddAt      time.Time // when the first event was added
	totalBytes      int       // total size of entries
	stateGeneration uint64    // incremented when the state is replaced, which leaves a gap in the events
	discardedUpTo   ID        // events up to this position have been evicted or discarded
	appliedPosition ID        // position after all applied entries
	updates         replica.Broadcast
	encodeBuf       []byte // scratch space for Add

	readAheadDue        replica.Broadcast
	bytesSinceReadAhead int
	burst               burst
}

// burst is the largest recent log entry. Subscribers cannot read while an entry is being added, so its events do not
// count toward maxFeedBytes until they have had time to. Only a mass expiry has a significant size, which the limit on the
// state bounds.
type burst struct {
	bytes   int
	addedAt time.Duration
}

func (b *burst) recordEntry(bytes int, now time.Duration) {
	if bytes > b.bytes || now-b.addedAt > minRetentionTime {
		*b = burst{bytes, now}
	}
}

func (f *Feed) initBudgets() {
	f.budgetsOnce.Do(func() {
		f.readers = budget.New(readersBudget, maxReaders)
		f.backlogs = budget.New(BacklogsBudget, maxBacklogBytes)
	})
}

// BudgetUsage returns the usage of everything that subscribers compete for.
func (f *Feed) BudgetUsage() []budget.Usage {
	f.initBudgets()
	return []budget.Usage{f.snapshots.usage(), f.readers.Usage(), f.backlogs.Usage()}
}

// Add appends the events of one log entry, and evicts old events, even if the entry has none.
func (f *Feed) Add(index uint64, events []lease.Event) {
	f.mu.Lock()
	if f.firstAddAt.IsZero() {
		f.firstAddAt = time.Now()
	}
	now := time.Since(f.firstAddAt)
	bytesBefore := f.totalBytes
	for i := range events {
		f.encodeBuf = lease.AppendMessage(f.encodeBuf[:0], &events[i])
		encoded := string(f.encodeBuf)
		e := storedEvent{
			id:         ID{index, uint32(i + 1)},
			addedAt:    now,
			encoded:    encoded,
			kind:       events[i].Kind,
			nameOffset: uint32(strings.Index(encoded, events[i].Name)),
			nameLength: uint16(len(events[i].Name)),
		}
		f.totalBytes += e.size()
		f.bytesSinceReadAhead += e.size()
		f.entries.add(e)
	}
	if f.bytesSinceReadAhead >= readAheadBytes {
		f.bytesSinceReadAhead = 0
		defer f.readAheadDue.NotifyAll()
	}
	f.burst.recordEntry(f.totalBytes-bytesBefore, now)
	for f.totalBytes > maxFeedBytes+f.burst.bytes || f.oldestIsExpired(now) {
		f.evictOldest()
	}
	f.appliedPosition = ID{index + 1, 0}
	f.mu.Unlock()
	if len(events) > 0 {
		f.updates.NotifyAll()
	}
}

// oldestIsExpired reports whether the oldest event has been retained for long enough, given the number of newer ones.
func (f *Feed) oldestIsExpired(now time.Duration) bool {
	switch count := f.entries.len(); {
	case count <= minRetainedEvents:
		return false
	case count <= failoverRetainedEvents:
		return now-f.entries.oldest().addedAt > failoverRetentionTime
	}
	return now-f.entries.oldest().addedAt > minRetentionTime
}

func (f *Feed) evictOldest() {
	oldest := f.entries.oldest()
	f.discardedUpTo = oldest.id
	f.totalBytes -= oldest.size()
	f.entries.removeOldest()
}

// Reset discards all events. It is called when the replica's whole state has been replaced, for example by a
// Raft snapshot. index is the log index of the new state.
func (f *Feed) Reset(index uint64) {
	f.mu.Lock()
	f.entries = eventBuffer{}
	f.totalBytes = 0
	f.stateGeneration++
	f.appliedPosition = ID{index + 1, 0}
	f.discardedUpTo = f.appliedPosition
	f.mu.Unlock()
	f.updates.NotifyAll()
}

// SetFeatureLevel records the cluster's feature level after the entry at index. The form of a [PublicID] follows the
// level before its entry, so that an event has the same ID on every node.
func (f *Feed) SetFeatureLevel(index uint64, level lease.FeatureLevel) {
	if level < lease.Level2 {
		f.firstTaggedIndex.Store(0)
	} else {
		f.firstTaggedIndex.CompareAndSwap(0, index+1)
	}
}

// AppliedPosition returns the position after all applied entries.
func (f *Feed) AppliedPosition() ID {
	_, id := f.endCursor()
	return id
}

// cursor is the position of a subscriber in the feed.
type cursor struct {
	generation uint64
	nextSeq    uint64
}

// endCursor returns a cursor that points past the last event, along with the corresponding event position.
func (f *Feed) endCursor() (cursor, ID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return cursor{f.stateGeneration, f.entries.nextSeq}, f.appliedPosition
}

// seek returns the cursor after the given position. It returns false if the feed is missing any event after that
// position.
func (f *Feed) seek(after ID) (cursor, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if after.Before(f.discardedUpTo) {
		return cursor{}, false
	}
	first := f.entries.firstSeq
	i := sort.Search(f.entries.len(), func(i int) bool { return after.Before(f.entries.at(first + uint64(i)).id) })
	return cursor{f.stateGeneration, first + uint64(i)}, true
}

// readStatus is the outcome of reading a batch of events from a feed.
type readStatus int

const (
	readOK            readStatus = iota // the batch may be empty
	readStateReplaced                   // the state was replaced
	readTooSlow                         // the next event has been evicted
)

// readBatch returns the next events from c on that pass the filter. It also returns a cursor that points past the events
// that it examined, and the event position that corresponds to that cursor. A batch is limited by maxBatchEvents,
// maxBatchBytes and filteredEventsPerPositionUpdate.
func (f *Feed) readBatch(c cursor, filter Filter) ([]Event, cursor, ID, readStatus) {
	matched, next, position, status := f.scan(make([]storedEvent, 0, maxBatchEvents), c, filter)
	return decodeEvents(matched), next, position, status
}

// scan is like readBatch, but appends the events to the empty slice matched without decoding them.
func (f *Feed) scan(matched []storedEvent, c cursor, filter Filter) ([]storedEvent, cursor, ID, readStatus) {
	f.mu.Lock()
	entries := f.entries
	generation := f.stateGeneration
	position := f.appliedPosition
	f.mu.Unlock()
	switch {
	case c.generation != generation:
		return nil, c, ID{}, readStateReplaced
	case c.nextSeq < entries.firstSeq:
		return nil, c, ID{}, readTooSlow
	}
	end := min(entries.nextSeq, c.nextSeq+filteredEventsPerPositionUpdate)
	for size := 0; c.nextSeq < end && len(matched) < maxBatchEvents && size < maxBatchBytes; c.nextSeq++ {
		if e := entries.at(c.nextSeq); filter.Matches(e.kind, e.name()) {
			matched = append(matched, *e)
			size += len(e.encoded)
		}
	}
	if c.nextSeq < entries.nextSeq {
		position = entries.at(c.nextSeq - 1).id
	}
	return matched, c, position, readOK
}
