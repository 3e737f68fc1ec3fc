package lease

import (
	"cmp"
	"encoding/binary"
	"math"

	"github.com/tidwall/btree"
)

// release releases a lock, resigns from an election, or leaves the queue. It is idempotent: a repeated release
// returns the same result and has no effect. A release never affects a newer grant, because the request specifies the
// lease and, for an explicit lease, the token.
func (s *applier) release(c *Command) Result {
	r, alive := s.lease(c.Lease)
	if !alive {
		return s.releaseEndedLease(c, &r.end)
	}
	cl, ok := s.findClaim(&r, resourceKey{c.Space, c.Name})
	if !ok || c.Token != 0 && c.Token != cl.token {
		return s.releaseEarlierGrant(&r, &cl, c)
	}
	if r.explicit && c.Token == 0 && cl.state() == Holding {
		return Result{Code: TokenRequired, Param: "token"}
	}
	if c.NotStarted || c.ExitCode != nil {
		if c.NotStarted {
			cl.attempts, cl.notified = nil, false // the client has confirmed that no work ran under the grant
		}
		s.endRound(&cl, c.ExitCode)
		s.claims.Set(cl.id, cl)
	}
	result := s.claimResult(&r, &cl)
	result.State, result.Remaining, result.Position = Absent, 0, 0
	s.endClaimOrLease(r, cl, Released, "")
	return result
}

// releaseEarlierGrant handles the release of an earlier grant that the lease has already released or lost. It does
// not modify cl, the lease's current claim on the resource, which may be a newer grant or a waiter.
func (s *applier) releaseEarlierGrant(r *leaseRecord, cl *claim, c *Command) Result {
	revoked, found := s.findRevokedClaim(c)
	switch {
	case found && c.Token == 0:
		return Result{Code: TokenRequired, Param: "token"}
	case found: // the former holder has stopped its work
		s.addTombstone(hashGrant(r.id, revoked.name, revoked.token), Released, revoked.token, revoked.keyName)
		s.freeWithSiblings(&revoked)
		return Result{Lease: r.id, Owner: revoked.owner, Token: revoked.token}
	case c.Token != 0 && s.tombstones.find(hashGrant(r.id, c.Name, c.Token)) != nil:
		return Result{Lease: r.id, Owner: r.owner, Token: c.Token}
	case cl.id != 0:
		return Result{Code: StaleToken, Param: "token", Token: cl.token}
	}
	return s.notHolderResult(r, c)
}

// releaseEndedLease handles a release by a lease that has ended. A repeated release succeeds. A revoked claim may
// outlive its lease's tombstone.
func (s *applier) releaseEndedLease(c *Command, e *leaseEnd) Result {
	if revoked, found := s.findRevokedClaim(c); found {
		if e.reason != Released { // make repeated releases succeed, whatever ended the lease
			s.addTombstone(hashLease(c.Lease), Released, revoked.token, revoked.keyName)
		}
		s.freeWithSiblings(&revoked)
		return Result{Lease: c.Lease, Owner: revoked.owner, Token: revoked.token, Reason: Released}
	}
	if e.reason == Released {
		return Result{Lease: c.Lease, Token: e.token, Reason: Released}
	}
	return s.leaseEndedResult(e)
}

// forceRelease revokes the grant with the given token. Only administrators may omit the lease. Further renewals by
// the former holder are rejected. Because the former holder may still believe that it holds the resource, the
// resource becomes free only when that holder releases it or its old deadline passes. With Immediate, the resource is
// freed immediately.
func (s *applier) forceRelease(c *Command) Result {
	cl := s.holderByToken(resourceKey{c.Space, c.Name}, c.Token)
	if cl.id == 0 || c.Lease != "" && c.Lease != cl.lease {
		return Result{Code: StaleToken, Param: "token"}
	}
	if c.IfIndex != nil && *c.IfIndex != s.IndexOf(c.Space, c.Name) {
		return Result{Code: VersionMismatch, Param: "index"}
	}
	_, hadValue := s.values.rows.Get(c.Name)
	until := cl.expiresAt
	if cl.endReason == NotEnded {
		r, _ := s.leases.Get(cl.lease)
		until = cl.effectiveDeadline(&r)
		s.endClaimOrLease(r, cl, ForceReleased, c.Message)
	}
	if _, found := s.values.rows.Get(c.Name); found && c.DeleteValue {
		s.deleteValue(&claim{name: c.Name, via: s.nodeOf(c.Session)})
	}
	if c.Immediate {
		until = 0
		s.freeWithSiblings(&cl)
	}
	return Result{Owner: cl.owner, Token: cl.token, FreeIn: max(0, until.Sub(s.clock)),
		Deleted: hadValue && c.DeleteValue}
}

