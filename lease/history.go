package lease

import (
	"encoding/binary"
	"iter"
)

// history is a list of encoded events of one resource, oldest first. Each event is prefixed with its size in two
// bytes.
//
// Abnormal events are retained longer than others, so the events that followed one may be missing. Such an event has
// pinnedFlag set in its first byte.
//
// Because every change rewrites a resource's whole row, the row holds only the most recent events. Once there are
// maxInlineEvents of them, they move to the resource's archive.
type history string

const (
	maxInlineEvents = 8
	eventSizeBytes  = 2
	pinnedFlag      = 0x80
)

// all iterates over the events, each still encoded and with its size prefix.
func (h history) all() iter.Seq[history] {
	return func(yield func(history) bool) {
		for len(h) > eventSizeBytes {
			size := eventSizeBytes + int(h[0]&^pinnedFlag)<<8 + int(h[1])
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

// decodeEvent decodes the single event in h.
func (h history) decodeEvent() (e Event, err error) {
	c := newDecoder(string(h[eventSizeBytes:]))
	c.historyEvent(&e)
	return e, c.finish("event")
}

func (h history) kind() EventKind { return EventKind(h[eventSizeBytes]) }

// isAbnormal reports whether the single event in h is anything other than an ordinary grant, release, write or
// deletion.
func (h history) isAbnormal() bool {
	switch h.kind() {
	case EventGranted, EventReleased, EventValueStored, EventValueDeleted:
		return false
	}
	return true
}

// withoutLastWrite returns h without its last event if that event is a write. It is used to collapse consecutive
// writes into the latest one.
func (h history) withoutLastWrite() history {
	var last history
	for last = range h.all() {
	}
	if last != "" && last.kind() == EventValueStored {
		return h[:len(h)-len(last)]
	}
	return h
}

// isPinned reports whether the single event in h is retained only because it is abnormal.
func (h history) isPinned() bool { return h[0]&pinnedFlag != 0 }

// trim appends the last keep events and the last keep abnormal events to b.
func (h history) trim(b []byte, keep int) []byte {
	events, abnormal := 0, 0
	for e := range h.all() {
		events++
		if e.isAbnormal() {
			abnormal++
		}
	}
	for e := range h.all() {
		switch {
		case events <= keep:
			b = append(b, e...)
		case e.isAbnormal() && abnormal <= keep:
			b = append(b, e...)
			b[len(b)-len(e)] |= pinnedFlag
		}
		events--
		if e.isAbnormal() {
			abnormal--
		}
	}
	return b
}

// isValid reports whether h is in the format that this package writes.
func (h history) isValid() bool {
	size := 0
	for e := range h.all() {
		if _, err := e.decodeEvent(); err != nil {
			return false
		}
		size += len(e)
	}
	return size == len(h)
}

// fullHistory returns a resource's archived events followed by its recent ones.
func (t *tables) fullHistory(res *resource) history {
	archive, _ := t.archives.Get(res.archive)
	return archive + res.recent
}

// appendHistory adds an event to a resource's history. The caller must store the resource.
func (s *writer) appendHistory(res *resource, e *Event) {
	if e.Kind == EventValueStored {
		res.recent = res.recent.withoutLastWrite()
	}
	c := &s.scratch
	c.out = append(c.out[:0], res.recent...)
	at := len(c.out)
	c.out = append(c.out, make([]byte, eventSizeBytes)...)
	c.historyEvent(e)
	binary.BigEndian.PutUint16(c.out[at:], uint16(len(c.out)-at-eventSizeBytes))
	res.recent = history(c.out)

	overBudget := s.used.historyBytes > s.settings.maxHistoryBytes() // evict found no idle resource to delete
	if res.recent.len() < maxInlineEvents && !overBudget {
		return
	}
	keep := HistoryLength
	if overBudget {
		keep = ReducedHistoryLength
	}
	if res.archive == 0 {
		res.archive = s.nextSerial()
	}
	c.out = s.fullHistory(res).trim(c.out[:0], keep)
	before, _ := s.archives.Set(res.archive, history(c.out))
	s.used.historyBytes += uint64(len(c.out)) - uint64(len(before))
	res.recent = ""
}

// evictResource deletes an idle resource and its history. A lock's value outlives the resource, so it inherits the
// resource's index. Otherwise the index would decrease and a blocking query could miss a release.
func (s *writer) evictResource(k resourceKey) {
	resources := s.resourcesIn(k.space)
	res := resources.decodeRow(k.name, resources.Delete(k.name))
	s.used.count(k.space, &res, -1)
	archive, _ := s.archives.Delete(res.archive)
	s.used.historyBytes -= uint64(len(archive))
	if k.space != Locks {
		return
	}
	if v, found := s.values.Get(k.name); found && v.index < res.index {
		v.index = res.index
		s.values.Set(k.name, v)
	}
}
