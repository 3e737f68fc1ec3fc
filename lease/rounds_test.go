package lease

import (
	"fmt"
	"testing"
	"time"
)

func TestRound_EachEnd_DecidesWhoMayRun(t *testing.T) {
	for _, c := range []struct {
		what         string
		end          func(r *rig, grant Token)
		first, again Code // for the next machine, if the round may run once, or twice
	}{
		{"done", func(r *rig, _ Token) { r.do(release("job", "a", exit(0))) }, RoundDone, RoundDone},
		{"failed", func(r *rig, _ Token) { r.do(release("job", "a", exit(3))) }, RoundFailed, OK},
		{"no result", func(r *rig, _ Token) { r.do(release("job", "a")) }, RoundFailed, OK},
		{"not begun", func(r *rig, _ Token) { r.do(release("job", "a", unused)) }, OK, OK},
		{"machine died", func(r *rig, _ Token) { r.pass(Time(15 * time.Second).Sub(r.now)) }, RoundFailed, OK},
		{"forced", func(r *rig, t Token) { r.do(force("job", t, immediate)) }, RoundFailed, OK},
		{"revoked", func(r *rig, _ Token) { r.do(onLease(OpRevokeLease, "a")) }, RoundFailed, OK},
	} {
		for attempts, want := range []Code{c.first, c.first, c.again} {
			next := acquire("job", "b", round("mon"), runs(uint32(attempts)), wait, ttl(time.Minute))
			for _, waits := range []bool{false, true} {
				r := newRig(t)
				grant := r.held(r.do(acquire("job", "a", round("mon")))).Token
				if waits {
					r.queued(r.do(next), 1)
					r.pass(9 * time.Second)
					r.do(next)
				}
				c.end(r, grant)
				r.restore()
				if got := r.do(next); got.Code != want {
					t.Errorf("%s, waits %v: %d runs allowed: %q, want %q", c.what, waits, attempts, got.Code, want)
				}
			}
		}
	}
}

// A machine that comes late need not wait for somebody who tries the job by hand.
func TestRound_DoneAndLockTaken_IsToldAtOnce(t *testing.T) {
	r := newRig(t)
	r.do(acquire("job", "a", round("mon")))
	r.do(release("job", "a", exit(0)))
	r.held(r.do(acquire("job", "trial")))
	r.want(r.do(acquire("job", "b", round("mon"), wait)), RoundDone)
	r.queued(r.do(acquire("job", "b", round("tue"), wait)), 1)
}

// The request that runs may allow more runs than one that comes meanwhile.
func TestRound_SecondRunGoesOn_OthersWait(t *testing.T) {
	r := newRig(t)
	r.do(acquire("job", "a", round("mon")))
	r.do(release("job", "a", exit(1)))
	r.held(r.do(acquire("job", "b", round("mon"), runs(2))))
	r.queued(r.do(acquire("job", "c", round("mon"), wait)), 1)
	if got := r.s.Answer(Query{Kind: QueryName, Space: Locks, Name: "job"}).Info.Round; got.Run != 2 || got.Outcome != Running || got.Owner != "b" {
		t.Errorf("%+v", got)
	}
	r.do(release("job", "b", exit(0)))
	r.want(r.do(acquire("job", "c", round("mon"), wait)), RoundDone)
}

func TestRounds_EarlierOnes_AreRemembered(t *testing.T) {
	r := newRig(t)
	for i := range RememberRounds + 1 {
		l := fmt.Sprint(i)
		r.held(r.do(acquire("job", l, round(l))))
		r.do(release("job", l, exit(uint8(i%2))))
	}
	r.restore()
	for i := range RememberRounds {
		r.want(r.do(acquire("job", "late", round(fmt.Sprint(i+1)))), []Code{RoundFailed, RoundDone}[i%2])
	}
	r.held(r.do(acquire("job", "late", round("0"))))
}

func TestRounds_YearlyJob_IsForgottenLater(t *testing.T) {
	r := newRig(t)
	r.do(acquire("job", "a", round("2026")))
	r.do(release("job", "a", exit(0)))
	r.pass(RememberRound - 1)
	r.restore()
	r.want(r.do(acquire("job", "b", round("2026"))), RoundDone)
	r.pass(1)
	if b := r.s.Counts().Bytes; b != 0 {
		t.Errorf("%d bytes are left", b)
	}
	r.held(r.do(acquire("job", "b", round("2026"))))
}

func TestRounds_TooManyLocks_RefusesOnlyNewOnes(t *testing.T) {
	const most = 10
	r := newRig(t, func(s *Settings) { s.MaxBytes = 2 * most * roundsBytes })
	job := func(i int, name string) Result {
		l := fmt.Sprint(i, name)
		got := r.do(acquire(fmt.Sprint("job", i), l, round(name)))
		r.do(release(fmt.Sprint("job", i), l, exit(0)))
		return got
	}
	for i := range most {
		r.held(job(i, "mon"))
	}
	if got := r.want(job(most, "mon"), TooManyLeases); got.Detail != DetailRounds || got.Max != most {
		t.Errorf("%+v", got)
	}
	r.held(job(0, "tue"))
	r.want(r.do(acquire("job0", "late", round("mon"))), RoundDone)
	r.held(r.do(acquire("other", "x")))
}

// The rounds of a lock are remembered for 400 days, far longer than the places that a quota counts.
func TestRounds_KeyWithManyLocks_LeavesRoomForOthers(t *testing.T) {
	const most = 10
	r := newRig(t, func(s *Settings) { s.MaxBytes = 2 * most * roundsBytes })
	run := func(key, lock string) Result {
		got := r.do(acquire(lock, lock, round("mon"), func(c *Command) { c.Account, c.Quota = key, 1 }))
		r.do(release(lock, lock, exit(0)))
		return got
	}
	for i := range most / 2 {
		r.held(run("busy", fmt.Sprint("busy", i)))
	}
	if got := r.want(run("busy", "more"), QuotaExceeded); got.Detail != DetailRoundsOfKey {
		t.Errorf("%+v", got)
	}
	r.restore()
	r.held(run("other", "nightly"))
	r.pass(RememberRound)
	r.held(run("busy", "more"))
}
