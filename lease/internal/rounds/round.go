// Package rounds decides whether a recurring job may run. Its functions are pure: they modify neither their receivers nor
// their arguments, and are safe for concurrent use. Package lease stores their results.
//
// A round is one occurrence of a recurring job, such as tonight's backup. A request identifies its round by a name.
// Each grant of the lock for that round is one attempt at it. The lock can be
// granted again for the same round until an attempt succeeds or the request's maximum number of attempts is reached.
package rounds

import (
	"cmp"
	"time"
)

// Request identifies the round for which a lock is requested.
type Request struct {
	Name            string
	MaxAttempts     uint32 // maximum number of attempts at the round; 0 means 1
	NextRunAtMicros int64  // when the next round is due, in Unix microseconds; 0 if unknown

	// The remaining fields are optional; see decide.go.
	Job               string        // identifies the work that the round does; only compared for equality
	Schedule          string        // the job's schedule, which is only compared for equality
	ScheduledAtMicros int64         // when this round was due, in Unix microseconds; 0 if unknown
	StartDelay        time.Duration // how long after that time the scheduler started the job

	// These conditions apply to one request. They are zero in a [Round].
	PreviousSchedule string        // the schedule that Schedule may replace
	RetryWindow      time.Duration // how long after running the round a host may ask for it again; 0 is unlimited
	Rerun            bool          // attempt the latest round again even if it has no attempts left
}

// WithoutConditions returns the part of the request that is stored with its round.
func (r *Request) WithoutConditions() Request {
	stored := *r
	stored.PreviousSchedule = ""
	stored.RetryWindow = 0
	stored.Rerun = false
	return stored
}

// State is the state of a round: running, or the outcome of its last attempt.
type State uint8

// The round states. Their numeric values appear in snapshots and must never change.
const (
	Running State = 0
	Done    State = 1 // released with exit code 0
	Failed  State = 2 // released with a nonzero exit code
	Lost    State = 3 // the grant ended without an exit code
)

func (s State) String() string { return [...]string{"running", "done", "failed", "lost"}[s&3] }

// IsFinal reports whether s is the outcome of an attempt.
func (s State) IsFinal() bool { return s >= Done && s <= Lost }

// Round describes a round of a lock.
type Round struct {
	Request
	State         State
	ExitCode      uint8 // exit code of the last attempt, if known
	Attempt       int   // 1-based number of the last attempt
	Owner         string
	ViaNode       string // the node through which the last attempt was requested
	StartedAt     int64  // start of the last attempt, in Unix microseconds
	EndedAt       int64
	PreviousOwner string // owner of the preceding attempt, which did not succeed
	OffSchedule   bool   // the round was rerun by hand, or was taken over from a previous schedule

	// These fields describe the job rather than one round, in Unix microseconds.
	LastSuccessAt int64 // end of the last attempt that succeeded; 0 if there is none
	FailingSince  int64 // end of the first attempt that did not succeed since then; 0 if there is none
}

// maxStartJitter is how much later than last time a scheduler that delays its jobs is assumed to start the next round.
// It covers the default RANDOM_DELAY of anacron, which is 45 minutes.
const maxStartJitter = time.Hour

// NextStartDeadline returns when the next round counts as missed, in Unix microseconds, or 0 if that is unknown. A
// scheduler that started this round late, as anacron does, is expected to start the next one about as late.
func (r *Round) NextStartDeadline() int64 {
	if r.NextRunAtMicros == 0 {
		return 0
	}
	return r.NextRunAtMicros + (r.StartDelay + min(r.StartDelay, maxStartJitter)).Microseconds()
}

// OverdueAt returns the time from which the job is overdue unless a round succeeds, in Unix microseconds. It is the
// earlier of FailingSince and [Round.NextStartDeadline], or 0 if neither is set.
func (r *Round) OverdueAt() int64 {
	deadline := r.NextStartDeadline()
	return min(cmp.Or(r.FailingSince, deadline), cmp.Or(deadline, r.FailingSince))
}
