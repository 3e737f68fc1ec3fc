package lease

import (
	"encoding/binary"
	"time"
)

// A round is one occurrence of a recurring job, such as tonight's backup. A request identifies its round by a name,
// which is only compared for equality. Each grant of the lock for that round is one attempt at it. The lock is granted
// for a round until an attempt succeeds or the request's maximum number of attempts is used up. The log entry that
// grants the lock also makes this decision, so there is no race between the check and the grant.
//
// A running attempt is stored in the holder's claim, and is added to the round history only when the grant is over. If
// the grant was never reported to a client, the job cannot have started, and the attempt is discarded instead.

// MaxRetainedRounds is the number of rounds whose outcome is retained for each lock.
const MaxRetainedRounds = 16

// RoundHistoryTTL is how long a lock's round history is retained after its last round, in cluster time. It is long
// enough for a yearly job.
const RoundHistoryTTL = 400 * 24 * time.Hour

// RoundRequest identifies the round for which a lock is requested.
type RoundRequest struct {
	Name            string
	MaxAttempts     uint32 // maximum number of attempts at the round; 0 means 1
	NextRunAtMicros int64  // when the next round is due, in Unix microseconds; for display only
}

func (q *RoundRequest) name() string {
	if q == nil {
		return ""
	}
	return q.Name
}

// RoundState is the state of a round: running, or the outcome of its last attempt.
type RoundState uint8

// The round states. Their numeric values appear in snapshots and must never change.
const (
	RoundStateRunning RoundState = 0
	RoundStateDone    RoundState = 1 // released with exit code 0
	RoundStateFailed  RoundState = 2 // released with a nonzero exit code
	RoundStateLost    RoundState = 3 // the grant ended without an exit code
)

func (o RoundState) String() string { return [...]string{"running", "done", "failed", "lost"}[o&3] }

// Round describes a round of a lock.
type Round struct {
	RoundRequest
	State         RoundState
	ExitCode      uint8 // exit code of the last attempt, if known
	Attempt       int   // 1-based number of the last attempt
	Owner         string
	ViaNode       string // the node through which the last attempt was requested
	StartedAt     int64  // start of the last attempt, in Unix microseconds
	EndedAt       int64
	PreviousOwner string // owner of the preceding attempt, which did not succeed
}

// roundHistory holds the retained rounds of a lock.
type roundHistory struct {
	latestRound   Round       // the round whose attempt finished most recently
	earlierRounds uint64List  // oldest first; each is a name's hash with the RoundState in its low two bits
	expiresAt     ClusterTime // when the history is evicted
	apiKeyName    string      // API key that is charged for the history, or "" if it has no quota
}

func hashRoundName(name string) uint64 {
	sum := hashLease(ID(name))
	return binary.BigEndian.Uint64(sum[:]) &^ 3
}

// stateOf returns the final state of the requested round. If the round is unknown or has attempts left, it returns
// RoundStateRunning.
func (r *roundHistory) stateOf(req *RoundRequest) RoundState {
	if r.latestRound.Name == req.Name {
		if r.latestRound.State == RoundStateDone || r.latestRound.Attempt >= int(max(1, req.MaxAttempts)) {
			return r.latestRound.State
		}
		return RoundStateRunning
	}
	hash := hashRoundName(req.Name)
	for before := range r.earlierRounds.all() {
		if before&^3 == hash {
			return RoundState(before & 3)
		}
	}
	return RoundStateRunning
}

// roundRejectionReason returns the reason why the lock can no longer be granted for the requested round: the round is
// done, or it has failed and has no attempts left. It returns NotEnded if the request has no round, or if the round may
// still run or is running now.
func (s *stateReader) roundRejectionReason(lock string, req *RoundRequest) EndReason {
	if req == nil {
		return NotEnded
	}
	hist, _ := s.roundHistories.Get(lock)
	state := hist.stateOf(req)
	switch {
	case state == RoundStateRunning, s.firstHolderOf(lock).round.name() == req.Name:
		return NotEnded
	case state == RoundStateDone:
		return ReasonRoundDone
	}
	return ReasonRoundFailed
}

func (s *stateReader) firstHolderOf(lock string) claim {
	cl, _ := s.claims.Get(s.resource(resourceKey{KindLock, lock}).firstHolder)
	return cl
}

// latestRound returns the round that is running under a lock, or else the last one. It returns nil if there is
// neither.
func (s *stateReader) latestRound(k resourceKey) *Round {
	hist, found := s.roundHistories.Get(k.name)
	if !found || k.kind != KindLock {
		return nil
	}
	if cl := s.firstHolderOf(k.name); cl.round != nil {
		return hist.currentAttempt(&cl)
	}
	if hist.latestRound.Name == "" {
		return nil
	}
	return &hist.latestRound
}

