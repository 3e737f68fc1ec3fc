//go:build e2e

package e2e_test

import (
	"bytes"
	"fmt"
	"maps"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/store"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// logReplay is the result of applying a cluster's committed log to a new state machine.
type logReplay struct {
	replicas      int
	entries       int         // number of entries applied
	snapshotToken lease.Token // tokens up to this one predate the replayed entries; 0 if none do
	granted       map[lease.Token]lease.Event
	ended         map[lease.Token]lease.Event
	violations    []string
}

func (r *logReplay) String() string {
	return fmt.Sprintf("%d entries replayed of %d equal logs, with %d grants", r.entries, r.replicas, len(r.granted))
}

func (r *logReplay) addViolation(format string, args ...any) {
	r.violations = append(r.violations, fmt.Sprintf(format, args...))
}

// replayClusterLog waits for all members to catch up with the leader, kills all nodes, compares the members' logs,
// and replays the committed entries. If collected is not empty, it must hold all entries that the members have compacted.
func replayClusterLog(t *testing.T, g *testcluster.Cluster, collected map[uint64]*raft.Log) *logReplay {
	t.Helper()
	upTo := g.Leader().Get("/v1/cluster").Want(t, 200).Body.AppliedIndex
	members := awaitMembersApplied(t, g, upTo)
	for _, n := range runningNodes(g) {
		n.Kill()
	}
	r := &logReplay{replicas: len(members), granted: map[lease.Token]lease.Event{}, ended: map[lease.Token]lease.Event{}}
	log := r.longestLog(t, members, upTo)
	if len(collected) > 0 {
		r.compareLogs("the collected log", log, &diskLog{entries: collected})
		maps.Copy(log.entries, collected)
		log.first = 1
	}
	r.apply(t, log, upTo)
	return r
}

// awaitMembersApplied waits until all running members have applied the log up to index, and returns them. It lists the
// members again on each try, because the cluster may turn one into a proxy at any time.
func awaitMembersApplied(t *testing.T, g *testcluster.Cluster, index uint64) (members []*testcluster.Node) {
	t.Helper()
	testcluster.Eventually(t, testenv.Timeout, "the members to apply what the Raft leader has", func() error {
		members = nil
		for _, m := range g.Leader().Members() {
			for _, n := range runningNodes(g) {
				if m.Role == "proxy" || !n.MatchesMember(m) {
					continue
				}
				if a := n.Get("/v1/cluster"); a.Status != 200 || a.Body.AppliedIndex < index {
					return fmt.Errorf("want index %d: %s", index, a)
				}
				members = append(members, n)
			}
		}
		return nil
	})
	return members
}

// diskLog holds the snapshot and log entries read from one member's disk.
type diskLog struct {
	snapshot uint64 // index of the latest snapshot; 0 if none
	state    []byte // contents of that snapshot
	first    uint64
	entries  map[uint64]*raft.Log
}

// longestLog reads and compares the logs of all members, and returns the one with the lowest first index.
func (r *logReplay) longestLog(t *testing.T, members []*testcluster.Node, upTo uint64) *diskLog {
	t.Helper()
	var best *diskLog
	for _, n := range members {
		current := readDiskLog(t, n.Dir, upTo)
		if best != nil {
			r.compareLogs(n.Name, best, current)
		}
		if best == nil || current.first < best.first {
			best = current
		}
	}
	if best == nil {
		t.Fatal("no cluster member is running")
	}
	return best
}

// compareLogs checks that two logs agree on the indexes that they share.
func (r *logReplay) compareLogs(name string, a, b *diskLog) {
	for i, x := range a.entries {
		if y := b.entries[i]; y != nil && (x.Term != y.Term || x.Type != y.Type || !bytes.Equal(x.Data, y.Data)) {
			r.addViolation("%s has another entry than the others at index %d", name, i)
			return
		}
	}
}

func readDiskLog(t *testing.T, path string, upTo uint64) *diskLog {
	t.Helper()
	d, err := store.OpenOffline(path, store.Options{Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	}()
	result := &diskLog{entries: map[uint64]*raft.Log{}}
	result.readSnapshot(t, d)
	_, _, log := d.RaftStores()
	first, err := log.FirstIndex()
	if err != nil {
		t.Fatal(err)
	}
	last, err := log.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	result.first = first
	for i := first; i <= min(last, upTo); i++ {
		var entry raft.Log
		if err := log.GetLog(i, &entry); err != nil {
			t.Fatalf("entry %d of %s: %v", i, path, err)
		}
		result.entries[i] = &entry
	}
	if last < upTo && result.snapshot < upTo {
		t.Errorf("the log in %s ends at %d, and %d was applied", path, last, upTo)
	}
	return result
}

func (l *diskLog) readSnapshot(t *testing.T, d *store.Dir) {
	t.Helper()
	snapshots, err := d.Snapshots()
	if err != nil {
		t.Fatal(err)
	}
	all, err := snapshots.List()
	if err != nil {
		t.Fatal(err)
	}
	if len(all) == 0 {
		return
	}
	meta, content, err := snapshots.Open(all[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	defer content.Close()
	var b bytes.Buffer
	if _, err := b.ReadFrom(content); err != nil {
		t.Fatal(err)
	}
	l.snapshot, l.state = meta.Index, b.Bytes()
}

// apply replays the entries and checks the state's invariants after each one. It also checks mutual exclusion and
// that tokens increase.
func (r *logReplay) apply(t *testing.T, l *diskLog, upTo uint64) {
	t.Helper()
	state, next := lease.New(), uint64(1)
	if l.first > 1 {
		var err error
		if state, err = lease.Restore(bytes.NewReader(l.state)); err != nil {
			t.Fatal(err)
		}
		next = l.snapshot + 1
	}
	m := holderModel{logReplay: r, holders: map[string]lease.Token{}, fromStart: l.first <= 1}
	for ; next <= upTo; next++ {
		log := l.entries[next]
		switch {
		case log == nil:
			t.Fatalf("no entry %d in a log that starts at %d, with a snapshot of %d", next, l.first, l.snapshot)
		case log.Type != raft.LogCommand:
			continue
		}
		e, err := lease.DecodeEntry(log.Data)
		if err != nil {
			t.Fatalf("entry %d: %v", next, err)
		}
		_, events := state.Apply(next, log.Term, e)
		r.entries++
		if err := state.CheckInvariants(); err != nil {
			t.Fatalf("after entry %d: %v", next, err)
		}
		for i := range events {
			m.applyEvent(next, &events[i])
		}
	}
}

// holderModel tracks the holder of each resource using only events.
type holderModel struct {
	*logReplay
	last      lease.Token
	holders   map[string]lease.Token
	fromStart bool // the replay starts at index 1, so every grant is seen
}

// sharedLockName is the only lock that the membership tests acquire in shared mode; see seedState.
const sharedLockName = "locks/readers"

func fullName(e *lease.Event) string {
	if e.Kind == lease.KindElection {
		return "elections/" + e.Name
	}
	return "locks/" + e.Name
}

func (m *holderModel) applyEvent(index uint64, e *lease.Event) {
	name := fullName(e)
	switch e.Type {
	case lease.EventGranted:
		if other := m.holders[name]; other != 0 && name != sharedLockName {
			m.addViolation("%s: at index %d token %d was granted while %d held it", name, index, e.Token, other)
		}
		if m.last == 0 && !m.fromStart {
			m.snapshotToken = e.Token - 1
		}
		if e.Token <= m.last {
			m.addViolation("%s: at index %d token %d was granted after %d", name, index, e.Token, m.last)
		}
		m.last, m.holders[name] = e.Token, e.Token
		m.granted[e.Token] = *e
	case lease.EventReleased, lease.EventExpired, lease.EventDisconnected, lease.EventClientSilent, lease.EventForceReleased:
		if m.fromStart && m.holders[name] != e.Token && name != sharedLockName {
			m.addViolation("%s: at index %d token %d was freed, but the holder was %d", name, index, e.Token, m.holders[name])
		}
		delete(m.holders, name)
		m.ended[e.Token] = *e
	}
}

// checkAgainstLog checks that everything acknowledged to clients is in the log.
func (tr *traffic) checkAgainstLog(r *logReplay) {
	tr.h.violations = append(tr.h.violations, r.violations...)
	for _, g := range tr.h.grants {
		tr.checkGrantInLog(r, g.name, g.lease, g.token)
	}
	for _, s := range tr.steadyHolders {
		tr.checkGrantInLog(r, s.path[len("/v1/"):], s.lease, s.token)
		if end, ended := r.ended[lease.Token(s.token)]; ended {
			tr.addViolation("%s was held throughout, but the log shows token %d freed: %v", s.path, s.token, end.Type)
		}
	}
	for _, k := range tr.durabilityClients {
		for _, lock := range k.locks {
			tr.checkGrantInLog(r, "locks/"+lock.name, lock.lease, lock.token)
			end, ended := r.ended[lease.Token(lock.token)]
			if lease.Token(lock.token) > r.snapshotToken && (ended != lock.released || ended && end.Type != lease.EventReleased) {
				tr.addViolation("%s: token %d was released: %v; freed in the log: %v %v", lock.name, lock.token, lock.released, ended,
					end.Type)
			}
		}
	}
}

// checkGrantInLog checks that a grant is in the log, unless it predates the replayed entries.
func (tr *traffic) checkGrantInLog(r *logReplay, name, id string, token uint64) {
	if lease.Token(token) <= r.snapshotToken {
		return
	}
	e, ok := r.granted[lease.Token(token)]
	if !ok || fullName(&e) != name || e.Lease != lease.ID(id) {
		tr.addViolation("%s: token %d was acknowledged to lease %s; the log has %s, lease %s", name, token, id, fullName(&e),
			e.Lease)
	}
}
