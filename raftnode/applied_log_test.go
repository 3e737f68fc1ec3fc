package raftnode

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/sidelock/sidelock/lease"
)

// appliedLog records the committed log of a cluster. It checks that every replica applies the same entry at each
// index.
type appliedLog struct {
	t            *testing.T
	initialState *lease.State // the state after a recovery, or nil if the log starts from an empty state
	mu           sync.Mutex
	entries      map[uint64]*appliedEntry
	digests      map[uint64]uint64 // state digest after each index
	digestCounts map[string]uint64 // number of digests checked per replica
}

type appliedEntry struct {
	term           uint64
	data           []byte
	firstAppliedAt time.Time // when the first replica applied it
}

// entriesPerDigest is the number of entries between two digests of a small state. Hashing the whole state after every
// entry would dominate the run time.
const entriesPerDigest = 7

func newAppliedLog(t *testing.T) *appliedLog {
	return &appliedLog{t: t, entries: map[uint64]*appliedEntry{}, digests: map[uint64]uint64{}, digestCounts: map[string]uint64{}}
}

// recordEntry is called by each replica for each entry that it applies (P14, P18).
func (l *appliedLog) recordEntry(host string, log *raft.Log, s *lease.State) {
	if l.initialState != nil && log.Index <= l.initialState.Index() {
		return
	}
	l.mu.Lock()
	p := l.entries[log.Index]
	switch {
	case p == nil:
		l.entries[log.Index] = &appliedEntry{log.Term, slices.Clone(log.Data), time.Now()}
	case p.term != log.Term || !bytes.Equal(p.data, log.Data):
		l.t.Errorf("%s applied another entry than the rest at index %d", host, log.Index)
	}
	l.mu.Unlock()
	if log.Index%(entriesPerDigest*(1+s.Counts().StateBytes/20_000)) == 0 {
		l.checkDigest(host, s)
	}
}

// stateDigest returns a hash of a whole state.
func stateDigest(s *lease.State) uint64 {
	h := fnv.New64a()
	s.Snapshot().WriteTo(h)
	return h.Sum64()
}

func (l *appliedLog) checkDigest(host string, s *lease.State) {
	d := stateDigest(s)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.digestCounts[host]++
	if before, ok := l.digests[s.Index()]; ok && before != d {
		l.t.Errorf("%s: another state than the rest at index %d", host, s.Index())
	}
	l.digests[s.Index()] = d
}

// logReplay is the result of replaying the log on an independent state machine.
type logReplay struct {
	state     *lease.State
	entries   map[uint64]lease.Entry
	results   map[uint64][]lease.Result
	events    []replayedEvent
	ignored   int // entries ignored because they belong to another term
	appliedAt map[uint64]time.Time
}

type replayedEvent struct {
	lease.Event
	index uint64
	at    time.Time // when the first replica applied it, in real time
}

// replay applies the whole log to a fresh state. After each entry, it checks the state machine's invariants (P1, P6,
// P7) and any digest that a replica recorded there (P18), and calls onEntry if it is not nil. Halfway through, it
// continues from a snapshot.
func (l *appliedLog) replay(onEntry func(index uint64, s *lease.State)) *logReplay {
	l.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	indexes := []uint64{}
	for i := range l.entries {
		indexes = append(indexes, i)
	}
	slices.Sort(indexes)
	r := &logReplay{state: lease.New(), entries: map[uint64]lease.Entry{}, results: map[uint64][]lease.Result{},
		appliedAt: map[uint64]time.Time{}}
	if l.initialState != nil {
		r.state = roundTripSnapshot(l.t, l.initialState)
	}
	for n, i := range indexes {
		p := l.entries[i]
		e, err := lease.DecodeEntry(p.data)
		if err != nil {
			l.t.Fatalf("index %d: %v", i, err)
		}
		results, events := r.state.Apply(i, p.term, e)
		if results == nil {
			r.ignored++
		}
		r.entries[i], r.results[i], r.appliedAt[i] = e, results, p.firstAppliedAt
		for _, ev := range events {
			r.events = append(r.events, replayedEvent{ev, i, p.firstAppliedAt})
		}
		if err := r.state.CheckInvariants(); err != nil {
			l.t.Fatalf("index %d: %v", i, err)
		}
		if d, ok := l.digests[i]; ok && d != stateDigest(r.state) {
			l.t.Errorf("index %d: replaying the log produced a different state", i)
		}
		if onEntry != nil {
			onEntry(i, r.state)
		}
		if n == len(indexes)/2 {
			r.state = roundTripSnapshot(l.t, r.state)
		}
	}
	return r
}

