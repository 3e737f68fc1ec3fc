package lease

import (
	"strings"

	"github.com/tidwall/btree"
)

// dedupSession holds the deduplication state for the commands of one node.
type dedupSession struct {
	node          string // name of the node, for display
	minPendingSeq uint64 // lower commands have been completed or abandoned
	lastUsed      Time   // time of the last command
	nonce         uint64 // nonce of the command that opened the session
	results       *btree.Map[uint64, string]
	bytes         int // total size of results
}

// copySessions returns copies that are not affected by later changes.
func copySessions(sessions *btree.Map[SessionID, *dedupSession]) *btree.Map[SessionID, *dedupSession] {
	copies := new(btree.Map[SessionID, *dedupSession])
	for id, sess := range sessions.Scan {
		clone := *sess
		clone.results = sess.results.Copy()
		copies.Load(id, &clone)
	}
	return copies
}

// dedup is the layer that caches the encoded result of each command until the proposing node has received it, so that
// duplicate commands have no effect. It implements the sessions of the Raft dissertation, section 6.3.
type dedup struct {
	reader
	scratch codec
}

// cancel prevents an abandoned command from executing later by caching a StaleCommand result for it, unless it has
// already been executed.
func (s *dedup) cancel(sess *dedupSession, seq uint64) {
	if _, ran := sess.results.Get(seq); !ran && seq >= sess.minPendingSeq {
		s.cacheResult(sess, seq, &Result{Code: StaleCommand, Index: s.index})
	}
}

func (s *dedup) cacheResult(sess *dedupSession, seq uint64, result *Result) {
	s.scratch.out = s.scratch.out[:0]
	s.scratch.result(result)
	sess.results.Set(seq, string(s.scratch.out))
	sess.bytes += len(s.scratch.out)
	for sess.results.Len() > MaxSessionWindow || sess.bytes > MaxSessionBytes {
		first, encoded, _ := sess.results.PopMin()
		sess.bytes -= len(encoded)
		sess.minPendingSeq = max(sess.minPendingSeq, first+1) // first can be below the window after a late command
	}
}

// evictBelow deletes the cached results of all commands with a sequence number below seq.
func (sess *dedupSession) evictBelow(seq uint64) {
	if seq <= sess.minPendingSeq {
		return
	}
	sess.minPendingSeq = seq
	for {
		first, encoded, ok := sess.results.Min()
		if !ok || first >= seq {
			return
		}
		sess.results.Delete(first)
		sess.bytes -= len(encoded)
	}
}

// openSession opens a session. If it is repeated with the same nonce, it returns the existing session.
func (s *dedup) openSession(c *Command) Result {
	if existing := s.findSessionByNonce(c.Nonce); existing != 0 {
		return Result{Session: existing}
	}
	for s.sessions.Len() >= MaxSessions {
		s.evictOldestSession()
	}
	s.lastSession++
	s.sessions.Set(s.lastSession, &dedupSession{node: strings.Clone(c.Node), lastUsed: s.clock, nonce: c.Nonce,
		results: new(btree.Map[uint64, string])})
	return Result{Session: s.lastSession}
}

// findSessionByNonce returns the live session that was opened with the given nonce, or 0 if there is none.
func (s *dedup) findSessionByNonce(nonce uint64) SessionID {
	for id, sess := range s.sessions.Scan {
		if nonce != 0 && sess.nonce == nonce {
			return id
		}
	}
	return 0
}

func (s *dedup) evictOldestSession() {
	var oldest SessionID
	var lastUsed Time
	for id, sess := range s.sessions.Scan {
		if oldest == 0 || sess.lastUsed < lastUsed {
			oldest, lastUsed = id, sess.lastUsed
		}
	}
	s.sessions.Delete(oldest)
}

// sweepSessions expires the sessions that have been idle for longer than SessionTimeout. It checks at most once per
// second of cluster time. Sessions have no deadlines, so idle ones do not cause tick entries.
func (s *dedup) sweepSessions() {
	second := int64(s.clock) / 1e9
	if second == s.lastSweep {
		return
	}
	s.lastSweep = second
	var idle []SessionID
	for id, sess := range s.sessions.Scan {
		if s.elapsed(sess.lastUsed) > SessionTimeout {
			idle = append(idle, id)
		}
	}
	for _, id := range idle {
		s.sessions.Delete(id)
	}
}
