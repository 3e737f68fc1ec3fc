package lease

import "encoding/binary"

// A round is one run of a regular job, such as that of tonight. A request gives its name, which is only
// compared with others. The lock is granted for a round until that is done, or has failed as often as
// the request allows. The entry that grants the lock decides this, so there is no gap.
//
// The place of a holder has the round that runs. Only the end of the grant adds it to the table of
// rounds. So a run does not count if no caller was told of the grant.

// RoundRequest is the round for which a request wants a lock.
type RoundRequest struct {
	Name string
	Runs uint32 // how often the round may run until it is done; 0 means 1
	Next int64  // when the next round is due, in Unix microseconds; for display only
}

func (q *RoundRequest) name() string {
	if q == nil {
		return ""
	}
	return q.Name
}

// Outcome says how a round went.
type Outcome uint8

// The outcomes. Their numbers are in snapshots, so they never change.
const (
	Running Outcome = 0
	Done    Outcome = 1 // released with the exit code 0
	Failed  Outcome = 2 // released with another exit code
	Lost    Outcome = 3 // the grant ended in another way
)

func (o Outcome) String() string { return [...]string{"running", "done", "failed", "lost"}[o&3] }

// Round describes a round of a lock.
type Round struct {
	RoundRequest
	Outcome Outcome
	Exit    uint8 // exit code of the last run, if that is known
	Run     int   // number of the last run, from 1
	Owner   string
	Via     string // the sidecar that the last run came through
	Began   int64  // the last run, in Unix microseconds
	Ended   int64
	Before  string // owner of the run before the last one, which did not succeed
}

// rounds are the rounds of a lock that are remembered.
type rounds struct {
	latest  Round   // that has ended
	earlier numbers // hashes of the rounds before, the oldest first. The last two bits are the outcome
	until   Time    // when all are forgotten
	account string  // API key with a quota whose request was the first one; "": none
}

func hashRound(name string) uint64 {
	sum := hashLease(ID(name))
	return binary.BigEndian.Uint64(sum[:]) &^ 3
}

// outcome returns how a round went that a request wants. It returns Running if the round may run.
func (r *rounds) outcome(wanted *RoundRequest) Outcome {
	if r.latest.Name == wanted.Name {
		if r.latest.Outcome == Done || r.latest.Run >= int(max(1, wanted.Runs)) {
			return r.latest.Outcome
		}
		return Running
	}
	hash := hashRound(wanted.Name)
	for before := range r.earlier.all() {
		if before&^3 == hash {
			return Outcome(before & 3)
		}
	}
	return Running
}

// roundOver returns why a request leaves the queue of a lock, or may not enter it. It returns NotEnded if
// the round of the request may run, or runs now.
func (s *view) roundOver(lock string, wanted *RoundRequest) EndReason {
	if wanted == nil {
		return NotEnded
	}
	known, _ := s.rounds.Get(lock)
	outcome := known.outcome(wanted)
	switch {
	case outcome == Running, s.holderOf(lock).round.name() == wanted.Name:
		return NotEnded
	case outcome == Done:
		return RoundIsDone
	}
	return RoundHasFailed
}

func (s *view) holderOf(lock string) place {
	p, _ := s.places.Get(s.name(nameKey{Locks, lock}).holder)
	return p
}

// latestRound returns the round that runs under a lock, or else the last one; nil if there is none.
func (s *view) latestRound(k nameKey) *Round {
	known, found := s.rounds.Get(k.name)
	if !found || k.space != Locks {
		return nil
	}
	if p := s.holderOf(k.name); p.round != nil {
		return known.next(&p)
	}
	if known.latest.Name == "" {
		return nil
	}
	return &known.latest
}

// next returns the round that runs under the grant of p.
func (r *rounds) next(p *place) *Round {
	next := Round{RoundRequest: *p.round, Run: 1, Owner: p.owner, Via: p.via, Began: p.wall}
	if r.latest.Name == next.Name {
		next.Run, next.Before = r.latest.Run+1, r.latest.Owner
	}
	return &next
}

// endRound records how the round of a place went, if somebody may have worked. The caller stores the
// place. exit is the exit code of the job; nil if that is not known.
func (s *records) endRound(p *place, exit *uint8) {
	if p.token == 0 || exit == nil && !p.heard() {
		p.round = nil
	}
	if p.round == nil {
		return
	}
	known, _ := s.rounds.Get(p.name)
	last := known.next(p)
	p.round = nil
	switch last.Ended = s.wall; {
	case exit == nil:
		last.Outcome = Lost
	case *exit == 0:
		last.Outcome = Done
	default:
		last.Outcome, last.Exit = Failed, *exit
	}
	if before := &known.latest; before.Name != "" && before.Name != last.Name {
		if known.earlier.len() == RememberRounds-1 {
			known.earlier = known.earlier[numberBytes:]
		}
		known.earlier = known.earlier.with(hashRound(before.Name) | uint64(before.Outcome))
	}
	known.latest = *last
	s.keepRounds(p.name, known)
}

// keepRounds stores the rounds of a lock, to be forgotten [RememberRound] from now.
func (s *records) keepRounds(lock string, r rounds) {
	if _, known := s.rounds.rows.Get(lock); !known {
		s.used.bytes += roundsBytes
		s.roundsOf.add(r.account, +1)
	}
	s.oldRounds.Delete(deadline{at: r.until, lease: ID(lock)})
	r.until = s.clock.Add(RememberRound)
	s.oldRounds.Set(deadline{at: r.until, lease: ID(lock)})
	s.rounds.Set(lock, r)
}

func (s *records) forgetRounds() {
	for oldest, ok := s.oldRounds.Min(); ok && oldest.at <= s.clock; oldest, ok = s.oldRounds.Min() {
		s.oldRounds.Delete(oldest)
		lock := string(oldest.lease)
		known := s.rounds.value(lock, s.rounds.Delete(lock))
		s.used.bytes -= roundsBytes
		s.roundsOf.add(known.account, -1)
	}
}

// mayRun refuses a request whose round is over. It also refuses the first round of a lock if the rounds
// of too many locks are remembered. An API key with a quota may use as much room as is left for all others,
// as in full. Other requests are never refused for lack of that room.
func (s *commands) mayRun(c *Command) (grows uint64, refused Result) {
	if over := s.roundOver(c.Name, c.Round); over != NotEnded {
		return 0, Result{Code: Code(over.String())}
	}
	if _, known := s.rounds.rows.Get(c.Name); c.Round == nil || known {
		return 0, Result{}
	}
	most, all := s.settings.MaxBytes/2/roundsBytes, uint64(s.rounds.Len())
	switch {
	case all >= most:
		return 0, Result{Code: TooManyLeases, Detail: DetailRounds, Max: most}
	case uint64(s.roundsOf[c.Account]) >= most-all:
		return 0, Result{Code: QuotaExceeded, Detail: DetailRoundsOfKey}
	}
	return roundsBytes, Result{}
}

func (c *Command) checkRound() *Fault {
	switch {
	case c.Round == nil:
		return nil
	case c.Space != Locks || c.Limit != 1 || len(c.More) > 0 || c.Round.Runs > MaxRuns:
		return &Fault{Code: InvalidRound, Param: "round"}
	}
	return roundRule.check(c.Round.Name, wellFormed)
}
