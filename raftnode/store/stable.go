package store

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const raftDBFile = "raft.db"

// raftState is the state that raft.db stores.
type raftState struct {
	BootCount uint64 `json:"boot_count"` // number of times the directory was opened

	Term     uint64 `json:"term"`
	VoteTerm uint64 `json:"vote_term,omitempty"` // term of the last vote; 0 if there was none
	VotedFor string `json:"voted_for,omitempty"` // candidate of the last vote
}

// These are the keys under which raft stores its term and vote.
const (
	keyCurrentTerm  = "CurrentTerm"
	keyLastVoteTerm = "LastVoteTerm"
	keyLastVoteCand = "LastVoteCand"
)

// StableStore stores Raft's term and vote in raft.db. It rejects a term or vote that goes backward. All methods are
// safe for concurrent use.
//
// hashicorp/raft writes a vote in three steps: the current term, the term of the vote, and the candidate.
// StableStore keeps the first two in memory and stores all three in one transaction when raft writes the candidate.
// This is the "Atomic vote" workaround, and it has two reasons:
//   - A crash between the steps would leave the new term with the old candidate. After the restart, raft would
//     grant that candidate a vote in the new term without checking the candidate's log.
//   - Each write takes three syncs. With a separate write for the term, voters with slow disks
//     would respond only after the candidate had given up.
//
// If raft enters a new term without voting, the term at first exists only in memory. That is safe as long as no
// message or log entry depends on it, because a crash then leaves the node as if it had never seen the term. The
// transport therefore calls [StableStore.SaveTerm] before it sends anything, and [Log] saves the term before it
// writes entries.
type StableStore struct {
	file       string
	failStop   *failStop
	saveToDisk func(raftState) error // stores the state in one transaction

	writeSem chan struct{} // semaphore held during a write

	mu                   sync.Mutex // never held during a write
	persisted            raftState  // the state on disk
	currentTerm          uint64     // current term; may be ahead of the term on disk
	writeStart, writeEnd time.Time  // see Dir.LastTermWrite
	pendingVoteTerm      uint64     // term of a vote whose candidate is not yet known, or 0
}

var _ raft.StableStore = (*StableStore)(nil)

var opWriteRaftState = diskOp{description: "a write of Raft's term or vote"}

// voteCoalesceDelay is how long SaveTerm waits before it writes a new term, in case a vote follows. A candidate first
// sends its vote requests, which makes the transport call SaveTerm, and records its own vote just afterward. The delay
// lets the term and that vote share one transaction. It is only an optimization.
const voteCoalesceDelay = 2 * time.Millisecond

func newStableStore(file string, fail *failStop, state raftState, save func(raftState) error) *StableStore {
	return &StableStore{
		file:        file,
		failStop:    fail,
		saveToDisk:  save,
		persisted:   state,
		currentTerm: state.Term,
		writeSem:    make(chan struct{}, 1),
	}
}

// SetUint64 sets the current term or the term of a new vote, in memory only. Any error has been reported to Fatal.
func (s *StableStore) SetUint64(key []byte, val uint64) error {
	s.mu.Lock()
	cur := s.currentTerm
	switch string(key) {
	case keyCurrentTerm:
		s.currentTerm = max(cur, val)
	case keyLastVoteTerm:
		s.pendingVoteTerm = val
	}
	s.mu.Unlock()
	switch {
	case string(key) == keyLastVoteTerm:
		return nil
	case string(key) != keyCurrentTerm:
		return fmt.Errorf("%s: unknown key %q", s.file, key)
	case val < cur:
		return s.failStop.reportFatal(fmt.Errorf("%s: term would go back from %d to %d; stopping to avoid reusing a term", s.file,
			cur, val))
	}
	return nil // raft would panic on an error; after a disk failure, SaveTerm keeps the term from being used
}

// Set durably records which candidate this node voted for, together with the current term and the term of the vote. Any
// error has been reported to Fatal.
func (s *StableStore) Set(key, val []byte) error {
	if string(key) != keyLastVoteCand {
		return fmt.Errorf("%s: unknown key %q", s.file, key)
	}
	return s.updateAndSave(func(next *raftState) {
		next.VoteTerm, next.VotedFor = s.pendingVoteTerm, string(val)
		s.pendingVoteTerm = 0
	})
}

// SaveTerm writes the current term to disk, unless it is already there. Any error has been reported to Fatal.
func (s *StableStore) SaveTerm() error {
	if s.isTermSaved() {
		return nil
	}
	time.Sleep(voteCoalesceDelay)
	return s.saveTermNow()
}

// saveTermNow is like SaveTerm but does not wait for a vote. Waiting would be pointless for a caller on raft's main
// thread, because that thread is the one that writes votes.
func (s *StableStore) saveTermNow() error {
	if s.isTermSaved() {
		return nil
	}
	return s.updateAndSave(func(*raftState) {})
}

func (s *StableStore) isTermSaved() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.currentTerm == s.persisted.Term
}

// storedTerm returns the term that is on disk, which may be lower than the current term in memory.
func (s *StableStore) storedTerm() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.persisted.Term
}

func (s *StableStore) lastWrite() (start, end time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.writeStart, s.writeEnd
}

// GetUint64 returns the current term, or the term of the last vote. It returns 0 if there is none.
func (s *StableStore) GetUint64(key []byte) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch string(key) {
	case keyCurrentTerm:
		return s.currentTerm, s.failStop.stopError()
	case keyLastVoteTerm:
		return s.persisted.VoteTerm, s.failStop.stopError()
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
	if err := s.failStop.stopError(); err != nil || s.persisted.VoteTerm == 0 {
		return nil, err
	}
	return []byte(s.persisted.VotedFor), nil
}

// updateAndSave lets the given function modify the state, and then stores the result together with the current term. It
// rejects a change that could lead to a second vote in one term.
func (s *StableStore) updateAndSave(change func(next *raftState)) error {
	s.writeSem <- struct{}{}
	defer func() { <-s.writeSem }()
	s.mu.Lock()
	cur, next := s.persisted, s.persisted
	next.Term = s.currentTerm
	change(&next)
	s.mu.Unlock()
	switch {
	case next == cur:
		return s.failStop.stopError()
	case next.VoteTerm < cur.VoteTerm:
		return s.failStop.reportFatal(fmt.Errorf("%s: vote would go back from term %d to %d; stopping to avoid voting twice",
			s.file, cur.VoteTerm, next.VoteTerm))
	case next.VoteTerm == cur.VoteTerm && next.VotedFor != cur.VotedFor:
		return s.failStop.reportFatal(fmt.Errorf("%s: second vote in term %d: already voted for %q, now asked to vote for %q",
			s.file, cur.VoteTerm, cur.VotedFor, next.VotedFor))
	}
	s.mu.Lock()
	s.writeStart, s.writeEnd = time.Now(), time.Time{}
	s.mu.Unlock()
	err := s.failStop.runDiskOp(s.file, opWriteRaftState, func() error { return s.saveToDisk(next) })
	if err == nil {
		s.mu.Lock()
		s.persisted, s.writeEnd = next, time.Now()
		s.mu.Unlock()
	}
	return err
}

func (s *StableStore) rewrite() error {
	s.writeSem <- struct{}{}
	defer func() { <-s.writeSem }()
	s.mu.Lock()
	state := s.persisted
	s.mu.Unlock()
	return s.failStop.runDiskOp(s.file, opWriteRaftState, func() error { return s.saveToDisk(state) })
}
