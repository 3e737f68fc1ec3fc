package lease

import "encoding/binary"

// A round is one occurrence of a recurring job, such as tonight's backup. A request identifies its round by a name,
// which is only compared for equality. The lock is granted for a round until the round is done or has failed as many
// times as the request allows. The same log entry that grants the lock makes this decision, so there is no race
// between the check and the grant.
//
// The running round is stored in the holder's claim and is added to the round history only when the grant ends. A run
// therefore does not count if no caller was notified of the grant.

// RoundRequest identifies the round for which a lock is requested.
type RoundRequest struct {
	Name    string
	MaxRuns uint32 // maximum number of runs of the round; 0 means 1
	NextDue int64  // when the next round is due, in Unix microseconds; for display only
}

func (q *RoundRequest) name() string {
	if q == nil {
		return ""
	}
	return q.Name
}

// RoundState is the state of a round: running, or the outcome of its last run.
type RoundState uint8

// The round states. Their numeric values appear in snapshots and must never change.
const (
	Running RoundState = 0
	Done    RoundState = 1 // released with exit code 0
	Failed  RoundState = 2 // released with a nonzero exit code
	Lost    RoundState = 3 // the grant ended without an exit code
)

func (o RoundState) String() string { return [...]string{"running", "done", "failed", "lost"}[o&3] }

// Round describes a round of a lock.
type Round struct {
	RoundRequest
	State         RoundState
	ExitCode      uint8 // exit code of the last run, if known
	Run           int   // 1-based number of the last run
	Owner         string
	Via           string // the node through which the last run was requested
	StartedAt     int64  // start of the last run, in Unix microseconds
	EndedAt       int64
	PreviousOwner string // owner of the preceding run, which did not succeed
}

// roundHistory holds the retained rounds of a lock.
type roundHistory struct {
	latest    Round      // the most recent round to have finished a run
	earlier   uint64List // hashes of earlier rounds, oldest first; the low two bits hold the state
	expiresAt Time       // when the history is evicted
	keyName   string     // API key of the first request if it has a quota, or ""
}

func hashRound(name string) uint64 {
	sum := hashLease(ID(name))
	return binary.BigEndian.Uint64(sum[:]) &^ 3
}

// stateOf returns the final state of the requested round, or Running if the round may still run.
func (r *roundHistory) stateOf(req *RoundRequest) RoundState {
	if r.latest.Name == req.Name {
		if r.latest.State == Done || r.latest.Run >= int(max(1, req.MaxRuns)) {
			return r.latest.State
		}
		return Running
	}
	hash := hashRound(req.Name)
	for before := range r.earlier.all() {
		if before&^3 == hash {
			return RoundState(before & 3)
		}
	}
	return Running
}

// roundEndReason returns the reason why a request must leave, or may not enter, the queue of a lock. It returns
// NotEnded if the requested round may run or is running now.
func (s *reader) roundEndReason(lock string, req *RoundRequest) EndReason {
	if req == nil {
		return NotEnded
	}
	hist, _ := s.rounds.Get(lock)
	state := hist.stateOf(req)
	switch {
	case state == Running, s.holderOf(lock).round.name() == req.Name:
		return NotEnded
	case state == Done:
		return RoundAlreadyDone
	}
	return RoundAlreadyFailed
}

func (s *reader) holderOf(lock string) claim {
	cl, _ := s.claims.Get(s.resource(resourceKey{Locks, lock}).firstHolder)
	return cl
}

// latestRound returns the round that is running under a lock, or else the last one. It returns nil if there is
// neither.
func (s *reader) latestRound(k resourceKey) *Round {
	hist, found := s.rounds.Get(k.name)
	if !found || k.space != Locks {
		return nil
	}
	if cl := s.holderOf(k.name); cl.round != nil {
		return hist.currentRun(&cl)
	}
	if hist.latest.Name == "" {
		return nil
	}
	return &hist.latest
}