// currentAttempt describes the round attempt that is running under the grant of cl.
func (r *roundHistory) currentAttempt(cl *claim) *Round {
	next := Round{RoundRequest: *cl.round, Attempt: 1, Owner: cl.owner, ViaNode: cl.viaNode,
		StartedAt: cl.grantedAtMicros}
	if r.latestRound.Name == next.Name {
		next.Attempt, next.PreviousOwner = r.latestRound.Attempt+1, r.latestRound.Owner
	}
	return &next
}

// recordRoundOutcome adds the outcome of a claim's round attempt to the lock's round history. exit is the job's
// exit code, or nil if it is unknown. Nothing is recorded if the job cannot have started, because the lock was not
// granted or the grant was never reported to a client. The caller must store the claim.
func (s *stateWriter) recordRoundOutcome(cl *claim, exit *uint8) {
	if cl.token == 0 || exit == nil && !cl.grantReportedToAny() {
		cl.round = nil
	}
	if cl.round == nil {
		return
	}
	hist, _ := s.roundHistories.Get(cl.name)
	last := hist.currentAttempt(cl)
	cl.round = nil
	switch last.EndedAt = s.wallMicros; {
	case exit == nil:
		last.State = RoundStateLost
	case *exit == 0:
		last.State = RoundStateDone
	default:
		last.State, last.ExitCode = RoundStateFailed, *exit
	}
	if prev := &hist.latestRound; prev.Name != "" && prev.Name != last.Name {
		if hist.earlierRounds.len() == MaxRetainedRounds-1 {
			hist.earlierRounds = hist.earlierRounds[uint64Size:]
		}
		hist.earlierRounds = hist.earlierRounds.with(hashRoundName(prev.Name) | uint64(prev.State))
	}
	hist.latestRound = *last
	s.storeRoundHistory(cl.name, hist)
}

// storeRoundHistory stores a lock's round history and schedules its eviction for [RoundHistoryTTL] from now.
func (s *stateWriter) storeRoundHistory(lock string, r roundHistory) {
	if _, known := s.roundHistories.rows.Get(lock); !known {
		s.totals.stateBytes += roundHistoryBytes
		s.roundsByAPIKey.add(r.apiKeyName, +1)
	}
	s.roundExpiries.Delete(deadline{at: r.expiresAt, lease: ID(lock)})
	r.expiresAt = s.clock.Add(RoundHistoryTTL)
	s.roundExpiries.Set(deadline{at: r.expiresAt, lease: ID(lock)})
	s.roundHistories.Set(lock, r)
}

func (s *stateWriter) evictRoundHistories() {
	for oldest, ok := s.roundExpiries.Min(); ok && oldest.at <= s.clock; oldest, ok = s.roundExpiries.Min() {
		s.roundExpiries.Delete(oldest)
		lock := string(oldest.lease)
		hist := s.roundHistories.decodeRow(lock, s.roundHistories.Delete(lock))
		s.totals.stateBytes -= roundHistoryBytes
		s.roundsByAPIKey.add(hist.apiKeyName, -1)
	}
}

// checkRoundAdmission rejects a request whose round is done or has no attempts left.
//
// If the lock has no round history yet, it also checks that there is capacity for one and returns its size. The cluster
// limits the number of round histories. In addition, an API key with a quota is rejected once it has as many histories
// as the cluster has free slots; see checkQuota.
func (s *commandExecutor) checkRoundAdmission(c *Command) (extraBytes uint64, rejected Result) {
	if reason := s.roundRejectionReason(c.Name, c.Round); reason != NotEnded {
		return 0, Result{Code: Code(reason.String())}
	}
	if _, known := s.roundHistories.rows.Get(c.Name); c.Round == nil || known {
		return 0, Result{}
	}
	limit, used := s.settings.MaxStateBytes/2/roundHistoryBytes, uint64(s.roundHistories.Len())
	switch {
	case used >= limit:
		return 0, Result{Code: TooManyLeases, Detail: DetailMaxRoundHistories, ExceededLimit: limit}
	case uint64(s.roundsByAPIKey[c.APIKeyName]) >= limit-used:
		return 0, Result{Code: QuotaExceeded, Detail: DetailAPIKeyRoundQuota}
	}
	return roundHistoryBytes, Result{}
}

func (c *Command) validateRound() *ValidationError {
	switch {
	case c.Round == nil:
		return nil
	case c.Kind != KindLock || c.HolderLimit != 1 || len(c.ExtraNames) > 0 || c.Round.MaxAttempts > MaxRoundAttempts:
		return &ValidationError{Code: InvalidRound, Param: "round"}
	}
	return roundNameRule.validate(c.Round.Name, isControlFreeUTF8)
}
