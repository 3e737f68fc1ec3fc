package apierr

import (
	"cmp"
	"fmt"

	"github.com/sidelock/sidelock/lease"
)

// rejectionMessage explains a rejection by the state machine in more detail than its code does. It returns "" if
// there is nothing to add.
func rejectionMessage(p *Problem) string {
	r := p.Result
	if r == nil {
		return ""
	}
	if r.Code == lease.NoSuccessor {
		return noSuccessorMessages[r.Detail]
	}
	return cmp.Or(rejectionDetailMessage(r), rejectionCodeMessage(p))
}

// rejectionDetailMessage explains r.Detail. It returns "" if the detail has no message of its own.
func rejectionDetailMessage(r *lease.Result) string {
	switch r.Detail {
	case lease.DetailTokenAheadOfClock:
		return "last_token is more than a day ahead of the Raft leader's clock, and the token counter can never be " +
			"lowered again; check the clock and the backup's origin, then pass force=true"
	case lease.DetailLeaseForOtherResource:
		return "this lease belongs to another name; to hold several names, create a lease with POST /v1/leases"
	case lease.DetailImplicitLeaseRequired:
		return "holds and multi-lock requests require their own lease, not one created with POST /v1/leases"
	case lease.DetailUnknownExplicitLease:
		return "explicit lease not found; it has ended or was never created; stop the work that relied on it, " +
			"and create a lease with a new ID with POST /v1/leases"
	case lease.DetailMaxClaims:
		return fmt.Sprintf("a lease can hold or wait for at most %d names; create another lease", lease.MaxClaimsPerLease)
	case lease.DetailMaxLeases, lease.DetailMaxBytes:
		return "the cluster has reached its limit of " + lease.DescribeClusterLimit(r.Detail, r.ExceededLimit)
	case lease.DetailMaxTombstones:
		return "the cluster has reached its limit of " + lease.DescribeClusterLimit(r.Detail, r.ExceededLimit) +
			"; retry later, or use one lease for many locks"
	case lease.DetailAPIKeyTombstoneQuota:
		return "too many leases of this API key were released or expired in the last minute; " +
			"retry later, or use one lease for many locks"
	case lease.DetailAPIKeyLeaseShare:
		return "this API key has used up its share of the cluster's capacity for leases; " +
			"release some, or raise the capacity with `sidelock limits`"
	case lease.DetailAPIKeyRoundQuota:
		return "this API key has used too many locks for rounds, which are retained for 400 days each; " +
			"use one lock for all rounds of a job, and free the others with `sidelock jobs forget`"
	case lease.DetailMaxRoundHistories:
		return fmt.Sprintf("the cluster has reached its limit of %d locks with rounds, which are retained for 400 days each; "+
			"use one lock for all rounds of a job, and free the others with `sidelock jobs forget`", r.ExceededLimit)
	case lease.DetailScheduleMismatch:
		return "this lock's rounds have a different schedule; use one lock per job and the same schedule on every host, " +
			"or pass previous_schedule to change it"
	case lease.DetailJobMismatch:
		return "this round was started by a different job; use one lock per job, and the same value of job on every host"
	case lease.DetailRoundRepeated:
		return "this host has already started this round, and retry_window has passed; " +
			"check that the schedule and its time zone are those of the scheduler"
	case lease.DetailRoundForgotten:
		return fmt.Sprintf("this round is older than the %d that the lock remembers, so it may have run already; check this "+
			"host's clock, or run `sidelock jobs forget` if those rounds came from a clock that was ahead", lease.MaxRetainedRounds)
	case lease.DetailUnknownRound:
		return "this lock has no such round to rerun; GET the lock for the name of its latest round"
	case lease.DetailValueHeld:
		return "request was not applied: a lock or election with this name is held, and only a holder may change its " +
			"value; pass the token of your grant, or wait until the name is free"
	case lease.DetailValueDeleted:
		return fmt.Sprintf("the value was deleted during this grant, so this write was rejected as a possible "+
			"delayed duplicate; to write a new value, pass version=%d", r.ValueVersion)
	case lease.DetailAPIKeyValueQuota:
		return "this API key's values have used up its share of the storage; delete unused values"
	}
	return ""
}

