package events

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"time"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
)

var (
	// ErrTooSlow is returned when the subscriber has fallen so far behind that its next event has been evicted.
	ErrTooSlow = errors.New("subscriber is too slow: unread events have been discarded")
	// ErrTooManySnapshots is returned when the context is done while the subscriber waits for others to release their
	// snapshots. It has no position to resume from.
	ErrTooManySnapshots = errors.New("too many snapshots are in use by other subscribers")
	// ErrReplicaStopped is returned when this node's replica has stopped because the node is closing, restarting Raft
	// or becoming a proxy.
	ErrReplicaStopped = errors.New("this node's replica has stopped; subscribe again, starting after the last event received")
)

// Filter selects the events of a subscription.
type Filter struct {
	ResourceKind lease.ResourceKind     // 0 matches both locks and elections
	Prefix       string                 // prefix of the resource name
	AllowsName   func(name string) bool // nil allows all names
}

// Matches reports whether the events of a resource pass the filter.
func (f Filter) Matches(kind lease.ResourceKind, name string) bool {
	return (f.ResourceKind == 0 || f.ResourceKind == kind) && strings.HasPrefix(name, f.Prefix) &&
		(f.AllowsName == nil || f.AllowsName(name))
}

// Replica is the local copy of the replicated state, whose changes a feed records. It must not be used after it
// has stopped.
type Replica interface {
	// Snapshot returns a copy of the state. It calls the given function while the state is locked, so that the caller
	// can record the feed position that matches the copy.
	Snapshot(read func()) lease.Snapshot
	// LastCaughtUp returns the last time at which the state had all committed entries.
	LastCaughtUp() time.Time
	// Down returns a channel that is closed when the replica stops. The state may be empty after that.
	Down() <-chan struct{}
}

// Delivery is the next item of a subscription: either a snapshot of the whole state or a batch of events.
type Delivery struct {
	Snapshot *lease.Snapshot // if not nil, replaces all earlier state; later events follow it
	Events   []Event         // in order, without gaps or duplicates; empty if only the position advanced
	Position ID              // the position to resume from after this delivery
}

// Subscription is a stream of events from this node's replica. It is not safe for concurrent use.
type Subscription interface {
	// Next waits for the next delivery and returns it. The error is ErrTooSlow, ErrTooManySnapshots,
	// ErrReplicaStopped or ctx.Err(). After a context error, Next can be called again.
	//
	// The delivery is charged to the [budget.Caller] of ctx until Release or Next is called.
	//
	// When the filter excludes many events in a row, Next returns a delivery that has only a new position. Otherwise
	// the subscriber's last position would be evicted from the feed, and it could not resume from there.
	Next(ctx context.Context) (Delivery, error)
	// Release frees the slot of the last delivery, if any. Other subscribers may be waiting for that, so call it before
	// sending events to a client. A snapshot must not be retained afterward.
	Release()
	// Position returns the position after all events that were delivered or excluded by the filter.
	Position() ID
	// StartIndex returns the log index of the state at the time the subscription was created.
	StartIndex() uint64
	// Staleness returns the time since the subscriber was last known to have received all committed events.
	Staleness() time.Duration
}

type subscription struct {
	feed       *Feed
	replica    Replica
	filter     Filter
	startIndex uint64

	cursor                cursor
	position              ID
	needsSnapshot         bool      // the next delivery is a snapshot
	filteredSinceDelivery int       // events filtered out since the last delivery
	caughtUpAt            time.Time // all entries committed by this time have been delivered or filtered out

	readerSlot      *budget.Reservation // for the last delivery of events; may be nil
	snapshotRequest *snapshotRequest    // for the last delivery of a snapshot; may be nil
}

// Subscribe returns a subscription to the events after the given position. If the position is nil, or the feed is
// missing any later event, the first delivery is a snapshot of the whole state.
func (f *Feed) Subscribe(r Replica, after *ID, filter Filter) Subscription {
	f.readersOnce.Do(func() { f.readers = budget.New("event_readers", maxReaders) })
	s := &subscription{feed: f, replica: r, filter: filter, needsSnapshot: true}
	_, head := f.endCursor()
	s.startIndex, s.position = max(head.Index, 1)-1, head
	if after != nil && !head.Before(*after) {
		if at, ok := f.seek(*after); ok {
			s.cursor, s.position, s.needsSnapshot = at, *after, false
		}
	}
	return s
}

