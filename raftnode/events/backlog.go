package events

import (
	"context"
	"sync"
	"unsafe"

	"github.com/sidelock/sidelock/internal/budget"
)

// All callers share the feed, so one caller's events can displace those that another's subscriber has yet to read. A
// subscription therefore reads ahead while its client is busy, and keeps the events that pass its filter in a backlog.
const (
	// maxBacklogBytes limits the backlogs of all subscriptions together.
	maxBacklogBytes = 4 << 20
	// readAheadBytes is the size of the new events after which subscriptions read ahead. It is a small part of what the
	// feed retains, even if all events are tiny.
	readAheadBytes = 256 << 10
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
	examined, more := s.extendBacklog(caller)
	yieldAfterLongRead(examined)
	return more
}

// extendBacklog adds the next batch to the backlog. If the batch exceeds the caller's share, the cursor stays, and
// Next can still read the batch until the feed evicts it.
func (s *subscription) extendBacklog(caller budget.Caller) (examined int, more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.needsSnapshot {
		return 0, false
	}
	end, _ := s.feed.endCursor()
	matched, next, _, status := s.feed.scan(nil, s.cursor, s.filter)
	if status != readOK {
		return 0, false // Next gets the same status after the backlog
	}
	if len(matched) > 0 {
		size := int(unsafe.Sizeof(backlogBatch{}) + unsafe.Sizeof(budget.Reservation{}))
		for i := range matched {
			size += matched[i].size()
		}
		memory := s.feed.backlogs.TryReserve(caller, size)
		if memory == nil {
			return 0, false
		}
		s.backlog = append(s.backlog, backlogBatch{matched, memory})
	}
	return s.advanceLocked(next), next.nextSeq < end.nextSeq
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
