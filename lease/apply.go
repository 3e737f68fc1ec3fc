package lease

// Apply applies one committed log entry. It returns one result per command, and the events in
// order. index and term are those of the log entry.
//
// Apply ignores an entry that was stamped in another term, with its commands: it returns nil
// results and only updates the index. Otherwise a Raft leader that is deposed and elected again
// could stamp entries with the time base of its old term, seconds early.
//
// Results and events may share memory with the state. They must not be modified.
func (s *State) Apply(index, term uint64, e Entry) ([]Result, []Event) {
	s.index = index
	if e.Term != term {
		return nil, nil
	}
	s.events = make([]Event, 0, s.expected)
	if e.Wall != 0 { // may go back: one leader with a wrong clock must not affect later timestamps
		s.wall = e.Wall
	}
	s.advance(e.Now)
	results := make([]Result, len(e.Commands))
	for i := range e.Commands {
		results[i] = s.once(&e.Commands[i])
		s.settle()
		s.forget() // after each command, so that the result does not depend on batching
	}
	events := s.events
	s.events, s.expected = nil, min(len(events), maxExpected)
	return results, events
}

// advance sets the clock, ends every lease and place whose deadline has passed, and then admits
// waiters. In this order, a waiter whose lease expires in the same step is not granted.
func (s *State) advance(now Time) {
	s.clock = max(s.clock, min(now, maxClock))
	for {
		d, ok := s.deadlines.Min()
		if !ok || d.at > s.clock {
			break
		}
		switch r, _ := s.leases.Get(d.lease); {
		case d.lease == "":
			s.endPlace(d.place)
		case d.place == lockDelayMarker:
			s.beginLockDelay(&r)
		default:
			s.endLease(r, Expired, "")
		}
	}
	s.settle()
	s.forget()
	s.sweepSessions()
}

// once executes a command and stores its result. For a duplicate it returns the stored result.
//
// Renewals are deduplicated, too. A late copy of a renewal could arrive after a grant that its
// caller has not heard of. It would then record that the caller knows of the grant.
func (s *State) once(c *Command) Result {
	if c.Op == OpOpenSession || c.Op == OpConfigure && c.Session == 0 {
		result := s.run(c)
		result.Index = s.index
		return result
	}
	if _, booted := s.Settings(); !booted {
		return Result{Code: NotBootstrapped, Index: s.index}
	}
	live, ok := s.sessions.Get(c.Session)
	if !ok {
		return Result{Code: UnknownSession, Index: s.index}
	}
	if c.Seq < live.low {
		return Result{Code: StaleCommand, Index: s.index}
	}
	if before, ok := live.results.Get(c.Seq); ok {
		var result Result
		d := decoder(before)
		d.result(&result)
		return result
	}
	live.used = s.clock
	live.answered(c.Low)
	if c.Cancel != 0 {
		s.cancel(live, c.Cancel)
	}
	result := s.run(c)
	result.Index = s.index
	s.keep(live, c.Seq, &result)
	return result
}

// configure changes the limits that c.Settings has. It raises the feature level to at least c.Level, and
// the fencing token to at least c.MinToken. At bootstrap, which sets all limits, and at recovery that is
// the wall clock in microseconds, so that tokens rise even across a rebuilt group.
func (s *commands) configure(c *Command) Result {
	s.token, s.level = max(s.token, c.MinToken), max(s.level, c.Level, 1)
	if _, booted := s.Settings(); !booted {
		s.salt, s.recent.salt = c.Salt, c.Salt
	}
	if c.Settings != nil {
		s.settings = s.settings.With(*c.Settings)
	}
	return Result{Settings: new(s.settings)}
}

// operation describes one type of command.
type operation struct {
	check func(*Command) *Fault
	run   func(*commands, *Command) Result
}

// operations has each operation at the index of its number.
var operations = []operation{
	OpOpenSession:  {(*Command).checkSession, (*commands).openSession},
	OpConfigure:    {(*Command).checkConfigure, (*commands).configure},
	OpCreateLease:  {(*Command).checkNewLease, (*commands).createLease},
	OpRenewLease:   {(*Command).checkLease, (*commands).renewLease},
	OpRevokeLease:  {(*Command).checkLease, (*commands).revokeLease},
	OpAcquire:      {(*Command).checkAcquire, (*commands).acquireAndStore},
	OpRenew:        {(*Command).checkPlace, (*commands).renew},
	OpRelease:      {(*Command).checkPlace, (*commands).release},
	OpForceRelease: {(*Command).checkForced, (*commands).forceRelease},
	OpKeepAlive:    {(*Command).checkRenewals, (*commands).keepAlive},
	OpEndWait:      {(*Command).checkPlace, (*commands).endWait},
	OpDisconnect:   {(*Command).checkPlace, (*commands).disconnect},
	OpDetach:       {(*Command).checkPlace, (*commands).detach},
	OpStore:        {(*Command).checkStore, (*commands).store},
	OpResume:       {(*Command).checkRenewals, (*commands).resume},
}

// known reports whether this build has the operation.
func (o Op) known() bool { return int(o) < len(operations) && operations[o].run != nil }

// commands has a handler for each operation.
type commands struct{ admission }

// run validates and executes a command that is not a duplicate.
func (s *commands) run(c *Command) Result {
	if f := c.validate(); f != nil {
		return Result{Code: f.Code, Param: f.Param}
	}
	return operations[c.Op].run(s, c)
}

// validate checks a command from the log. Callers check before they propose. This second check
// keeps the state within its bounds whatever version of a sidecar proposed the command. Its faults
// need no text.
func (c *Command) validate() *Fault {
	if !c.Op.known() {
		return &Fault{Code: InvalidRequest}
	}
	return operations[c.Op].check(c)
}
