package raftnode

import (
	"time"
)

// event is a moment at which a fault may strike.
type event string

const (
	onWrite     event = "entries are on disk, and not acknowledged yet"
	onRestore   event = "a snapshot was loaded"
	onGrant     event = "a lock was granted, at the Raft leader"
	onLeader    event = "another Raft leader is known"
	onPromotion event = "a spare is to become a voter"
	onDemotion  event = "a voter is to become a spare"
	onAddition  event = "an agent became a spare"
	onRemoval   event = "a member was removed"
	onOutage    event = "a box lost its power or was stopped"
	onTime      event = "its time has come"
)

// stepEvents are the events that a step may wait for. An event that is listed twice is drawn twice
// as often.
var stepEvents = []event{onWrite, onRestore, onRestore, onRestore, onTime, onTime, onGrant, onLeader, onPromotion,
	onDemotion, onAddition, onRemoval, onOutage, onTime}

// step is one fault of a plan: it strikes when its events have happened, one after the other, at
// one box.
type step struct {
	on    []event
	delay time.Duration
	fault *fault
	lasts time.Duration
	from  time.Time // when it begins to wait for its events
	at    *box      // where the first event happened; nil: nowhere yet
}

// arm draws a plan.
func (s *search) arm(length time.Duration) {
	var enabled []*fault
	for i := range faults {
		if s.rng.IntN(2) == 0 {
			enabled = append(enabled, &faults[i])
		}
	}
	if len(enabled) == 0 {
		enabled = append(enabled, &faults[s.rng.IntN(len(faults))])
	}
	var steps []*step
	for range 4 + s.rng.IntN(12) {
		st := &step{fault: enabled[s.rng.IntN(len(enabled))]}
		st.on = append(st.on, stepEvents[s.rng.IntN(len(stepEvents))])
		if s.rng.IntN(2) == 0 {
			st.on = append(st.on, onWrite)
		}
		switch s.rng.IntN(4) {
		case 0:
			st.delay = time.Duration(s.rng.IntN(50)) * time.Millisecond
		case 1:
			st.delay = time.Duration(s.rng.IntN(6000)) * time.Millisecond
		}
		st.from = time.Now().Add(time.Duration(s.rng.Int64N(int64(length))))
		st.lasts = time.Duration(100+s.rng.IntN(4000)) * time.Millisecond
		if s.rng.IntN(4) == 0 {
			st.lasts = length // until the storm is over
		}
		steps = append(steps, st)
		if st.on[0] == onTime {
			b := s.boxes[s.rng.IntN(len(s.boxes))]
			time.AfterFunc(time.Until(st.from), func() { s.happened(onTime, b) })
		}
	}
	s.mu.Lock()
	s.armed = steps
	s.mu.Unlock()
}

func (s *search) disarm() {
	s.mu.Lock()
	s.armed = nil
	s.mu.Unlock()
	for {
		select {
		case <-s.jobs:
		default:
			return
		}
	}
}

// happened has the faults strike that waited for an event. It is called wherever the event happens,
// with locks held.
func (s *search) happened(e event, b *box) {
	s.mu.Lock()
	var strike []*step
	var left []*step
	for _, st := range s.armed {
		if st.on[0] == e && !time.Now().Before(st.from) && (st.at == nil || st.at == b) {
			st.at, st.on = b, st.on[1:]
		}
		if len(st.on) == 0 {
			strike = append(strike, st)
		} else {
			left = append(left, st)
		}
	}
	if s.armed != nil {
		s.armed = left
	}
	s.mu.Unlock()
	for _, st := range strike {
		if st.delay == 0 && st.fault.now {
			s.strike(st)
		} else {
			time.AfterFunc(st.delay, func() { s.do(func() { s.strike(st) }) })
		}
	}
}

// do has the main goroutine call f, if the storm still lasts.
func (s *search) do(f func()) {
	select {
	case s.jobs <- f:
	default:
	}
}

func (s *search) strike(st *step) {
	if st.at.isDown() {
		return
	}
	s.note("%s: %s for %v", st.at.name, st.fault.name, st.lasts)
	s.sum.add("fault: "+st.fault.name, 1)
	st.fault.do(s, st.at, st.lasts)
}

// informer turns what a node records into events.
type informer struct {
	noRecorder
	b *box
}

func (i informer) Fsync(float64) {
	i.b.s.happened(onWrite, i.b)
	if i.b.slow.Swap(false) {
		time.Sleep(2500 * time.Millisecond)
	}
}
func (i informer) LeaderChange()                   { i.b.s.happened(onLeader, i.b) }
func (i informer) Granted(string, string, float64) { i.b.s.happened(onGrant, i.b) }
func (i informer) MembershipChange(kind string) {
	switch kind {
	case "promoted":
		i.b.s.happened(onPromotion, i.b)
	case "demoted":
		i.b.s.happened(onDemotion, i.b)
	case "added":
		i.b.s.happened(onAddition, i.b)
	case "removed":
		i.b.s.happened(onRemoval, i.b)
	}
}
