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
	campaigns      map[candidate]campaignActivity
	byElection     candidateIndex[string]
	byLease        candidateIndex[lease.ID]
	lastSweep      time.Duration
	truncatedUntil time.Duration // when the last campaign that did not fit expires
}

type campaignActivity struct{ lastSeenAt, ttl time.Duration }

func (a campaignActivity) expiresAt() time.Duration { return a.lastSeenAt + a.ttl }

func newCampaignSet() *campaignSet {
	return &campaignSet{
		campaigns:  map[candidate]campaignActivity{},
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

func isCampaign(c *lease.Command) bool {
	return c.Op == lease.OpAcquire && c.Kind == lease.KindElection
}

func isCampaignOrRenewal(c *lease.Command) bool {
	return isCampaign(c) || c.Op == lease.OpRenew || c.Op == lease.OpRenewLease || c.Op == lease.OpCreateLease
}

// beginRequest keeps the campaigns of a command's lease until endRequest. Without a quorum, that can outlast their TTL.
func (cs *campaignSet) beginRequest(c *lease.Command, now time.Duration) {
	if isCampaignOrRenewal(c) {
		cs.extendLease(c.Lease, now+maxResponseDelay)
	}
}

// endRequest records the outcome of a command. A candidate that keeps trying during an outage stays in the set.
func (cs *campaignSet) endRequest(c *lease.Command, out *TimedResult, err error, now time.Duration) {
	ttl := c.TTL // only a default if the lease exists
	if isCampaignOrRenewal(c) {
		ttl = cmp.Or(cs.extendLease(c.Lease, now), ttl)
	}
	if err == nil {
		cs.recordResult(c, out)
	} else if isCampaign(c) {
		cs.add(candidate{c.Name, c.Lease}, now, ttl)
	}
}

// recordResult updates the set from the result of a command.
func (cs *campaignSet) recordResult(c *lease.Command, out *TimedResult) {
	switch isElection := c.Kind == lease.KindElection; {
	case out.Code == lease.LeaseEnded:
		cs.remove("", c.Lease)
	case out.Code != lease.OK:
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
	if _, known := cs.campaigns[c]; !known {
		switch others := cs.byElection[c.election]; {
		case len(others) == 0 && len(cs.byElection) >= MaxLocalElections:
			cs.truncatedUntil = max(cs.truncatedUntil, now+ttl)
			return
		case len(others) >= maxCampaignsPerElection:
			byExpiry := func(a, b candidate) int { return cmp.Compare(cs.campaigns[a].expiresAt(), cs.campaigns[b].expiresAt()) }
			cs.deleteLocked(slices.MinFunc(others, byExpiry))
		}
		cs.byElection[c.election] = append(cs.byElection[c.election], c)
		cs.byLease[c.leaseID] = append(cs.byLease[c.leaseID], c)
	}
	cs.campaigns[c] = campaignActivity{max(cs.campaigns[c].lastSeenAt, now), ttl}
}

// extendLease extends the known campaigns of a lease, because the result of its renewal does not name those of a
// standby. It returns their TTL, or 0 if there are none.
func (cs *campaignSet) extendLease(id lease.ID, seenAt time.Duration) (ttl time.Duration) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, c := range cs.byLease[id] {
		ttl = cs.campaigns[c].ttl
		cs.campaigns[c] = campaignActivity{seenAt, ttl}
	}
	return ttl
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
	for c, activity := range cs.campaigns {
		if activity.expiresAt() <= now {
			cs.deleteLocked(c)
		}
	}
}

func (cs *campaignSet) deleteLocked(c candidate) {
	delete(cs.campaigns, c)
	cs.byElection.remove(c.election, c)
	cs.byLease.remove(c.leaseID, c)
}
