package lease

import (
	"strings"

	"github.com/tidwall/btree"
)

// session is the state of one sidecar session.
type session struct {
	node    string // name of the sidecar, for display
	low     uint64 // commands below have been answered or abandoned
	used    Time   // time of the last command
	open    uint64 // nonce of the command that opened it
	results *btree.Map[uint64, string]
	bytes   int // of results
}

// copySessions returns copies that are not affected by later changes.
func copySessions(sessions *btree.Map[SessionID, *session]) *btree.Map[SessionID, *session] {
	copies := new(btree.Map[SessionID, *session])
	for id, live := range sessions.Scan {
		one := *live
		one.results = live.results.Copy()
		copies.Load(id, &one)
	}
	return copies
}

// dedup stores the encoded result of each command until its sidecar has received it, so that a
// duplicate command has no effect. Sessions are those of the Raft dissertation, section 6.3.
type dedup struct {
	view
	scratch codec
}

// cancel prevents a command that its sidecar abandoned from running later. It stores a result for
// the command, unless the command has already run.
func (s *dedup) cancel(live *session, seq uint64) {
	if _, ran := live.results.Get(seq); !ran && seq >= live.low {
		s.keep(live, seq, &Result{Code: StaleCommand, Index: s.index})
	}
}

func (s *dedup) keep(live *session, seq uint64, result *Result) {
	s.scratch.out = s.scratch.out[:0]
	s.scratch.result(result)
	live.results.Set(seq, string(s.scratch.out))
	live.bytes += len(s.scratch.out)
	for live.results.Len() > MaxSessionWindow || live.bytes > MaxSessionBytes {
		first, encoded, _ := live.results.PopMin()
		live.bytes -= len(encoded)
		live.low = max(live.low, first+1) // a late command can be below low
	}
}

// answered deletes the results of all commands below low.
func (live *session) answered(low uint64) {
	if low <= live.low {
		return
	}
	live.low = low
	for {
		first, encoded, ok := live.results.Min()
		if !ok || first >= low {
			return
		}
		live.results.Delete(first)
		live.bytes -= len(encoded)
	}
}

// openSession opens a session. Repeated with the same nonce, it returns the existing
// session.
func (s *dedup) openSession(c *Command) Result {
	if made := s.openedBy(c.Nonce); made != 0 {
		return Result{Session: made}
	}
	for s.sessions.Len() >= MaxSessions {
		s.dropIdlest()
	}
	s.session++
	s.sessions.Set(s.session, &session{node: strings.Clone(c.Node), used: s.clock, open: c.Nonce,
		results: new(btree.Map[uint64, string])})
	return Result{Session: s.session}
}

// openedBy returns the live session that a nonce opened, or 0 if there is none.
func (s *dedup) openedBy(nonce uint64) SessionID {
	for id, live := range s.sessions.Scan {
		if nonce != 0 && live.open == nonce {
			return id
		}
	}
	return 0
}

func (s *dedup) dropIdlest() {
	var idlest SessionID
	var used Time
	for id, live := range s.sessions.Scan {
		if idlest == 0 || live.used < used {
			idlest, used = id, live.used
		}
	}
	s.sessions.Delete(idlest)
}

// sweepSessions ends the sessions that have been idle for longer than SessionTimeout. It checks
// once per second of cluster time. Idle sessions have no deadline, so they cause no ticks.
func (s *dedup) sweepSessions() {
	second := int64(s.clock) / 1e9
	if second == s.swept {
		return
	}
	s.swept = second
	var idle []SessionID
	for id, live := range s.sessions.Scan {
		if s.elapsed(live.used) > SessionTimeout {
			idle = append(idle, id)
		}
	}
	for _, id := range idle {
		s.sessions.Delete(id)
	}
}
