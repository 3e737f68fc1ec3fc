package store

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const raftFile = "raft.db"

// raftState is the only record in raft.db.
type raftState struct {
	BootCount uint64 `json:"boot_count"`        // number of times the directory was opened
	Opening   bool   `json:"opening,omitempty"` // the log may not have the latest count yet

	Term      uint64 `json:"term"`
	VoteTerm  uint64 `json:"vote_term,omitempty"` // term of the last vote; 0 if there was none
	Candidate string `json:"candidate,omitempty"` // candidate of the last vote
}

// The keys that raft uses.
const (
	keyCurrentTerm  = "CurrentTerm"
	keyLastVoteTerm = "LastVoteTerm"
	keyLastVoteCand = "LastVoteCand"
)

// StableStore stores Raft's term and vote in raft.db. All methods are safe for concurrent use.
//
// hashicorp/raft writes a vote in three steps: the term, the term of the vote, and the candidate. StableStore stores
// all three in one transaction when raft writes the candidate, for two reasons:
//   - A crash between the steps would leave the new term with the old candidate. After the restart, raft would grant
//     that candidate a vote in the new term without checking its log.
//   - Each bbolt transaction takes two syncs. With twice as many, voters with slow disks would respond only after the
//     candidate had given up.
//
// As a result, a term without a vote may exist only in memory. That is safe as long as nothing relies on it, because
// after a crash it is as if this node had never seen the term. [StableStore.SaveTerm] stores it. The transport calls
// SaveTerm before it sends anything, and [Log] saves the term before it writes entries.
//
// StableStore rejects a term or vote that goes backward.
type StableStore struct {
	file string
	fail *failStop
	save func(raftState) error // stores the state in one transaction

	writeSem chan struct{} // semaphore held during a write

	mu       sync.Mutex // never held during a write
	state    raftState  // the state on disk
	term     uint64     // current term; not yet stored if greater than state.Term
	voteTerm uint64     // term of a vote whose candidate is not yet known, or 0
}

var _ raft.StableStore = (*StableStore)(nil)

var opWriteState = diskOp{description: "a write of Raft's term or vote"}

// voteCoalesceDelay is how long SaveTerm waits for a vote in the current term. Raft sends its vote requests just
// before it writes its own vote, so waiting lets term and vote share one transaction. Safety does not depend on it.
const voteCoalesceDelay = 2 * time.Millisecond

func newStableStore(file string, fail *failStop, state raftState, save func(raftState) error) *StableStore {
	return &StableStore{file: file, fail: fail, save: save, state: state, term: state.Term, writeSem: make(chan struct{}, 1)}
}

// SetUint64 sets the current term or the term of a new vote, in memory only. Any error has been reported to Fatal.
func (s *StableStore) SetUint64(key []byte, val uint64) error {
	s.mu.Lock()
	cur := s.term
	switch string(key) {
	case keyCurrentTerm:
		s.term = max(cur, val)
	case keyLastVoteTerm:
		s.voteTerm = val
	}
	s.mu.Unlock()
	switch {
	case string(key) == keyLastVoteTerm:
		return nil
	case string(key) != keyCurrentTerm:
		return fmt.Errorf("%s: unknown key %q", s.file, key)
	case val < cur:
		return s.fail.report(fmt.Errorf("%s: term would go back from %d to %d; stopping to avoid reusing a term", s.file,
			cur, val))
	}
	return s.fail.check()
}

// Set stores the candidate of a vote, with the term. Any error has been reported to Fatal.
func (s *StableStore) Set(key, val []byte) error {
	if string(key) != keyLastVoteCand {
		return fmt.Errorf("%s: unknown key %q", s.file, key)
	}
	return s.update(func(next *raftState) {
		next.VoteTerm, next.Candidate = s.voteTerm, string(val)
		s.voteTerm = 0
	})
}

// SaveTerm returns nil once the current term is stored. Any error has been reported to Fatal.
func (s *StableStore) SaveTerm() error {
	if s.isSaved() {
		return nil
	}
	time.Sleep(voteCoalesceDelay)
	return s.saveTermNow()
}

// saveTermNow is SaveTerm without the delay, for callers on raft's main thread, which cannot write a vote in the
// meantime.
func (s *StableStore) saveTermNow() error {
	if s.isSaved() {
		return nil
	}
	return s.update(func(*raftState) {})
}

func (s *StableStore) isSaved() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.term == s.state.Term
}

// storedTerm returns the highest term that a crash cannot undo.
func (s *StableStore) storedTerm() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state.Term
}

// GetUint64 returns the current term, or the term of the last vote. It returns 0 if there is none.
func (s *StableStore) GetUint64(key []byte) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch string(key) {
	case keyCurrentTerm:
		return s.term, s.fail.check()
	case keyLastVoteTerm:
		return s.state.VoteTerm, s.fail.check()
	}
	return 0, fmt.Errorf("%s: unknown key %q", s.file, key)
}

// Get returns the candidate of the last vote. It returns nil if there is none, because raft treats any other value as
// a vote.
func (s *StableStore) Get(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if string(key) != keyLastVoteCand {
		return nil, fmt.Errorf("%s: unknown key %q", s.file, key)
	}
	if err := s.fail.check(); err != nil || s.state.VoteTerm == 0 {
		return nil, err
	}
	return []byte(s.state.Candidate), nil
}

// update applies change and stores the result together with the current term. It rejects a change that could lead to
// a second vote in one term.
func (s *StableStore) update(change func(next *raftState)) error {
	s.writeSem <- struct{}{}
	defer func() { <-s.writeSem }()
	s.mu.Lock()
	cur, next := s.state, s.state
	next.Term = s.term
	change(&next)
	s.mu.Unlock()
	switch {
	case next == cur:
		return s.fail.check()
	case next.VoteTerm < cur.VoteTerm:
		return s.fail.report(fmt.Errorf("%s: vote would go back from term %d to %d; stopping to avoid voting twice",
			s.file, cur.VoteTerm, next.VoteTerm))
	case next.VoteTerm == cur.VoteTerm && next.Candidate != cur.Candidate:
		return s.fail.report(fmt.Errorf("%s: second vote in term %d: granted to %q, requested for %q", s.file, cur.VoteTerm,
			cur.Candidate, next.Candidate))
	}
	err := s.fail.do(s.file, opWriteState, func() error { return s.save(next) })
	if err == nil {
		s.mu.Lock()
		s.state = next
		s.mu.Unlock()
	}
	return err
}
