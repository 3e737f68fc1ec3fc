package events

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/sidelock/sidelock/lease"
)

var (
	// ErrTooSlow is returned when the subscriber has fallen so far behind that its next event has been evicted.
	ErrTooSlow = errors.New("subscriber is too slow: unread events have been discarded")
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

// Matches reports whether e passes the filter.
func (f Filter) Matches(e *lease.Event) bool {
	return (f.ResourceKind == 0 || f.ResourceKind == e.Kind) && strings.HasPrefix(e.Name, f.Prefix) &&
		(f.AllowsName == nil || f.AllowsName(e.Name))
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

// Subscription is a stream of events from this node's replica. It is not safe for concurrent use and does not need to
// be closed.
type Subscription interface {
	// Next waits for the next delivery and returns it. The error is ErrTooSlow, ErrReplicaStopped or ctx.Err(). After
	// a context error, Next can be called again.
	//
	// When the filter excludes many events in a row, Next returns a delivery that has only a new position. Otherwise
	// the subscriber's last position would be evicted from the feed, and it could not resume from there.
	Next(ctx context.Context) (Delivery, error)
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
}

// Subscribe returns a subscription to the events after the given position. If the position is nil, or the feed is
// missing any later event, the first delivery is a snapshot of the whole state.
func (f *Feed) Subscribe(r Replica, after *ID, filter Filter) Subscription {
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
	for {
		updated := s.feed.updates.Changed()
		if s.needsSnapshot {
			d := s.takeSnapshot()
			select {
			case <-s.replica.Down():
				return Delivery{}, ErrReplicaStopped
			default:
				return d, nil
			}
		}
		committed := s.replica.LastCaughtUp()
		events, at, id, result := s.feed.readBatch(s.cursor)
		switch result {
		case readStateReplaced:
			s.needsSnapshot = true
			continue
		case readTooSlow:
			return Delivery{}, ErrTooSlow
		}
		caughtUp := len(events) == 0
		s.cursor, s.position = at, id
		s.updateCaughtUpAt(committed)
		matched := s.filterEvents(events)
		if s.filteredSinceDelivery += len(events); len(matched) > 0 || s.filteredSinceDelivery >= filteredEventsPerPositionUpdate {
			s.filteredSinceDelivery = 0
			return Delivery{Events: matched, Position: id}, nil
		}
		if !caughtUp && ctx.Err() == nil {
			continue
		}
		select {
		case <-updated:
		case <-s.replica.Down():
			return Delivery{}, ErrReplicaStopped
		case <-ctx.Done():
			return Delivery{}, ctx.Err()
		}
	}
}

// takeSnapshot atomically captures the whole state and the position that follows it.
func (s *subscription) takeSnapshot() Delivery {
	s.caughtUpAt = s.replica.LastCaughtUp()
	state := s.replica.Snapshot(func() { s.cursor, s.position = s.feed.endCursor() })
	s.needsSnapshot = false
	return Delivery{Snapshot: &state, Position: s.position}
}

func (s *subscription) filterEvents(events []Event) []Event {
	matched := events[:0]
	for i := range events {
		if s.filter.Matches(&events[i].Event) {
			matched = append(matched, events[i])
		}
	}
	return matched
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
