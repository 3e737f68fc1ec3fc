package locks

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sidelock/sidelock/lease"
)

const (
	// MaxLocalElections limits the result of [Service.LocalElections], because clients choose the names.
	MaxLocalElections = 100
	// maxCampaignsPerElection bounds the memory for one election. A sidecar normally has one candidate in it.
	maxCampaignsPerElection = 16
)

// campaignSet remembers which candidates have recently campaigned or renewed through this sidecar. It is only for
// metrics, and does not know who leads. Times are in boot time. It is safe for concurrent use.
type campaignSet struct {
	mu             sync.Mutex
	expiresAt      map[candidate]time.Duration
	byElection     candidateIndex[string]
	byLease        candidateIndex[lease.ID]
	lastSweep      time.Duration
	truncatedUntil time.Duration // when the last campaign that did not fit expires
}

func newCampaignSet() *campaignSet {
	return &campaignSet{
		expiresAt:  map[candidate]time.Duration{},
		byElection: candidateIndex[string]{},
		byLease:    candidateIndex[lease.ID]{},
	}
}

// LocalElections returns the elections in which a candidate has campaigned or renewed through this sidecar within its
// TTL, in no particular order. It does not contact the cluster, and is safe for concurrent use.
//
// It returns at most [MaxLocalElections] names, and reports whether there may be more. A new election never displaces
// another, but takes a free slot at its next campaign or renewal.
func (s *Service) LocalElections() (names []string, truncated bool) {
	cs, now := s.campaigns, s.cfg.BootTime()
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.removeExpiredLocked(now)
	return slices.Collect(maps.Keys(cs.byElection)), now < cs.truncatedUntil
}

// recordResult updates the set from the result of a command.
func (cs *campaignSet) recordResult(c *lease.Command, out *TimedResult) {
	if out.Code != lease.OK {
		return
	}
	switch isElection := c.Kind == lease.KindElection; {
	case isElection && (c.Op == lease.OpAcquire || c.Op == lease.OpRenew):
		cs.add(candidate{c.Name, c.Lease}, out.sentAt, out.TTL)
	case isElection && c.Op == lease.OpRelease, c.Op == lease.OpRevokeLease:
		cs.remove(c.Name, c.Lease)
	}
	for _, lead := range out.Leaderships {
		if lead.Name != "" {
			cs.add(candidate{lead.Name, c.Lease}, out.sentAt, out.TTL)
		}
	}
	if c.Op == lease.OpRenewLease || c.Op == lease.OpCreateLease || c.Op == lease.OpRenew && c.Lease.IsExplicit() {
		cs.extendLease(c.Lease, out.sentAt+out.TTL)
	}
}

// recordConnected records that a hold or a long poll is still open, even if its renewals fail.
func (cs *campaignSet) recordConnected(l *trackedLease, now time.Duration) {
	if l.renewal.Kind == lease.KindElection {
		cs.add(candidate{l.renewal.Name, l.renewal.Lease}, now, l.ttl)
	}
}

func (cs *campaignSet) add(c candidate, now, ttl time.Duration) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if now-cs.lastSweep >= cacheSweepInterval {
		cs.removeExpiredLocked(now)
	}
	if _, known := cs.expiresAt[c]; !known {
		switch others := cs.byElection[c.election]; {
		case len(others) == 0 && len(cs.byElection) >= MaxLocalElections:
			cs.truncatedUntil = max(cs.truncatedUntil, now+ttl)
			return
		case len(others) >= maxCampaignsPerElection:
			byExpiry := func(a, b candidate) int { return cmp.Compare(cs.expiresAt[a], cs.expiresAt[b]) }
			cs.deleteLocked(slices.MinFunc(others, byExpiry))
		}
		cs.byElection[c.election] = append(cs.byElection[c.election], c)
		cs.byLease[c.leaseID] = append(cs.byLease[c.leaseID], c)
	}
	cs.expiresAt[c] = max(cs.expiresAt[c], now+ttl)
}

// extendLease extends the known campaigns of a lease. The result of its renewal does not name those of a standby.
func (cs *campaignSet) extendLease(id lease.ID, until time.Duration) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, c := range cs.byLease[id] {
		cs.expiresAt[c] = max(cs.expiresAt[c], until)
	}
}

// remove removes a lease's campaign in an election. An empty name matches every election.
func (cs *campaignSet) remove(election string, id lease.ID) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, c := range slices.Clone(cs.byLease[id]) {
		if election == "" || election == c.election {
			cs.deleteLocked(c)
		}
	}
}

func (cs *campaignSet) removeExpiredLocked(now time.Duration) {
	cs.lastSweep = now
	for c, at := range cs.expiresAt {
		if at <= now {
			cs.deleteLocked(c)
		}
	}
}

func (cs *campaignSet) deleteLocked(c candidate) {
	delete(cs.expiresAt, c)
	cs.byElection.remove(c.election, c)
	cs.byLease.remove(c.leaseID, c)
}
