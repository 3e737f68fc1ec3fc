package events

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"
	"unsafe"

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
	// ClusterID returns the ID of the cluster that the state belongs to.
	ClusterID() string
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
	// ReadAhead keeps the subscription's events from being displaced by events that the filter excludes. It retains them
	// within the share of the [budget.Caller] of ctx. The subscription must not be used after stop has been called.
	ReadAhead(ctx context.Context) (stop func())
	// NeedsSnapshot reports whether the next delivery is known to be a snapshot.
	NeedsSnapshot() bool
	// Position returns the position after all events that were delivered or excluded by the filter.
	Position() ID
	// PublicID returns the form in which clients get an event's ID or a position of this subscription.
	PublicID(id ID) PublicID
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

	position        ID
	caughtUpAt      time.Time           // all entries committed by this time have been delivered or filtered out
	readerSlot      *budget.Reservation // for the last delivery of events; may be nil
	snapshotRequest *snapshotRequest    // for the last delivery of a snapshot; may be nil

	mu                    sync.Mutex // guards the fields below against the goroutine of ReadAhead
	cursor                cursor
	backlog               []backlogBatch // undelivered events before the cursor, oldest first
	needsSnapshot         bool           // the next delivery is a snapshot; only Next changes it
	filteredSinceDelivery int            // events examined since the last delivery from the feed
}

// Subscribe returns a subscription to the events after the given position. If the position is nil, or the feed is
// missing any later event, the first delivery is a snapshot of the whole state.
func (f *Feed) Subscribe(r Replica, after *ID, filter Filter) Subscription {
	f.initBudgets()
	s := &subscription{feed: f, replica: r, filter: filter, needsSnapshot: true}
	_, head := f.endCursor()
	s.startIndex = max(head.Index, 1) - 1
	s.position = head
	if after != nil && !head.Before(*after) {
		if at, ok := f.seek(*after); ok {
			s.cursor = at
			s.position = *after
			s.needsSnapshot = false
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
		if d != nil {
			return *d, nil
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

// readEvents reads one batch and advances the subscription. It returns nil if there is nothing to deliver, and sets
// needsSnapshot if the state was replaced.
func (s *subscription) readEvents() (*Delivery, error) {
	committed := s.replica.LastCaughtUp()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.backlog) > 0 {
		events := s.popBacklogLocked()
		s.position = events[len(events)-1].ID
		return &Delivery{Events: events, Position: s.position}, nil
	}
	events, next, position, status := s.feed.readBatch(s.cursor, s.filter)
	switch status {
	case readStateReplaced:
		s.needsSnapshot = true
		return nil, nil
	case readTooSlow:
		return nil, ErrTooSlow
	}
	s.advanceLocked(next)
	s.position = position
	s.updateCaughtUpAtLocked(committed)
	if len(events) == 0 && s.filteredSinceDelivery < filteredEventsPerPositionUpdate {
		return nil, nil
	}
	s.filteredSinceDelivery = 0
	return &Delivery{Events: events, Position: position}, nil
}

// advanceLocked moves the cursor forward.
func (s *subscription) advanceLocked(next cursor) {
	s.filteredSinceDelivery += int(next.nextSeq - s.cursor.nextSeq)
	s.cursor = next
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
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cursor = shared.cursor
	s.position = shared.position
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

func (s *subscription) NeedsSnapshot() bool { return s.needsSnapshot }

func (s *subscription) Position() ID { return s.position }

func (s *subscription) PublicID(id ID) PublicID {
	if first := s.feed.firstTaggedIndex.Load(); first == 0 || id.Index < first {
		return PublicID{ID: id}
	}
	return PublicID{id, clusterTag(s.replica.ClusterID())}
}

func (s *subscription) StartIndex() uint64 { return s.startIndex }

func (s *subscription) Staleness() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.updateCaughtUpAtLocked(s.replica.LastCaughtUp())
	return max(0, time.Since(s.caughtUpAt))
}

// updateCaughtUpAtLocked records that the subscription was up to date at the given time. It does nothing if there are
// unread events.
func (s *subscription) updateCaughtUpAtLocked(committed time.Time) {
	if end, _ := s.feed.endCursor(); end == s.cursor && len(s.backlog) == 0 {
		s.caughtUpAt = committed
	}
}

// All callers share the feed, so one caller's events can displace those that another's subscriber has yet to read. A
// subscription therefore reads ahead while its client is busy, and keeps the events that pass its filter in a backlog.
const (
	// maxBacklogBytes limits the backlogs of all subscriptions together.
	maxBacklogBytes = 4 << 20
	// readAheadBytes is the size of the new events after which subscriptions read ahead. It is well below the size of
	// minRetainedEvents, even if all events are tiny.
	readAheadBytes = 64 << 10
)

// backlogBatch is a non-empty batch of events that a subscription has read ahead.
type backlogBatch struct {
	events []storedEvent // copies, because a pointer would retain a whole chunk of the feed
	memory *budget.Reservation
}

// ReadAhead implements [Subscription].
func (s *subscription) ReadAhead(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			due := s.feed.readAheadDue.Changed()
			if s.readAheadOnce(ctx) {
				continue
			}
			select {
			case <-due:
			case <-ctx.Done():
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
		for _, b := range s.backlog {
			b.memory.Release()
		}
	}
}

// readAheadOnce waits for the caller's turn and reads one batch. It reports whether to read another immediately.
func (s *subscription) readAheadOnce(ctx context.Context) bool {
	caller := budget.CallerFrom(ctx)
	slot := s.feed.readers.Await(ctx, caller, 1)
	if slot == nil {
		return false
	}
	defer slot.Release()
	return s.extendBacklog(caller)
}

// extendBacklog adds the next batch to the backlog. If the batch exceeds the caller's share, the cursor stays, and
// Next can still read the batch until the feed evicts it.
func (s *subscription) extendBacklog(caller budget.Caller) (more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.needsSnapshot {
		return false
	}
	end, _ := s.feed.endCursor()
	matched, next, _, status := s.feed.scan(nil, s.cursor, s.filter)
	if status != readOK {
		return false // Next gets the same status after the backlog
	}
	if len(matched) > 0 {
		size := int(unsafe.Sizeof(backlogBatch{}) + unsafe.Sizeof(budget.Reservation{}))
		for i := range matched {
			size += matched[i].size()
		}
		memory := s.feed.backlogs.TryReserve(caller, size)
		if memory == nil {
			return false
		}
		s.backlog = append(s.backlog, backlogBatch{matched, memory})
	}
	s.advanceLocked(next)
	return next.nextSeq < end.nextSeq
}

// popBacklogLocked removes the oldest batch from the backlog and returns its events.
func (s *subscription) popBacklogLocked() []Event {
	oldest := s.backlog[0]
	s.backlog[0] = backlogBatch{}
	s.backlog = s.backlog[1:]
	if len(s.backlog) == 0 {
		s.backlog = nil
	}
	oldest.memory.Release()
	return decodeEvents(oldest.events)
}