// rejectionCodeMessage explains the result's code using the other fields of the result. It returns "" if they add
// nothing.
func rejectionCodeMessage(p *Problem) string {
	r := p.Result
	name := "the lock"
	if r.UnavailableNameIndex < len(p.LockNames) {
		name = p.LockNames[r.UnavailableNameIndex]
	}
	switch invalid := r.Code == lease.InvalidRequest; {
	case r.Code == lease.LockHeld && len(r.Holders) == 0:
		return name + " is free, but an earlier multi-lock request is queued for it"
	case r.Code == lease.LockHeld && len(p.LockNames) > 1:
		return name + " is held, and the request must acquire all of its locks atomically"
	case r.Code == lease.Forbidden && r.InvalidParam == "lease":
		return "the lease was created or is used with other API key prefixes; create a new lease with this key"
	case r.Code == lease.Forbidden: // the caller may not learn the other names
		return "nothing was released, because the same grant or lease includes names outside the API key's prefixes; " +
			"use a key that covers all of them"
	case r.Code == lease.NotHolder && r.State == lease.ClaimWaiting:
		return "this lease is still queued"
	case r.Code == lease.StaleToken && r.Token != 0:
		return "this lease holds the name under a different token, or is queued for it"
	case r.Code == lease.VersionMismatch && r.ValueVersion == 0:
		return "request was not applied: the lock currently has no value; pass version=0 to create one"
	case r.Code == lease.VersionMismatch:
		return fmt.Sprintf("request was not applied: the value is now at version %d; read it again before retrying",
			r.ValueVersion)
	case r.Code == lease.ValueQuotaExceeded:
		return fmt.Sprintf("lock values are limited to %d bytes in total; delete unused values, "+
			"or raise max_state_mib (values may use a quarter of it)", r.ExceededLimit)
	case len(p.LockNames) > 1 && invalid && r.InvalidParam == "limit":
		return "multi-lock requests are always exclusive; omit " + r.InvalidParam
	case invalid && r.InvalidParam == "round":
		return "a round requires a single exclusive lock; omit names, limit and mode"
	case invalid && r.MinTTL > 0:
		return fmt.Sprintf("ttl must be at least %v in this cluster", r.MinTTL)
	case r.Code == lease.LeaseMismatch && r.InvalidParam == "limit":
		return "this lease already holds or waits for the lock with a different limit or mode; " +
			"a request without either is exclusive"
	case r.Code == lease.LeaseMismatch && r.InvalidParam == "ttl":
		return "this lease was created with a different ttl, which cannot be changed; omit ttl, or pass the original value"
	case r.Code == lease.LeaseMismatch && r.InvalidParam != "":
		return "this lease was created with a different " + r.InvalidParam
	case r.Code == lease.LeaseEnded && (r.EndReason == lease.ReasonForceReleased || r.EndReason == lease.ReasonTransferred):
		return "this lease was revoked; stop the work that relied on it, release whatever it still blocks, " +
			"and acquire again with a new lease ID or without one"
	case r.Code == lease.LeaseEnded && r.EndReason == lease.NotEnded:
		return "lease not found; it never existed, or it expired or was released long ago; " +
			errorCodeTable[lease.LeaseEnded].hint
	}
	return ""
}

// noSuccessorMessages explains each cause of the code no_successor.
var noSuccessorMessages = map[lease.RejectionDetail]string{
	lease.DetailNoStandby:         "the leader is the only candidate; start another candidate first",
	lease.DetailUnknownSuccessor:  "no standby has this owner; choose one of the election's standbys",
	lease.DetailSuccessorIsLeader: "this owner is already the leader",
	lease.DetailAmbiguousSuccessor: "several standbys have this owner; give each candidate its own owner, " +
		"or do not name a successor",
	lease.DetailSuccessorUnresponsive: fmt.Sprintf("every standby that could take over is overdue or unreachable; "+
		"a successor must have a reachable sidecar, and must have been heard from within the last %v "+
		"and within two thirds of its TTL. If a standby renews its own lease, renew it first: "+
		"send PUT to the election with its lease ID and wait=5m, and repeat the transfer while that request is waiting", lease.MaxSuccessorSilence),
}