// reclaim frees a lock that is blocked only by a revoked claim of the command's own lease, so that the lease can
// acquire it again. It does nothing if there are waiters or other holders. If the acquire would exceed a limit,
// reclaim returns the rejection and the lock stays blocked.
func (s *applier) reclaim(c *Command, r *leaseRecord) Result {
	revoked, found := s.findRevokedClaim(c)
	if res := s.resource(resourceKey{c.Space, c.Name}); !found || res.waiting > 0 || res.holders > 1 {
		return Result{}
	}
	probe, next := *c, claim{name: c.Name, owner: r.owner, value: c.Value, metadata: c.Metadata}
	if probe.Quota > 0 && revoked.keyName == c.KeyName {
		probe.Quota++ // the revoked claim still counts toward the quota
	}
	if rejected, full := s.checkQuota(&probe, false, next.bytes()); full {
		return rejected
	}
	s.freeClaim(revoked.id)
	return Result{}
}

// revokedClaim is an index entry for a claim that still blocks its resource after a forced release. The index is
// derived from the claims. It can be large, so it stores only hashes of the lease ID and of the resource key.
type revokedClaim struct {
	lease, name uint64
	claim       uint64
}

func newRevokedSet() *btree.BTreeG[revokedClaim] {
	less := func(a, b revokedClaim) bool {
		return cmp.Or(cmp.Compare(a.lease, b.lease), cmp.Compare(a.name, b.name), cmp.Compare(a.claim, b.claim)) < 0
	}
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}

// revokedKey returns the claim's entry in the index of revoked claims. SHA-256 prevents clients from choosing lease
// IDs or names with colliding hashes.
func (cl *claim) revokedKey() revokedClaim {
	hash := func(id ID) uint64 {
		sum := hashLease(id)
		return binary.BigEndian.Uint64(sum[:])
	}
	return revokedClaim{hash(cl.lease), hash(ID(cl.name)) + uint64(cl.space), cl.id}
}

// findRevokedClaim returns a revoked claim of the command's lease on the command's resource, if one remains. It
// returns the claim with the command's token or, if the command has no token, the most recent one.
func (s *writer) findRevokedClaim(c *Command) (cl claim, found bool) {
	if c.Token != 0 {
		cl = s.holderByToken(resourceKey{c.Space, c.Name}, c.Token)
		return cl, cl.lease == c.Lease && cl.endReason != NotEnded
	}
	last := (&claim{lease: c.Lease, space: c.Space, name: c.Name, id: math.MaxUint64}).revokedKey()
	s.revoked.Descend(last, func(next revokedClaim) bool {
		cl, _ = s.claims.Get(next.claim)
		found = cl.lease == c.Lease && cl.name == c.Name && cl.space == c.Space
		return !found && next.lease == last.lease && next.name == last.name
	})
	return cl, found
}

// lastRevokedClaim returns the most recently revoked claim of a lease, if any remains.
func (t *tables) lastRevokedClaim(id ID) (cl claim, found bool) {
	if t.revoked.Len() == 0 {
		return cl, false
	}
	first := revokedClaim{lease: (&claim{lease: id}).revokedKey().lease}
	t.revoked.Ascend(first, func(next revokedClaim) bool {
		if next.lease != first.lease {
			return false
		}
		other, _ := t.claims.Get(next.claim)
		if other.lease == id && cmp.Or(cmp.Compare(other.endedAt, cl.endedAt), cmp.Compare(other.id, cl.id)) > 0 {
			cl, found = other, true
		}
		return true
	})
	return cl, found
}

// notHolderResult returns the result for a command about a resource on which the lease has no claim.
func (s *writer) notHolderResult(r *leaseRecord, c *Command) Result {
	if !r.explicit {
		return leaseMismatch(DetailOtherResource)
	}
	result := Result{Code: NotHolder, Lease: r.id}
	if revoked, found := s.findRevokedClaim(c); found {
		result.Reason, result.Message = revoked.endReason, revoked.message
	}
	return result
}
