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
	ErrReplicaStopped = errors.New("this node's replica has stopped; resume after the last event")
)

// Filter selects the events of a subscription.
type Filter struct {
	Space      lease.Space            // 0 matches both locks and elections
	Prefix     string                 // prefix of the resource name
	AllowsName func(name string) bool // nil allows all names
}

// Matches reports whether e passes the filter.
func (f Filter) Matches(e *lease.Event) bool {
	return (f.Space == 0 || f.Space == e.Space) && strings.HasPrefix(e.Name, f.Prefix) &&
		(f.AllowsName == nil || f.AllowsName(e.Name))
}

// Replica is the state whose changes a feed records. It is valid until it stops.
type Replica interface {
	// Snapshot copies the state. It calls read at the same point, while the state cannot change.
	Snapshot(read func()) lease.Snapshot
	// LastCaughtUp returns the last time at which the state had all committed entries.
	LastCaughtUp() time.Time
	// Down returns a channel that is closed when the replica stops. The state may be empty after that.
	Down() <-chan struct{}
}

// Delivery is the next item of a subscription: either a snapshot of the whole state or a batch of events.
type Delivery struct {
	State  *lease.Snapshot // if not nil, replaces all earlier state; later events follow it
	Events []Event         // in order, without gaps or duplicates; empty if only the position advanced
	ID     ID              // the position to resume from after this delivery
}

// Subscription is a stream of events from this node's replica. It is not safe for concurrent use and does not need to
// be closed.
type Subscription interface {
	// Next waits for the next delivery and returns it. When the filter excludes many events, some deliveries carry
	// only a new position, because the previous position would soon be evicted from the feed. The error is
	// ErrTooSlow, ErrReplicaStopped or ctx.Err(). After a context error, Next can be called again.
	Next(ctx context.Context) (Delivery, error)
	// Position returns the position after all events that were delivered or excluded by the filter.
	Position() ID
	// Index returns the log index of the state at the time the subscription was created.
	Index() uint64
	// Age returns how long ago the subscription last had all committed entries.
	Age() time.Duration
}

type subscription struct {
	feed    *Feed
	replica Replica
	filter  Filter
	index   uint64

	cursor        cursor
	id            ID
	needsSnapshot bool      // the next delivery is a snapshot
	skipped       int       // events filtered out since the last delivery
	caughtUpAt    time.Time // all entries committed by this time have been delivered or filtered out
}

// Subscribe returns a subscription to the events after the given position. If after is nil, or the feed is missing
// any later event, the first delivery is a snapshot of the whole state.
func (f *Feed) Subscribe(r Replica, after *ID, filter Filter) Subscription {
	s := &subscription{feed: f, replica: r, filter: filter, needsSnapshot: true}
	_, head := f.endCursor()
	s.index, s.id = max(head.Index, 1)-1, head
	if after != nil && !head.Before(*after) {
		if at, ok := f.seek(*after); ok {
			s.cursor, s.id, s.needsSnapshot = at, *after, false
		}
	}
	return s
}

func (s *subscription) Next(ctx context.Context) (Delivery, error) {
	for {
		updated := s.feed.updates.Wait()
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
		events, at, id, result := s.feed.read(s.cursor)
		switch result {
		case readReplaced:
			s.needsSnapshot = true
			continue
		case readTooSlow:
			return Delivery{}, ErrTooSlow
		}
		caughtUp := len(events) == 0
		s.cursor, s.id = at, id
		s.updateCaughtUpAt(committed)
		matched := s.filterEvents(events)
		if s.skipped += len(events); len(matched) > 0 || s.skipped >= maxSkippedEvents {
			s.skipped = 0
			return Delivery{Events: matched, ID: id}, nil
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
	state := s.replica.Snapshot(func() { s.cursor, s.id = s.feed.endCursor() })
	s.needsSnapshot = false
	return Delivery{State: &state, ID: s.id}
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

func (s *subscription) Position() ID { return s.id }

func (s *subscription) Index() uint64 { return s.index }

func (s *subscription) Age() time.Duration {
	s.updateCaughtUpAt(s.replica.LastCaughtUp())
	return max(0, time.Since(s.caughtUpAt))
}

// updateCaughtUpAt records that the subscription has processed all entries committed by the given time, provided that
// it is at the end of the feed.
func (s *subscription) updateCaughtUpAt(committed time.Time) {
	if end, _ := s.feed.endCursor(); end == s.cursor {
		s.caughtUpAt = committed
	}
}
