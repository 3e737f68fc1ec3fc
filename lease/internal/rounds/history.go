package rounds

import (
	"cmp"
	"slices"
)

// MaxRetained is the number of rounds whose outcome is retained for each lock.
const MaxRetained = 16

// History holds the finished rounds of a lock. The zero value has none.
type History struct {
	Latest  Round     // the round whose attempt finished most recently
	Earlier []Outcome // oldest first
	// Positions are those of the last earlier rounds that had a schedule, oldest first. Backups and feature level 1 have
	// none, so some may be missing.
	Positions []Position
}

// NextAttempt describes the attempt that a grant for req starts. last is the lock's latest finished round, and startedAt
// is in Unix microseconds.
func NextAttempt(last *Round, req *Request, owner, viaNode string, startedAt int64) *Round {
	next := Round{
		Request:       req.WithoutConditions(),
		Attempt:       1,
		Owner:         owner,
		ViaNode:       viaNode,
		StartedAt:     startedAt,
		LastSuccessAt: last.LastSuccessAt,
		FailingSince:  last.FailingSince,
	}
	if req.Rerun { // the time of a manual run is unrelated to the scheduler
		next.StartDelay = 0
		next.OffSchedule = true
	}
	if last.Name == next.Name {
		next.Attempt = last.Attempt + 1
		next.PreviousOwner = last.Owner
		next.Job = cmp.Or(next.Job, last.Job)
		next.OffSchedule = next.OffSchedule || last.OffSchedule
		next.Schedule = cmp.Or(next.Schedule, last.Schedule)
		next.StartDelay = last.StartDelay
		next.ScheduledAtMicros = cmp.Or(next.ScheduledAtMicros, last.ScheduledAtMicros)
		next.NextRunAtMicros = cmp.Or(next.NextRunAtMicros, last.NextRunAtMicros)
	}
	return &next
}

// Finish returns the history after a running attempt is over. exit is the job's exit code, or nil if it is unknown, and
// endedAt is in Unix microseconds. Nothing changes if a restore has marked the round as done in the meantime.
func (h History) Finish(req *Request, attempt Round, exit *uint8, endedAt int64) (next History, changed bool) {
	if h.finalStateOf(req) == Done {
		return h, false
	}
	attempt.EndedAt = endedAt
	switch {
	case exit == nil:
		attempt.State = Lost
	case *exit == 0:
		attempt.State = Done
	default:
		attempt.State = Failed
		attempt.ExitCode = *exit
	}
	if attempt.State == Done {
		attempt.LastSuccessAt = attempt.EndedAt
		attempt.FailingSince = 0
	} else if attempt.FailingSince == 0 {
		attempt.FailingSince = attempt.EndedAt
	}
	return h.withLatest(attempt), true
}

// Reschedule transfers the outcome of the latest round to the requested round if a change of the schedule has only moved
// that round, so that it does not run twice. Any other change takes effect when its first round runs. No round may be running.
func (h History) Reschedule(req *Request) (next History, changed bool) {
	if _, isEarlier := h.findEarlier(req); isEarlier || !h.Latest.isRescheduledBy(req) {
		return h, false
	}
	moved := h.Latest
	moved.Request = req.WithoutConditions()
	moved.OffSchedule = true
	moved.Job = cmp.Or(req.Job, h.Latest.Job)
	return h.withLatest(moved), true
}

// withLatest replaces the latest round. If the replaced round had a different name, it is retained as an earlier
// round. A new schedule starts without earlier rounds.
func (h History) withLatest(round Round) History {
	switch {
	case h.Latest.isSupersededBy(&round.Request):
		return History{Latest: round}
	case h.Latest.Name == "", h.Latest.Name == round.Name:
		return History{Latest: round, Earlier: h.Earlier, Positions: h.Positions}
	}
	earlier := slices.Clone(h.Earlier)
	if i := indexOfRound(earlier, HashName(round.Name)); i >= 0 { // a restore added the round while it was running
		earlier = slices.Delete(earlier, i, i+1)
	}
	if len(earlier) >= MaxRetained-1 { // it can be greater after a restore
		earlier = earlier[1:]
	}
	return History{Latest: round, Earlier: append(earlier, h.Latest.outcome()), Positions: h.positionsWithLatest()}
}

// finalStateOf returns the final state of the requested round. If the round is unknown or has attempts left, it returns
// Running.
func (h History) finalStateOf(req *Request) State {
	if h.Latest.Name == req.Name {
		exhausted := !req.Rerun && h.Latest.Attempt >= int(max(1, req.MaxAttempts))
		if h.Latest.State == Done || exhausted {
			return h.Latest.State
		}
		return Running
	}
	earlier, _ := h.findEarlier(req)
	return earlier.State
}

// findEarlier returns the requested round if it precedes the latest one. Otherwise it returns false and the zero
// value, whose state is Running.
func (h History) findEarlier(req *Request) (Outcome, bool) {
	if h.Latest.isSupersededBy(req) {
		return Outcome{}, false
	}
	if i := indexOfRound(h.Earlier, HashName(req.Name)); i >= 0 {
		return h.Earlier[i], true
	}
	return Outcome{}, false
}