// Next implements [Subscription].
func (s *subscription) Next(ctx context.Context) (Delivery, error) {
	s.Release()
	for !s.needsSnapshot {
		if s.readerSlot = s.feed.readers.Await(ctx, budget.CallerFrom(ctx), 1); s.readerSlot == nil {
			return Delivery{}, ctx.Err()
		}
		updated := s.feed.updates.Changed()
		d, err := s.readEvents()
		if len(d.Events) > 0 || s.filteredSinceDelivery >= filteredEventsPerPositionUpdate {
			s.filteredSinceDelivery = 0
			return d, nil
		}
		s.Release()
		if err != nil {
			return Delivery{}, err
		}
		if s.needsSnapshot {
			break
		}
		select {
		case <-updated:
		case <-s.replica.Down():
			return Delivery{}, ErrReplicaStopped
		case <-ctx.Done():
			return Delivery{}, ctx.Err()
		}
	}
	return s.takeSnapshot(ctx)
}

// readEvents reads one batch and advances the subscription. It sets needsSnapshot if the state was replaced.
func (s *subscription) readEvents() (Delivery, error) {
	committed := s.replica.LastCaughtUp()
	events, next, position, status := s.feed.readBatch(s.cursor, s.filter)
	switch status {
	case readStateReplaced:
		s.needsSnapshot = true
		return Delivery{}, nil
	case readTooSlow:
		return Delivery{}, ErrTooSlow
	}
	examined := int(next.nextSeq - s.cursor.nextSeq)
	if examined >= minEventsToYield {
		// With few processors, the slots would never all be taken, because a read does not block. Yielding with a slot
		// makes busy subscribers wait for the budget, instead of in the run queue ahead of all other goroutines.
		runtime.Gosched()
	}
	s.filteredSinceDelivery += examined
	s.cursor, s.position = next, position
	s.updateCaughtUpAt(committed)
	return Delivery{Events: events, Position: position}, nil
}

// takeSnapshot waits until the caller may use a snapshot. It then atomically captures the whole state and the position
// that follows it.
func (s *subscription) takeSnapshot(ctx context.Context) (Delivery, error) {
	if s.snapshotRequest = s.feed.snapshots.acquire(ctx); s.snapshotRequest == nil {
		return Delivery{}, ErrTooManySnapshots
	}
	shared := s.snapshotRequest.snapshot
	shared.once.Do(func() {
		shared.caughtUpAt = s.replica.LastCaughtUp()
		shared.state = s.replica.Snapshot(func() { shared.cursor, shared.position = s.feed.endCursor() })
	})
	select {
	case <-s.replica.Down():
		s.Release()
		return Delivery{}, ErrReplicaStopped
	default:
	}
	s.cursor, s.position = shared.cursor, shared.position
	s.caughtUpAt = shared.caughtUpAt
	s.needsSnapshot = false
	return Delivery{Snapshot: &shared.state, Position: s.position}, nil
}

func (s *subscription) Release() {
	s.readerSlot.Release()
	if s.snapshotRequest != nil {
		s.feed.snapshots.release(s.snapshotRequest)
		s.snapshotRequest = nil
	}
}

func (s *subscription) Position() ID { return s.position }

func (s *subscription) StartIndex() uint64 { return s.startIndex }

func (s *subscription) Staleness() time.Duration {
	s.updateCaughtUpAt(s.replica.LastCaughtUp())
	return max(0, time.Since(s.caughtUpAt))
}

// updateCaughtUpAt records that the subscription was up to date at the given time. It does nothing if the feed still
// has unread events.
func (s *subscription) updateCaughtUpAt(committed time.Time) {
	if end, _ := s.feed.endCursor(); end == s.cursor {
		s.caughtUpAt = committed
	}
}