func roundTripSnapshot(t *testing.T, s *lease.State) *lease.State {
	t.Helper()
	var b bytes.Buffer
	if _, err := s.Snapshot().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	restored, err := lease.Restore(&b)
	if err != nil {
		t.Fatal(err)
	}
	return restored
}

// filterResults returns the results of the matching commands in log order. Duplicates can be recognized by their
// index.
func (r *logReplay) filterResults(choose func(*lease.Command) bool) (found []lease.Result) {
	indexes := []uint64{}
	for i := range r.entries {
		indexes = append(indexes, i)
	}
	slices.Sort(indexes)
	for _, i := range indexes {
		for k := range r.results[i] {
			if choose(&r.entries[i].Commands[k]) {
				found = append(found, r.results[i][k])
			}
		}
	}
	return found
}

// describeLease formats the commands and events of a lease in the log.
func (r *logReplay) describeLease(id lease.ID) string {
	var text strings.Builder
	for _, i := range slices.Sorted(maps.Keys(r.results)) {
		for k := range r.results[i] {
			if c := &r.entries[i].Commands[k]; c.Lease == id {
				fmt.Fprintf(&text, "%d at %s: %+v\n", i, r.appliedAt[i].Format("05.000"), *c)
			}
		}
		for _, e := range r.events {
			if e.index == i && e.Lease == id {
				fmt.Fprintf(&text, "%d: %+v\n", i, e.Event)
			}
		}
	}
	return text.String()
}

// checkResponse returns an error unless a command of the operation's lease has exactly the operation's result in the
// log.
func (r *logReplay) checkResponse(op *clientOp) error {
	want := op.out.Result
	e, ok := r.entries[want.Index]
	if !ok {
		return fmt.Errorf("response has index %d, which no node applied", want.Index)
	}
	logged := lease.Result{}
	for k, res := range r.results[want.Index] {
		c := &e.Commands[k]
		if c.Lease != op.lease {
			continue
		}
		logged = clientVisibleResult(c.Op, res, op.waits)
		if reflect.DeepEqual(normalizeResult(logged), normalizeResult(want)) {
			return nil
		}
	}
	return fmt.Errorf("response at index %d:\n got %+v\n log %+v", want.Index, want, logged)
}

// clientVisibleResult returns the result that a sidecar reports for an acquire whose last command had result r. The
// commands that cancel a request are mapped to another code; see acquisition in package locks.
func clientVisibleResult(op lease.Op, r lease.Result, waits bool) lease.Result {
	neverQueued := r.Code == lease.LeaseEnded && r.EndReason == lease.NotEnded
	if op == lease.OpDisconnect || op == lease.OpEndWait && neverQueued {
		r.Code = lease.WaitTimeout
	}
	if op == lease.OpEndWait && r.Code == lease.WaitTimeout && !waits {
		r.Code = lease.LockHeld
	}
	return r
}

// normalizeResult treats empty and nil lists as equal, as the wire format does. It also clears Created, which does
// not depend on the log alone: for a grant that followed a wait, the sidecar that claims the grant sets it.
func normalizeResult(r lease.Result) lease.Result {
	r.Created = false
	if len(r.Holders) == 0 {
		r.Holders = nil
	}
	if len(r.Metadata) == 0 {
		r.Metadata = nil
	}
	if len(r.Claims) == 0 {
		r.Claims = nil
	}
	for i := range r.Holders {
		if len(r.Holders[i].Metadata) == 0 {
			r.Holders = slices.Clone(r.Holders)
			r.Holders[i].Metadata = nil
		}
	}
	return r
}

// lastIndex returns the highest index that any replica has applied.
func (l *appliedLog) lastIndex() (last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for index := range l.entries {
		last = max(last, index)
	}
	return last
}
