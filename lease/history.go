package lease

import (
	"encoding/binary"
	"iter"
)

// history is a list of encoded events of one name, oldest first. The size of each event precedes
// it, in two bytes.
//
// A notable event stays longer than others, so events after it can be missing. Then it has the bit
// olderEvent in its first byte.
//
// The row of a name has only the latest events, because each change writes the whole row. When there
// are recentEvents of them, they move to the archive of the name.
type history string

const (
	recentEvents   = 8
	eventSizeBytes = 2
	olderEvent     = 0x80
)

// all returns the events, still encoded and with their sizes.
func (h history) all() iter.Seq[history] {
	return func(yield func(history) bool) {
		for len(h) > eventSizeBytes {
			size := eventSizeBytes + int(h[0]&^olderEvent)<<8 + int(h[1])
			if size > len(h) || !yield(h[:size]) {
				return
			}
			h = h[size:]
		}
	}
}

func (h history) len() (n int) {
	for range h.all() {
		n++
	}
	return n
}

// event decodes one event.
func (h history) event() (e Event, err error) {
	c := decoder(string(h[eventSizeBytes:]))
	c.pastEvent(&e)
	return e, c.end("event")
}

func (h history) kind() EventKind { return EventKind(h[eventSizeBytes]) }

// notable reports whether one event is something else than a plain grant, release or write.
func (h history) notable() bool {
	switch h.kind() {
	case EventGranted, EventReleased, EventValueStored, EventValueDeleted:
		return false
	}
	return true
}

// withoutLastWrite removes the last event if that is a write. So of many writes in a row, the history has
// only the last one.
func (h history) withoutLastWrite() history {
	var last history
	for last = range h.all() {
	}
	if last != "" && last.kind() == EventValueStored {
		return h[:len(h)-len(last)]
	}
	return h
}

// older reports whether one event is remembered only because it is notable.
func (h history) older() bool { return h[0]&olderEvent != 0 }

// trim appends to b the last events, and the last notable events, up to keep of each.
func (h history) trim(b []byte, keep int) []byte {
	events, notable := 0, 0
	for e := range h.all() {
		events++
		if e.notable() {
			notable++
		}
	}
	for e := range h.all() {
		switch {
		case events <= keep:
			b = append(b, e...)
		case e.notable() && notable <= keep:
			b = append(b, e...)
			b[len(b)-len(e)] |= olderEvent
		}
		events--
		if e.notable() {
			notable--
		}
	}
	return b
}

// check reports whether the list is in the format that this package writes.
func (h history) check() bool {
	size := 0
	for e := range h.all() {
		if _, err := e.event(); err != nil {
			return false
		}
		size += len(e)
	}
	return size == len(h)
}

// past returns the whole history of a name.
func (t *tables) past(n *name) history {
	archive, _ := t.archives.Get(n.archive)
	return archive + n.recent
}

// appendHistory adds an event to the history of a name. The caller must store the name.
func (s *records) appendHistory(n *name, e *Event) {
	if e.Kind == EventValueStored {
		n.recent = n.recent.withoutLastWrite()
	}
	c := &s.scratch
	c.out = append(c.out[:0], n.recent...)
	at := len(c.out)
	c.out = append(c.out, make([]byte, eventSizeBytes)...)
	c.pastEvent(e)
	binary.BigEndian.PutUint16(c.out[at:], uint16(len(c.out)-at-eventSizeBytes))
	n.recent = history(c.out)

	crowded := s.used.past > s.settings.maxPast() // forget has found no free name to delete
	if n.recent.len() < recentEvents && !crowded {
		return
	}
	keep := HistoryLength
	if crowded {
		keep = CrowdedHistory
	}
	if n.archive == 0 {
		n.archive = s.next()
	}
	c.out = s.past(n).trim(c.out[:0], keep)
	before, _ := s.archives.Set(n.archive, history(c.out))
	s.used.past += uint64(len(c.out)) - uint64(len(before))
	n.recent = ""
}

// dropName forgets a name that is not in use, with its history. A lock's value outlives the name, so it
// inherits the name's index. Otherwise the index would go back, and a blocking query would miss a release.
func (s *records) dropName(k nameKey) {
	names := s.space(k.space)
	n := names.value(k.name, names.Delete(k.name))
	s.used.count(k.space, &n, -1)
	archive, _ := s.archives.Delete(n.archive)
	s.used.past -= uint64(len(archive))
	if k.space != Locks {
		return
	}
	if v, found := s.stored.Get(k.name); found && v.index < n.index {
		v.index = n.index
		s.stored.Set(k.name, v)
	}
}
