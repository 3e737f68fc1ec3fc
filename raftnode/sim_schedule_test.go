package raftnode

import (
	"time"
)

// faultTrigger is an event at which a fault may be injected.
type faultTrigger string

const (
	onWrite     faultTrigger = "entries are on disk, and not acknowledged yet"
	onRestore   faultTrigger = "a snapshot was loaded"
	onGrant     faultTrigger = "a lock was granted, at the Raft leader"
	onLeader    faultTrigger = "another Raft leader is known"
	onPromotion faultTrigger = "a non-voter is about to be promoted"
	onDemotion  faultTrigger = "a voter is to become a non-voter"
	onAddition  faultTrigger = "a proxy became a non-voter"
	onRemoval   faultTrigger = "a member was removed"
	onOutage    faultTrigger = "a box lost its power or was stopped"
	onTime      faultTrigger = "its time has come"
)

// weightedTriggers lists the triggers that a scheduled fault may wait for. A trigger that is listed twice is drawn
// twice as often.
var weightedTriggers = []faultTrigger{onWrite, onRestore, onRestore, onRestore, onTime, onTime, onGrant, onLeader, onPromotion,
	onDemotion, onAddition, onRemoval, onOutage, onTime}

// scheduledFault is one entry of a fault schedule. The fault is injected once its triggers have fired in order on one
// host.
type scheduledFault struct {
	triggers []faultTrigger
	delay    time.Duration
	fault    *simFault
	duration time.Duration
	armedAt  time.Time // when it starts to wait for its triggers
	target   *simHost  // where the first trigger fired, or nil
}

// scheduleFaults draws a random fault schedule.
func (s *simulation) scheduleFaults(length time.Duration) {
	var enabled []*simFault
	for i := range simFaults {
		if s.rng.IntN(2) == 0 {
			enabled = append(enabled, &simFaults[i])
		}
	}
	if len(enabled) == 0 {
		enabled = append(enabled, &simFaults[s.rng.IntN(len(simFaults))])
	}
	var steps []*scheduledFault
	for range 4 + s.rng.IntN(12) {
		st := &scheduledFault{fault: enabled[s.rng.IntN(len(enabled))]}
		st.triggers = append(st.triggers, weightedTriggers[s.rng.IntN(len(weightedTriggers))])
		if s.rng.IntN(2) == 0 {
			st.triggers = append(st.triggers, onWrite)
		}
		switch s.rng.IntN(4) {
		case 0:
			st.delay = time.Duration(s.rng.IntN(50)) * time.Millisecond
		case 1:
			st.delay = time.Duration(s.rng.IntN(6000)) * time.Millisecond
		}
		st.armedAt = time.Now().Add(time.Duration(s.rng.Int64N(int64(length))))
		st.duration = time.Duration(100+s.rng.IntN(4000)) * time.Millisecond
		if s.rng.IntN(4) == 0 {
			st.duration = length // until fault injection stops
		}
		steps = append(steps, st)
		if st.triggers[0] == onTime {
			b := s.hosts[s.rng.IntN(len(s.hosts))]
			time.AfterFunc(time.Until(st.armedAt), func() { s.fireTrigger(onTime, b) })
		}
	}
	s.mu.Lock()
	s.pendingFaults = steps
	s.mu.Unlock()
}

func (s *simulation) cancelFaults() {
	s.mu.Lock()
	s.pendingFaults = nil
	s.mu.Unlock()
	for {
		select {
		case <-s.jobs:
		default:
			return
		}
	}
}

// fireTrigger injects the faults that were waiting for e. It is called from wherever the event occurs, with locks
// held.
func (s *simulation) fireTrigger(e faultTrigger, b *simHost) {
	s.mu.Lock()
	var due []*scheduledFault
	var pending []*scheduledFault
	for _, st := range s.pendingFaults {
		if st.triggers[0] == e && !time.Now().Before(st.armedAt) && (st.target == nil || st.target == b) {
			st.target, st.triggers = b, st.triggers[1:]
		}
		if len(st.triggers) == 0 {
			due = append(due, st)
		} else {
			pending = append(pending, st)
		}
	}
	if s.pendingFaults != nil {
		s.pendingFaults = pending
	}
	s.mu.Unlock()
	for _, st := range due {
		if st.delay == 0 && st.fault.inline {
			s.injectFault(st)
		} else {
			time.AfterFunc(st.delay, func() { s.runOnMain(func() { s.injectFault(st) }) })
		}
	}
}

// runOnMain makes the main goroutine call f, if fault injection is still running.
func (s *simulation) runOnMain(f func()) {
	select {
	case s.jobs <- f:
	default:
	}
}

func (s *simulation) injectFault(st *scheduledFault) {
	if st.target.isDown() {
		return
	}
	s.tracef("%s: %s for %v", st.target.name, st.fault.name, st.duration)
	s.stats.add("fault: "+st.fault.name, 1)
	st.fault.inject(s, st.target, st.duration)
}

// triggerRecorder is a Recorder that turns a node's metrics into fault triggers.
type triggerRecorder struct {
	nopRecorder
	b *simHost
}

func (r triggerRecorder) RecordFsyncDuration(float64) {
	r.b.sim.fireTrigger(onWrite, r.b)
	if r.b.stallNextWrite.Swap(false) {
		time.Sleep(2500 * time.Millisecond)
	}
}
func (r triggerRecorder) RecordLeaderChange()        { r.b.sim.fireTrigger(onLeader, r.b) }
func (r triggerRecorder) RecordGrant(string, string) { r.b.sim.fireTrigger(onGrant, r.b) }
func (r triggerRecorder) RecordMembershipChange(kind string) {
	switch kind {
	case "promoted":
		r.b.sim.fireTrigger(onPromotion, r.b)
	case "demoted":
		r.b.sim.fireTrigger(onDemotion, r.b)
	case "added":
		r.b.sim.fireTrigger(onAddition, r.b)
	case "removed":
		r.b.sim.fireTrigger(onRemoval, r.b)
	}
}
