package rounds

import (
	"cmp"
	"strings"
	"time"
)

// Decision is whether a request may be granted, or else why not.
type Decision uint8

// The decisions. The last four are conflicts.
const (
	Allowed          Decision = iota // the round may still run, or is running now
	AlreadyDone                      // an attempt has succeeded
	NoAttemptsLeft                   // the round failed or was lost, and may not run again
	ScheduleMismatch                 // the lock's rounds have another schedule
	JobMismatch                      // the round was started by another job
	Repeated                         // the host has run the round, and its retry window has passed
	UnknownRound                     // the round to rerun is not in the history
)

// Decide decides whether the lock may be granted to owner for the requested round. running is the attempt of the current
// holder, or nil.
func (h History) Decide(running *Round, req *Request, owner string) Decision {
	if conflict := h.findConflict(cmp.Or(running, &h.Latest), req, owner); conflict != Allowed {
		return conflict
	}
	switch state := h.finalStateOf(req); {
	case state == Running, running != nil && running.Name == req.Name:
		return Allowed
	case state == Done:
		return AlreadyDone
	}
	return NoAttemptsLeft
}

// A round's name alone does not prove that two requests mean the same run of the same job. A request may therefore
// also state its schedule and its job, which are stored with the round. It is rejected as a conflict, instead of
// being allowed or reported as done, in these cases:
//
//   - Its schedule differs from that of the lock's latest round. Either two jobs share the lock, or the hosts disagree
//     about the schedule. A request changes the schedule deliberately by naming the previous one.
//   - Its round was started by another job, whatever the outcome. One job must neither be skipped because another has
//     succeeded, nor complete a round in which another has failed. Each new round may have a different job.
//   - Its host has already run the round, and starts it again after the retry window. The scheduler then evidently
//     has more start times than the schedule that the request states.
//   - It asks to rerun a round that the lock does not have.

// findConflict returns the way in which a request by owner conflicts with the lock's rounds, or else Allowed.
// latest is the running round, or else the last one.
func (h History) findConflict(latest *Round, req *Request, owner string) Decision {
	_, isEarlier := h.findEarlier(req)
	namesKnownRound := req.Name == latest.Name || req.Name == h.Latest.Name || isEarlier
	switch {
	case req.Schedule == "" && namesKnownRound:
		// The round already has its schedule, if any.
	case req.Schedule == "" && req.Rerun:
		return UnknownRound
	case latest.Schedule != "" && latest.Schedule != req.Schedule && latest.Schedule != req.PreviousSchedule:
		return ScheduleMismatch
	}
	switch {
	case h.belongsToOtherJob(latest, req):
		return JobMismatch
	case latest.isLateRepeatBy(req, owner):
		return Repeated
	}
	return Allowed
}

// belongsToOtherJob reports whether the requested round was started by a job other than that of req. A request that
// changes the schedule declares that it continues the lock's job, so it may change the job at the same time.
func (h History) belongsToOtherJob(latest *Round, req *Request) bool {
	if req.Job == "" {
		return false
	}
	for _, round := range []*Round{latest, &h.Latest} {
		if round.Name == req.Name {
			return round.Job != "" && round.Job != req.Job && !round.isRescheduledBy(req)
		}
	}
	earlier, _ := h.findEarlier(req)
	return earlier.JobHash != 0 && earlier.JobHash != HashJob(req.Job)
}

// isLateRepeatBy reports whether req is a second start of the round by a host that has run it or is running it, too late
// to be a retry. It compares times relative to the scheduled time, so the clocks of the host and the cluster may differ.
//
// A start never counts as a late repeat of an off-schedule round, because the host's scheduler may not have started
// that round.
func (r *Round) isLateRepeatBy(req *Request, owner string) bool {
	host := ownerHost(owner)
	if req.RetryWindow == 0 || req.Rerun || r.OffSchedule || req.Name != r.Name || req.Schedule != r.Schedule ||
		host != ownerHost(r.Owner) && host != ownerHost(r.PreviousOwner) {
		return false
	}
	switch r.State {
	case Running:
		return r.Attempt == 1 && req.StartDelay-r.StartDelay > req.RetryWindow
	case Done:
		endedAfter := time.Duration(r.EndedAt-r.ScheduledAtMicros) * time.Microsecond
		ranFor := time.Duration(r.EndedAt-r.StartedAt) * time.Microsecond // unaffected by the sidecar's clock
		return req.StartDelay-max(r.StartDelay+max(0, ranFor), endedAfter) > req.RetryWindow
	}
	return false // MaxAttempts decides whether a round that did not succeed runs again
}

// ownerHost returns the host of an owner of the form HOST:PID. Any other owner is returned unchanged.
func ownerHost(owner string) string {
	if host, ok := strings.CutSuffix(strings.TrimRight(owner, "0123456789"), ":"); ok && host != "" {
		return host
	}
	return owner
}

// isRescheduledBy reports whether req changes the schedule and requests the same round as r, only at a different time.
// That is the case if the requested round has the same name, or is scheduled less than half a period after r. The
// shorter of the two schedules' periods applies.
func (r *Round) isRescheduledBy(req *Request) bool {
	if req.Schedule == "" || r.Schedule == "" || req.Schedule == r.Schedule || req.PreviousSchedule != r.Schedule {
		return false
	}
	period := min(r.NextRunAtMicros-r.ScheduledAtMicros, req.NextRunAtMicros-req.ScheduledAtMicros)
	return req.Name == r.Name || period > 0 && req.ScheduledAtMicros-r.ScheduledAtMicros < period/2
}

// isSupersededBy reports whether req and r have different schedules, and both specify when they are due. The times then
// decide whether req repeats a round, and the names of earlier rounds mean nothing: in another time zone, the same name
// stands for another time.
func (r *Round) isSupersededBy(req *Request) bool {
	return r.Schedule != "" && req.Schedule != "" && r.Schedule != req.Schedule &&
		r.NextRunAtMicros != 0 && req.NextRunAtMicros != 0
}
