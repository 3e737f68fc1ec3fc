package lease

import (
	"fmt"
	"testing"
	"time"
)

// roundSource describes the round of an every-minute job that is due a number of minutes after the start of a test.
type roundSource func(f *fixture, minute int) *RoundRequest

var roundEpoch = time.Date(2027, 1, 5, 0, 0, 0, 0, time.UTC)

func dueAt(minute int) time.Time { return roundEpoch.Add(time.Duration(minute) * time.Minute) }

// timedRound has an arbitrary name, and a sidecar that knows when it was due.
func timedRound(_ *fixture, minute int) *RoundRequest {
	return &RoundRequest{Name: fmt.Sprint("run ", minute), Schedule: "* * * * *", ScheduledAtMicros: dueAt(minute).UnixMicro()}
}

// namedRound is that of a host whose clock may differ from its sidecar's. To the sidecar, each one has just become due.
func namedRound(f *fixture, minute int) *RoundRequest {
	return &RoundRequest{Name: dueAt(minute).Format("2006-01-02T15:04"), Schedule: "* * * * *", ScheduledAtMicros: f.wall}
}

// runRounds starts the job for each minute in [from, to), and checks the result of its acquire.
func (f *fixture) runRounds(source roundSource, from, to int, want Code) (last Result) {
	f.t.Helper()
	for minute := from; minute < to; minute++ {
		f.advance(time.Minute)
		lease := fmt.Sprint("run-", f.index)
		last = f.want(f.do(acquire("job", lease, func(c *Acquire) { c.Round = source(f, minute) })), want)
		f.do(release("job", lease, exit(0)))
	}
	f.restore()
	return last
}

func forEachRoundSource(t *testing.T, test func(*testing.T, roundSource)) {
	t.Run("by time", func(t *testing.T) { test(t, timedRound) })
	t.Run("by name", func(t *testing.T) { test(t, namedRound) })
}

func TestRounds_OlderThanAllRetained_DoesNotRunAgain(t *testing.T) {
	forEachRoundSource(t, func(t *testing.T, source roundSource) {
		r := newFixture(t)
		r.runRounds(source, 0, 40, OK)
		if got := r.runRounds(source, 0, 40-MaxRetainedRounds, RoundConflict); got.Detail != DetailRoundForgotten {
			t.Errorf("got detail %d", got.Detail)
		}
		r.want(r.do(acquire("job", "by-hand", func(c *Acquire) { c.Round = source(r, 0) }, rerun)), RoundConflict)
		r.runRounds(source, 40-MaxRetainedRounds, 40, RoundDone)
		r.runRounds(source, 40, 41, OK)
	})
}

func TestRounds_NamedAfterDayOrHour_DoesNotRunAgain(t *testing.T) {
	for layout, period := range map[string]int{time.DateOnly: 24 * 60, "2006-01-02T15": 60} {
		source := func(f *fixture, n int) *RoundRequest {
			return &RoundRequest{Name: dueAt(n * period).Format(layout), Schedule: "regular", ScheduledAtMicros: f.wall}
		}
		r := newFixture(t)
		r.runRounds(source, 0, 20, OK)
		r.runRounds(source, 0, 20-MaxRetainedRounds, RoundConflict)
	}
}

func TestRounds_MissedRound_StillRuns(t *testing.T) {
	forEachRoundSource(t, func(t *testing.T, source roundSource) {
		r := newFixture(t)
		r.runRounds(source, 1, 10, OK)
		r.runRounds(source, 0, 1, OK) // nothing has been forgotten yet
		r.runRounds(source, 10, 30, OK)
		r.runRounds(source, 31, 35, OK)
		r.runRounds(source, 30, 31, OK)
	})
}

func TestRounds_HostWithClockFarAhead_DoesNotStopTheOthers(t *testing.T) {
	forEachRoundSource(t, func(t *testing.T, source roundSource) {
		const year = 365 * 24 * 60
		r := newFixture(t)
		for minute := range 40 {
			r.runRounds(source, year+minute, year+minute+1, OK)
			r.runRounds(source, minute, minute+1, OK)
		}
		r.runRounds(source, 40, 80, OK)
	})
}

// The rounds of the second pass have names with a UTC offset, which cannot be compared with the others.
func TestRounds_HourRepeatedByDaylightSavingTime_Runs(t *testing.T) {
	r := newFixture(t)
	r.runRounds(namedRound, 0, 60, OK)
	r.runRounds(func(f *fixture, minute int) *RoundRequest {
		req := namedRound(f, minute)
		req.Name += "+01:00"
		return req
	}, 0, 60, OK)
	r.runRounds(namedRound, 60, 70, OK)
}

func TestRounds_ForgottenRoundAfterRestore_DoesNotRunAgain(t *testing.T) {
	forEachRoundSource(t, func(t *testing.T, source roundSource) {
		old, r := newFixture(t), newFixture(t)
		old.runRounds(source, 0, 60, OK)
		r.runRounds(source, 0, 20, OK) // as after a restore of its disks
		restore := &RestoreBackup{LastToken: old.s.lastToken, Name: "job", Record: *old.s.backupRecordOf("job")}
		r.want(r.do(restore), OK)
		r.runRounds(source, 20, 60-MaxRetainedRounds, RoundConflict)
		r.runRounds(source, 60, 62, OK)
		if got := r.do(restore).RoundsOutcome; got != RestoreUnchanged {
			t.Errorf("the repeated restore has outcome %d", got)
		}
	})
}

func TestRounds_ForgottenAtLevel1_RunsAgainOnlyAtThatLevel(t *testing.T) {
	forEachRoundSource(t, func(t *testing.T, source roundSource) {
		r := newFixtureAtLevel(t, 1)
		r.runRounds(source, 0, 40, OK)
		r.runRounds(source, 0, 1, OK)
		r.runRounds(source, 40, 41, OK)
		if hist, _ := r.s.roundHistories.Get("job"); hist.positions != "" {
			t.Error("the state has a field that level 1 cannot read")
		}
		r.apply(&Configure{FeatureLevel: Level2})
		r.runRounds(source, 1, 20, RoundConflict)
		r.runRounds(source, 41, 42, OK)
	})
}
