package events

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/sidelock/sidelock/lease"
)

var (
	// ErrTooSlow means that the subscriber did not keep up: the feed no longer has the next event.
	ErrTooSlow = errors.New("the subscriber is too slow: events that it has not read are no longer remembered")
	// ErrEnded means that this node's replica was stopped, because the node closes, restarts Raft or
	// becomes an agent.
	ErrEnded = errors.New("this node's replica has stopped; resume after the last event")
)

// Filter selects the events of a subscription.
type Filter struct {
	Space   lease.Space            // 0: locks and elections
	Prefix  string                 // of names
	Reaches func(name string) bool // nil: all names
}

// Wants reports whether a subscription with this filter delivers an event.
func (f Filter) Wants(e *lease.Event) bool {
	return (f.Space == 0 || f.Space == e.Space) && strings.HasPrefix(e.Name, f.Prefix) &&
		(f.Reaches == nil || f.Reaches(e.Name))
}

// Replica is the state that a feed describes, for as long as this node has it.
type Replica interface {
	// Snapshot copies the state. It calls read while the state does not change.
	Snapshot(read func()) lease.Snapshot
	// FreshAt returns the last time at which the state had all committed entries.
	FreshAt() time.Time
	// Down returns a channel that is closed when the replica stops. The state may be empty afterwards.
	Down() <-chan struct{}
}

// Delivery is the next piece of a subscription: the whole state, or events.
type Delivery struct {
	State  *lease.Snapshot // not nil: discard all earlier state; events after State follow
	Events []Event         // in order, without gaps and repeats; none if only the position is new
	ID     ID              // the position after this delivery, to resume from
}

// Subscription follows the events of this node's replica. Only one goroutine may use it. It needs
// no close.
type Subscription interface {
	// Next waits for the next delivery and returns it. While the filter excludes many events, some
	// deliveries have only a position: the feed would soon forget the previous one. It returns ErrTooSlow,
	// ErrEnded, or the error of ctx. After an error of ctx, Next can be called again.
	Next(ctx context.Context) (Delivery, error)
	// Position returns the position after all events that were delivered or excluded by the filter.
	Position() ID
	// Index returns the index of the state when the subscription began.
	Index() uint64
	// Age returns how long ago the subscription last had all committed entries.
	Age() time.Duration
}

type subscription struct {
	feed    *Feed
	replica Replica
	filter  Filter
	index   uint64

	at     cursor
	id     ID
	fresh  bool      // the next delivery is the whole state
	passed int       // events that the filter has excluded since the last delivery
	known  time.Time // all entries committed by then were delivered, or excluded by the filter
}

// Subscribe follows a feed after a position. If after is nil, or the feed lacks an event after it,
// the first delivery is the whole state.
func (f *Feed) Subscribe(r Replica, after *ID, filter Filter) Subscription {
	s := &subscription{feed: f, replica: r, filter: filter, fresh: true}
	_, head := f.end()
	s.index, s.id = max(head.Index, 1)-1, head
	if after != nil && !head.Before(*after) {
		if at, ok := f.seek(*after); ok {
			s.at, s.id, s.fresh = at, *after, false
		}
	}
	return s
}

func (s *subscription) Next(ctx context.Context) (Delivery, error) {
	for {
		news := s.feed.news.Wait()
		if s.fresh {
			d := s.begin()
			select {
			case <-s.replica.Down():
				return Delivery{}, ErrEnded
			default:
				return d, nil
			}
		}
		committed := s.replica.FreshAt()
		events, at, id, result := s.feed.read(s.at)
		switch result {
		case readReplaced:
			s.fresh = true
			continue
		case readTooSlow:
			return Delivery{}, ErrTooSlow
		}
		caughtUp := len(events) == 0
		s.at, s.id = at, id
		s.updateKnown(committed)
		wanted := s.wanted(events)
		if s.passed += len(events); len(wanted) > 0 || s.passed >= maxPassed {
			s.passed = 0
			return Delivery{Events: wanted, ID: id}, nil
		}
		if !caughtUp && ctx.Err() == nil {
			continue
		}
		select {
		case <-news:
		case <-s.replica.Down():
			return Delivery{}, ErrEnded
		case <-ctx.Done():
			return Delivery{}, ctx.Err()
		}
	}
}

// begin returns the whole state and the position after it, both taken at the same moment.
func (s *subscription) begin() Delivery {
	s.known = s.replica.FreshAt()
	state := s.replica.Snapshot(func() { s.at, s.id = s.feed.end() })
	s.fresh = false
	return Delivery{State: &state, ID: s.id}
}

func (s *subscription) wanted(events []Event) []Event {
	wanted := events[:0]
	for i := range events {
		if s.filter.Wants(&events[i].Event) {
			wanted = append(wanted, events[i])
		}
	}
	return wanted
}

func (s *subscription) Position() ID { return s.id }

func (s *subscription) Index() uint64 { return s.index }

func (s *subscription) Age() time.Duration {
	s.updateKnown(s.replica.FreshAt())
	return max(0, time.Since(s.known))
}

// updateKnown records that the feed had all entries committed by a time, if the subscription is at
// the end of the feed.
func (s *subscription) updateKnown(committed time.Time) {
	if end, _ := s.feed.end(); end == s.at {
		s.known = committed
	}
}
