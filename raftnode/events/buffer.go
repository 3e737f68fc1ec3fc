package events

import (
	"slices"
	"time"
	"unsafe"

	"github.com/sidelock/sidelock/lease"
)

// storedEvent is an event stored in a feed. It is kept encoded, which takes a third of the memory.
type storedEvent struct {
	id      ID
	addedAt time.Duration // relative to the time when the feed got its first event
	encoded string

	// These fields let a filter exclude the event without decoding it.
	nameOffset uint32 // in encoded
	nameLength uint16
	kind       lease.ResourceKind
}

func (e *storedEvent) name() string { return e.encoded[e.nameOffset:][:e.nameLength] }

// size returns the memory used by the event, in bytes.
func (e *storedEvent) size() int { return int(unsafe.Sizeof(*e)) + len(e.encoded) }

func decodeEvents(stored []storedEvent) []Event {
	events := make([]Event, len(stored))
	for i, e := range stored {
		events[i] = Event{lease.DecodeEvent(e.encoded), e.id}
	}
	return events
}

const eventsPerChunk = 256

// eventBuffer is a queue of events with consecutive sequence numbers. It never overwrites anything, so a copy can be
// read without a lock while the original changes.
type eventBuffer struct {
	chunks   []*[eventsPerChunk]storedEvent
	firstSeq uint64 // sequence number of the oldest event
	nextSeq  uint64 // sequence number of the next event to be added
}

func (b *eventBuffer) len() int { return int(b.nextSeq - b.firstSeq) }

func (b *eventBuffer) at(seq uint64) *storedEvent {
	return &b.chunks[seq/eventsPerChunk-b.firstSeq/eventsPerChunk][seq%eventsPerChunk]
}

func (b *eventBuffer) oldest() *storedEvent { return b.at(b.firstSeq) }

func (b *eventBuffer) add(e storedEvent) {
	if b.nextSeq%eventsPerChunk == 0 {
		b.chunks = append(b.chunks, new([eventsPerChunk]storedEvent))
	}
	*b.at(b.nextSeq) = e
	b.nextSeq++
}

func (b *eventBuffer) removeOldest() {
	b.firstSeq++
	if b.firstSeq%eventsPerChunk == 0 {
		b.chunks = slices.Clone(b.chunks[1:]) // reslicing alone would keep the chunk in memory
	}
}
