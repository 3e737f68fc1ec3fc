package lease

// Apply applies one committed log entry, given its index and term. It returns one result per command and the
// resulting events in order.
//
// If the entry was stamped in a different term, Apply ignores it and its commands: it only updates the index and
// returns nil results. Otherwise a Raft leader that is deposed and re-elected could stamp entries using the time base
// of its old term, which may be seconds ahead.
//
// Results and events may share memory with the state and must not be modified.
func (s *State) Apply(index, term uint64, e Entry) ([]Result, []Event) {
	s.index = index
	if e.Term != term {
		return nil, nil
	}
	s.events = make([]Event, 0, s.eventsCap)
	if e.Wall != 0 { // may move backward, so that a leader with a wrong clock does not affect later timestamps
		s.wall = e.Wall
	}
	s.advanceClock(e.Now)
	results := make([]Result, len(e.Commands))
	for i := range e.Commands {
		results[i] = s.applyDeduplicated(&e.Commands[i])
		s.grantWaiters()
		s.evict() // after each command, so that results do not depend on batching
	}
	events := s.events
	s.events, s.eventsCap = nil, min(len(events), maxEventsCap)
	return results, events
}

// advanceClock sets the clock, expires every lease and claim whose deadline has passed, and then grants resources to
// waiters. This order ensures that a waiter whose lease expires in the same step is not granted.
func (s *State) advanceClock(now Time) {
	s.clock = max(s.clock, min(now, maxClock))
	for {
		d, ok := s.deadlines.Min()
		if !ok || d.at > s.clock {
			break
		}
		switch r, _ := s.leases.Get(d.lease); {
		case d.lease == "":
			s.expireClaim(d.claim)
		case d.claim == lockDelayMarker:
			s.startLockDelay(&r)
		default:
			s.endLease(r, Expired, "")
		}
	}
	s.grantWaiters()
	s.evict()
	s.sweepSessions()
}

// applyDeduplicated executes a command and caches its result. For a duplicate it returns the cached result.
//
// Renewals are deduplicated too. Otherwise a delayed copy of a renewal could arrive after a grant that the caller has
// not seen, and would wrongly mark the caller as notified of it.
func (s *State) applyDeduplicated(c *Command) Result {
	if c.Op == OpOpenSession || c.Op == OpConfigure && c.Session == 0 {
		result := s.execute(c)
		result.Index = s.index
		return result
	}
	if _, bootstrapped := s.Settings(); !bootstrapped {
		return Result{Code: NotBootstrapped, Index: s.index}
	}
	sess, ok := s.sessions.Get(c.Session)
	if !ok {
		return Result{Code: UnknownSession, Index: s.index}
	}
	if c.Seq < sess.minPendingSeq {
		return Result{Code: StaleCommand, Index: s.index}
	}
	if cached, ok := sess.results.Get(c.Seq); ok {
		var result Result
		d := newDecoder(cached)
		d.result(&result)
		return result
	}
	sess.lastUsed = s.clock
	sess.evictBelow(c.MinPendingSeq)
	if c.CancelSeq != 0 {
		s.cancel(sess, c.CancelSeq)
	}
	result := s.execute(c)
	result.Index = s.index
	s.cacheResult(sess, c.Seq, &result)
	return result
}

// configure applies the limits in c.Settings and raises the feature level to at least c.Level and the fencing token
// to at least c.MinToken. At bootstrap, which sets all limits, and at recovery, MinToken is the wall clock in
// microseconds, so that tokens keep increasing even if the cluster is rebuilt.
func (s *applier) configure(c *Command) Result {
	s.token, s.level = max(s.token, c.MinToken), max(s.level, c.Level, 1)
	if _, bootstrapped := s.Settings(); !bootstrapped {
		s.salt, s.tombstones.salt = c.Salt, c.Salt
	}
	if c.Settings != nil {
		s.settings = s.settings.With(*c.Settings)
	}
	return Result{Settings: new(s.settings)}
}

// operation describes one type of command.
type operation struct {
	check func(*Command) *ValidationError
	run   func(*applier, *Command) Result
}

// operations is indexed by Op.
var operations = []operation{
	OpOpenSession:  {(*Command).checkOpenSession, (*applier).openSession},
	OpConfigure:    {(*Command).checkConfigure, (*applier).configure},
	OpCreateLease:  {(*Command).checkCreateLease, (*applier).createLease},
	OpRenewLease:   {(*Command).checkLease, (*applier).renewLease},
	OpRevokeLease:  {(*Command).checkLease, (*applier).revokeLease},
	OpAcquire:      {(*Command).checkAcquire, (*applier).acquireAndStore},
	OpRenew:        {(*Command).checkClaim, (*applier).renew},
	OpRelease:      {(*Command).checkClaim, (*applier).release},
	OpForceRelease: {(*Command).checkForceRelease, (*applier).forceRelease},
	OpKeepAlive:    {(*Command).checkRenewals, (*applier).keepAlive},
	OpEndWait:      {(*Command).checkClaim, (*applier).endWait},
	OpDisconnect:   {(*Command).checkClaim, (*applier).disconnect},
	OpDetach:       {(*Command).checkClaim, (*applier).detach},
	OpStore:        {(*Command).checkStore, (*applier).store},
	OpResume:       {(*Command).checkRenewals, (*applier).resume},
}

// known reports whether this build implements the operation.
func (o Op) known() bool { return int(o) < len(operations) && operations[o].run != nil }

// applier is the layer that provides a handler for each operation.
type applier struct{ admission }

// execute validates and executes a command that is not a duplicate.
func (s *applier) execute(c *Command) Result {
	if err := c.validate(); err != nil {
		return Result{Code: err.Code, Param: err.Param}
	}
	return operations[c.Op].run(s, c)
}

// validate checks a command read from the log. Callers already validate commands before proposing them; this second
// check keeps the state within its bounds regardless of which version proposed the command. Its errors need no
// human-readable detail.
func (c *Command) validate() *ValidationError {
	if !c.Op.known() {
		return &ValidationError{Code: InvalidRequest}
	}
	return operations[c.Op].check(c)
}
