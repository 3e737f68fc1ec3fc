package locks

import (
	"context"
	"sync"

	"github.com/sidelock/sidelock/lease"
)

// commandID identifies a command for deduplication. It includes the cluster because session IDs are unique only
// within one.
type commandID struct {
	lease.CommandID
	cluster string
}

// dedupSession assigns IDs to the commands of this process, which makes retries idempotent (Raft dissertation,
// section 6.3). The state machine caches the result of each command until a later command acknowledges that the
// sidecar has received it.
type dedupSession struct {
	opening chan struct{} // semaphore held while a caller opens a session
	nonce   uint64        // makes retries open one session; 0 if unset; guarded by opening

	mu            sync.Mutex
	cluster       string // cluster in which id was opened
	id            lease.SessionID
	seq           uint64
	minPendingSeq uint64              // lowest sequence number still in flight
	done          map[uint64]struct{} // completed commands above minPendingSeq
}

type sessionOpener func(context.Context) (cluster string, id lease.SessionID, err error)

// nextID returns the ID for a new command. If there is no session, it calls open, which only one caller does at a
// time.
func (s *dedupSession) nextID(ctx context.Context, open sessionOpener) (commandID, error) {
	if id, opened := s.tryNextID(); opened {
		return id, nil
	}
	select {
	case s.opening <- struct{}{}:
		defer func() { <-s.opening }()
	case <-ctx.Done():
		return commandID{}, ctx.Err()
	}
	if id, opened := s.tryNextID(); opened { // another caller has just opened a session
		return id, nil
	}
	cluster, id, err := open(ctx)
	if err != nil {
		return commandID{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cluster, s.id, s.seq, s.minPendingSeq, s.done, s.nonce = cluster, id, 1, 1, map[uint64]struct{}{}, 0
	return commandID{lease.CommandID{Session: id, Seq: s.seq, MinPendingSeq: s.minPendingSeq}, cluster}, nil
}

// tryNextID is like nextID but does not block. It returns false if there is no session.
func (s *dedupSession) tryNextID() (id commandID, open bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.id == 0 {
		return commandID{}, false
	}
	s.seq++
	return commandID{lease.CommandID{Session: s.id, Seq: s.seq, MinPendingSeq: s.minPendingSeq}, s.cluster}, true
}

// complete records that a command has returned a result or been abandoned.
func (s *dedupSession) complete(id commandID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if id.Session != s.id || id.cluster != s.cluster {
		return
	}
	s.done[id.Seq] = struct{}{}
	for {
		if _, ok := s.done[s.minPendingSeq]; !ok {
			return
		}
		delete(s.done, s.minPendingSeq)
		s.minPendingSeq++
	}
}

// invalidate discards the session of id, which the cluster no longer knows. The next command opens a new session.
func (s *dedupSession) invalidate(id commandID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.id == id.Session && s.cluster == id.cluster {
		s.id = 0
	}
}
