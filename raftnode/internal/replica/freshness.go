package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// freshness records the last time at which this replica had applied everything that the Raft leader
// had applied. Its times are those of the boot clock, which counts suspended time.
type freshness struct {
	mu      sync.Mutex
	known   bool // at is valid: the replica has caught up since raft was started
	at      time.Duration
	asked   time.Duration // when this node asked for the newest answer that the replica has not reached yet
	applied uint64        // by the Raft leader, in that answer
	first   time.Duration // value of asked after the first answer
}

// reached records the index that this replica has applied, and returns the time; false if there is
// none.
func (f *freshness) reached(applied uint64) (at time.Duration, known bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.asked != 0 && applied >= f.applied {
		f.note(f.asked)
	}
	return f.at, f.known
}

// led records that this node was Raft leader until a time.
func (f *freshness) led(until time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.note(until)
}

// note records a time, unless a later one is known. The caller holds the lock.
func (f *freshness) note(at time.Duration) {
	if !f.known || at > f.at {
		f.known, f.at = true, at
	}
}

// heard records an answer of the Raft leader.
func (f *freshness) heard(asked time.Duration, leaderApplied uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.asked == 0 {
		f.first = asked
	}
	if f.asked == 0 || asked > f.asked {
		f.asked, f.applied = asked, leaderApplied
	}
}

// target returns the leader's applied index according to its latest response, and the time of its first one.
// heard is false if no leader has responded yet.
func (f *freshness) target() (applied uint64, since time.Duration, heard bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.applied, f.first, f.asked != 0
}

// since returns a time that is as long ago as that of the boot clock.
func (r *Replica) since(boot time.Duration) time.Time {
	return time.Now().Add(boot - r.cfg.Clock.Boot())
}

// FreshAt returns the last time at which this replica had all committed entries. It returns the
// zero time if the node is an agent, or has not caught up since raft was started.
func (r *Replica) FreshAt() time.Time {
	if r.Leading() != nil {
		return r.MajorityContact()
	}
	m := r.Member() // read before the applied index, which a restart of raft resets
	if m == nil {
		return time.Time{}
	}
	at, known := m.fresh.reached(r.Applied())
	if !known {
		return time.Time{}
	}
	return r.since(at)
}

// Heard records that the Raft leader led at a time of the boot clock, and had applied the log up to
// an index.
func (r *Replica) Heard(at time.Duration, applied uint64) {
	if m := r.Member(); m != nil {
		m.fresh.reached(r.Applied())
		m.fresh.heard(at, applied)
		m.fresh.reached(r.Applied())
	}
}

// MajorityContact returns the last time at which a majority of voters is known to have followed
// this Raft leader. It returns the zero time if that is not known.
func (r *Replica) MajorityContact() time.Time {
	if at, known := r.majorityContact(); known {
		return r.since(at)
	}
	return time.Time{}
}

// majorityContact returns the same by the boot clock; false if it is not known.
func (r *Replica) majorityContact() (at time.Duration, known bool) {
	m := r.Member()
	if m == nil {
		return 0, false
	}
	var contacts []time.Duration
	voters := 0
	c, _ := m.Configuration()
	for _, s := range c.Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if s.ID == r.cfg.ID {
			contacts = append(contacts, r.cfg.Clock.Boot())
		} else if at, ok := r.answered.Load(s.ID); ok {
			contacts = append(contacts, at.(time.Duration))
		}
	}
	majority := voters/2 + 1
	if len(contacts) < majority {
		return 0, false
	}
	slices.Sort(contacts)
	return contacts[len(contacts)-majority], true
}
