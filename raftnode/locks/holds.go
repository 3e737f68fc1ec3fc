package locks

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/internal/replica"
)

// holdSet has the open holds of a sidecar. It is safe for concurrent use.
type holdSet struct {
	mu     sync.Mutex
	byKey  map[replica.Key][]*hold
	losses []Loss // the latest, the oldest first. Ago is the time of the loss, by the boot clock
}

func (s *holdSet) add(h *hold) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := h.acquisition.key
	s.byKey[key] = append(s.byKey[key], h)
}

func (s *holdSet) remove(h *hold) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := h.acquisition.key
	rest := slices.DeleteFunc(s.byKey[key], func(one *hold) bool { return one == h })
	if s.byKey[key] = rest; len(rest) == 0 {
		delete(s.byKey, key)
	}
}

// has reports whether there is an open hold of a lease at a name.
func (s *holdSet) has(key replica.Key) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.byKey[key]) > 0
}

func (s *holdSet) list() (all []*hold) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, some := range s.byKey {
		all = append(all, some...)
	}
	return all
}

// LoseAll ends every leadership and every hold of this sidecar, without asking the group.
func (s *Service) LoseAll(reason LostReason) {
	s.cfg.Leaderships.endIf(s.cfg.Boot(), func(candidate, leadership) bool { return true })
	for _, h := range s.holds.list() {
		h.lose(reason)
	}
}

// HoldCounts are the numbers of open holds of this sidecar.
type HoldCounts struct {
	Waiting, Holding int
	Jeopardy         int // holding, but not renewed although half of the TTL has passed
}

// Holds counts the open holds of this sidecar.
func (s *Service) Holds() (c HoldCounts) {
	for _, l := range s.renewer.leases() {
		switch k := l.describe(); {
		case k.Request || k.Standing == lease.Absent:
		case k.Standing == lease.Waiting:
			c.Waiting++
		case k.Jeopardy():
			c.Jeopardy++
		default:
			c.Holding++
		}
	}
	return c
}

// Keeping describes a place at a name that this sidecar keeps for a connected client. It shows
// operators which clients depend on this process. It has no lease ID.
type Keeping struct {
	Space   lease.Space
	Name    string
	Owner   string
	Request bool // for a waiting request; otherwise for a hold
	HoldState
}

// KeepsAny reports whether Keeps would list anything.
func (s *Service) KeepsAny() bool {
	s.renewer.mu.Lock()
	defer s.renewer.mu.Unlock()
	return len(s.renewer.all) > 0
}

// Keeps lists what this sidecar keeps for clients that are connected to it, by name. It sends no
// request.
func (s *Service) Keeps() []Keeping {
	var all []Keeping
	for _, l := range s.renewer.leases() {
		k := l.describe()
		if k.Standing == lease.Absent { // a hold that was lost since
			continue
		}
		for _, name := range l.names {
			k.Name = name
			all = append(all, k)
		}
	}
	slices.SortFunc(all, func(a, b Keeping) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Space, b.Space), -cmp.Compare(a.Standing, b.Standing),
			cmp.Compare(a.Position, b.Position), cmp.Compare(a.Token, b.Token), cmp.Compare(a.Owner, b.Owner))
	})
	return all
}

// describeRequest returns a function that describes a waiting request as it was when the wait
// began. A request is answered as soon as that changes.
func (s *Service) describeRequest(c *lease.Command, out Outcome) func() Keeping {
	k := Keeping{c.Space, c.Name, out.Owner, true,
		HoldState{Standing: out.Standing, Position: out.Position, Token: out.Token, TTL: out.TTL}}
	return func() Keeping {
		now := k
		if now.Standing == lease.Holding {
			now.ValidFor = s.validFor(out.until)
		}
		return now
	}
}

// Loss is a lock or leadership that a client of this sidecar lost with a hold. The log does not
// show all losses. While no Raft leader can be reached, a hold is lost at its safe deadline,
// although its lease may remain valid for a while.
type Loss struct {
	Space  lease.Space
	Name   string
	Owner  string
	Token  lease.Token
	Reason LostReason
	Why    string        // the reason given with a forced release, or why this sidecar did not renew the lease
	Doubt  lease.Code    // why the last renewal failed; OK if it did not
	Ago    time.Duration // by this machine's clock
}

// MaxLosses is the number of losses that a sidecar remembers since its start. It keeps the latest.
const MaxLosses = 100

func (s *holdSet) addLoss(l Loss) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.losses = append(s.losses[max(0, len(s.losses)+1-MaxLosses):], l)
}

// Losses lists what the holds of this sidecar have lost, the latest first. It sends no request.
func (s *Service) Losses() []Loss {
	s.Keeps() // a hold whose deadline has passed records its loss when it is looked at
	s.holds.mu.Lock()
	all := slices.Clone(s.holds.losses)
	s.holds.mu.Unlock()
	slices.Reverse(all)
	now := s.cfg.Boot()
	for i := range all {
		all[i].Ago = now - all[i].Ago
	}
	return all
}
