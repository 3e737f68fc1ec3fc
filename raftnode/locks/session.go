package locks

import (
	"context"
	"sync"

	"github.com/sidelock/sidelock/lease"
)

// identity identifies a command. Session numbers are unique only within one cluster.
type identity struct {
	lease.Identity
	cluster string
}

// session assigns identities to the commands of this run of this sidecar (Raft dissertation, 6.3).
// The state machine remembers the result of each command until a later command confirms, by its
// field Low, that the sidecar has the answer.
type session struct {
	opening chan struct{} // has a value while a caller opens a session
	nonce   uint64        // of that session, or 0. Only this caller uses it: repeated commands open one session

	mu      sync.Mutex
	cluster string // in which id was opened
	id      lease.SessionID
	seq     uint64
	low     uint64              // the lowest sequence number that has not ended
	done    map[uint64]struct{} // commands above low that have ended
}

type sessionOpener func(context.Context) (cluster string, id lease.SessionID, err error)

// begin returns the identity of a new command. If there is no session yet, it calls open. Only one caller
// at a time does so.
func (s *session) begin(ctx context.Context, open sessionOpener) (identity, error) {
	if id, opened := s.tryBegin(); opened {
		return id, nil
	}
	select {
	case s.opening <- struct{}{}:
		defer func() { <-s.opening }()
	case <-ctx.Done():
		return identity{}, ctx.Err()
	}
	if id, opened := s.tryBegin(); opened { // another caller has just opened a session
		return id, nil
	}
	cluster, id, err := open(ctx)
	if err != nil {
		return identity{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cluster, s.id, s.seq, s.low, s.done, s.nonce = cluster, id, 1, 1, map[uint64]struct{}{}, 0
	return identity{lease.Identity{Session: id, Seq: s.seq, Low: s.low}, cluster}, nil
}

// tryBegin is begin for a caller that cannot wait. It returns false if there is no session yet.
func (s *session) tryBegin() (id identity, open bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.id == 0 {
		return identity{}, false
	}
	s.seq++
	return identity{lease.Identity{Session: s.id, Seq: s.seq, Low: s.low}, s.cluster}, true
}

// end records that a command has been answered or given up.
func (s *session) end(id identity) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if id.Session != s.id || id.cluster != s.cluster {
		return
	}
	s.done[id.Seq] = struct{}{}
	for {
		if _, ok := s.done[s.low]; !ok {
			return
		}
		delete(s.done, s.low)
		s.low++
	}
}

// lost removes the session of a command that the group does not know any more. The next command
// opens another.
func (s *session) lost(id identity) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.id == id.Session && s.cluster == id.cluster {
		s.id = 0
	}
}