// currentRun returns the round that is running under the grant of cl.
func (r *roundHistory) currentRun(cl *claim) *Round {
	next := Round{RoundRequest: *cl.round, Run: 1, Owner: cl.owner, Via: cl.via, StartedAt: cl.wall}
	if r.latest.Name == next.Name {
		next.Run, next.PreviousOwner = r.latest.Run+1, r.latest.Owner
	}
	return &next
}

// endRound records the outcome of a claim's round, unless the job cannot have started. exit is the job's exit code,
// or nil if it is unknown. The caller must store the claim.
func (s *writer) endRound(cl *claim, exit *uint8) {
	if cl.token == 0 || exit == nil && !cl.anyNotified() {
		cl.round = nil
	}
	if cl.round == nil {
		return
	}
	hist, _ := s.rounds.Get(cl.name)
	last := hist.currentRun(cl)
	cl.round = nil
	switch last.EndedAt = s.wall; {
	case exit == nil:
		last.State = Lost
	case *exit == 0:
		last.State = Done
	default:
		last.State, last.ExitCode = Failed, *exit
	}
	if prev := &hist.latest; prev.Name != "" && prev.Name != last.Name {
		if hist.earlier.len() == MaxRetainedRounds-1 {
			hist.earlier = hist.earlier[uint64Size:]
		}
		hist.earlier = hist.earlier.with(hashRound(prev.Name) | uint64(prev.State))
	}
	hist.latest = *last
	s.storeRounds(cl.name, hist)
}

// storeRounds stores a lock's round history and schedules its eviction for [RoundHistoryTTL] from now.
func (s *writer) storeRounds(lock string, r roundHistory) {
	if _, known := s.rounds.rows.Get(lock); !known {
		s.used.bytes += roundHistoryBytes
		s.roundsByKey.add(r.keyName, +1)
	}
	s.roundExpiries.Delete(deadline{at: r.expiresAt, lease: ID(lock)})
	r.expiresAt = s.clock.Add(RoundHistoryTTL)
	s.roundExpiries.Set(deadline{at: r.expiresAt, lease: ID(lock)})
	s.rounds.Set(lock, r)
}

func (s *writer) evictRounds() {
	for oldest, ok := s.roundExpiries.Min(); ok && oldest.at <= s.clock; oldest, ok = s.roundExpiries.Min() {
		s.roundExpiries.Delete(oldest)
		lock := string(oldest.lease)
		hist := s.rounds.decodeRow(lock, s.rounds.Delete(lock))
		s.used.bytes -= roundHistoryBytes
		s.roundsByKey.add(hist.keyName, -1)
	}
}

// checkRoundAdmission rejects a request whose round may no longer run. It also rejects the first round of a lock if
// too many locks already have a round history. As in checkQuota, an API key with a quota may use no more slots than
// remain free. Requests that need no new history are never rejected by these limits.
func (s *applier) checkRoundAdmission(c *Command) (extraBytes uint64, rejected Result) {
	if reason := s.roundEndReason(c.Name, c.Round); reason != NotEnded {
		return 0, Result{Code: Code(reason.String())}
	}
	if _, known := s.rounds.rows.Get(c.Name); c.Round == nil || known {
		return 0, Result{}
	}
	limit, used := s.settings.MaxBytes/2/roundHistoryBytes, uint64(s.rounds.Len())
	switch {
	case used >= limit:
		return 0, Result{Code: TooManyLeases, Detail: DetailMaxRounds, Max: limit}
	case uint64(s.roundsByKey[c.KeyName]) >= limit-used:
		return 0, Result{Code: QuotaExceeded, Detail: DetailKeyRounds}
	}
	return roundHistoryBytes, Result{}
}

func (c *Command) checkRound() *ValidationError {
	switch {
	case c.Round == nil:
		return nil
	case c.Space != Locks || c.Limit != 1 || len(c.ExtraNames) > 0 || c.Round.MaxRuns > MaxRuns:
		return &ValidationError{Code: InvalidRound, Param: "round"}
	}
	return roundRule.check(c.Round.Name, wellFormed)
}
