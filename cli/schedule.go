package cli

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// cronSchedule is a parsed five-field crontab schedule. Each field is a bit set of the values that it allows.
//
// Its methods work on wall-clock times represented as UTC, so that clock changes such as daylight saving time do not
// disturb the search for the next or previous match.
type cronSchedule struct {
	minute, hour, day, month, weekday uint64
	matchDayOrWeekday                 bool // matching either the day of the month or the weekday suffices
}

// scheduleAliases holds the schedules that anacron and systemd have names for.
var scheduleAliases = map[string]string{"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *",
	"@weekly": "0 0 * * 0", "@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *"}

// allHoursMask is the bit set of an hour field that allows all 24 hours.
const allHoursMask = 1<<24 - 1

// cronFields describes the fields of a crontab entry, in order.
var cronFields = []struct {
	least, most int
	names       []string // names of the values, starting at 0
}{{0, 59, nil}, {0, 23, nil}, {1, 31, nil},
	{1, 12, strings.Split(" jan feb mar apr may jun jul aug sep oct nov dec", " ")},
	{0, 7, strings.Split("sun mon tue wed thu fri sat", " ")}}

// parseSchedule parses an alias or the five fields of a crontab entry, following the rules of Debian's cron.
func parseSchedule(text string) (s cronSchedule, err error) {
	if fields, known := scheduleAliases[text]; known {
		text = fields
	}
	fields := strings.Fields(strings.ToLower(text))
	if len(fields) != len(cronFields) {
		return s, fmt.Errorf("%q is not a five-field cron schedule", text)
	}
	for i, set := range []*uint64{&s.minute, &s.hour, &s.day, &s.month, &s.weekday} {
		if *set, err = parseCronField(fields[i], i); err != nil {
			return s, err
		}
	}
	s.weekday |= s.weekday >> 7 & 1 // 7 is Sunday too
	s.matchDayOrWeekday = fields[2][0] != '*' && fields[4][0] != '*'
	if s.nearestMatch(time.Unix(0, 0).UTC(), time.Minute).IsZero() {
		return s, fmt.Errorf("%q never matches any date", text)
	}
	return s, nil
}

// parseCronField parses a comma-separated list of values, ranges and steps.
func parseCronField(text string, field int) (set uint64, err error) {
	rule := &cronFields[field]
	value := func(v string) int {
		n, parseErr := strconv.Atoi(v)
		if i := slices.Index(rule.names, v); i >= 0 && v != "" {
			n, parseErr = i, nil
		}
		if parseErr != nil || n < rule.least || n > rule.most {
			err = fmt.Errorf("%q is not a value from %d to %d (cron field %d)", v, rule.least, rule.most, field+1)
		}
		return n
	}
	for part := range strings.SplitSeq(text, ",") {
		values, by, stepped := strings.Cut(part, "/")
		from, to, ranged := strings.Cut(values, "-")
		first, last, step := rule.least, rule.most, 1
		if values != "*" {
			first = value(from)
			if last = first; ranged {
				last = value(to)
			}
		}
		if stepped {
			step, _ = strconv.Atoi(by)
			step = min(step, rule.most+1) // prevents overflow below
		}
		if err == nil && (first > last || step < 1 || stepped && !ranged && values != "*") {
			err = fmt.Errorf("%q is not a valid cron range or step, such as 1-5 or */10", part)
		}
		if err != nil {
			return 0, err
		}
		for ; first <= last; first += step {
			set |= 1 << first
		}
	}
	return set, nil
}

func hasBit(set uint64, value int) bool { return set>>value&1 == 1 }

func (s *cronSchedule) matchesDay(t time.Time) bool {
	day, weekday := hasBit(s.day, t.Day()), hasBit(s.weekday, int(t.Weekday()))
	return hasBit(s.month, int(t.Month())) && (day && weekday || s.matchDayOrWeekday && (day || weekday))
}

// nearestMatch returns the first matching time, starting at t and moving by step, which is one minute forward or
// backward. It returns the zero time if there is no match within 40 years.
func (s *cronSchedule) nearestMatch(t time.Time, step time.Duration) time.Time {
	t = t.Truncate(time.Minute)
	for range 40*366 + 2*24*60 { // a day that does not match is skipped in one step
		switch midnight := t.Truncate(24 * time.Hour); {
		case s.matchesDay(t) && hasBit(s.hour, t.Hour()) && hasBit(s.minute, t.Minute()):
			return t
		case s.matchesDay(t):
		case step < 0:
			t = midnight
		default:
			t = midnight.Add(24*time.Hour - time.Minute)
		}
		t = t.Add(step)
	}
	return time.Time{}
}

// wallClock returns the wall-clock reading of t, represented as a time in UTC.
func wallClock(t time.Time) time.Time {
	_, offset := t.Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}

// fromWallClock is the inverse of wallClock. It returns the instant at which clocks in zone show the time t. If
// they show it twice because they are set back, it returns the first instant. If they skip it because they are
// set forward, it returns the instant of the change.
func fromWallClock(t time.Time, zone *time.Location) time.Time {
	at := time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), 0, 0, zone)
	since, until := at.ZoneBounds()
	switch shown := wallClock(at); {
	case shown.Before(t):
		return until
	case shown.After(t):
		return since
	case !since.IsZero(): // t may also have occurred before the clocks were set back
		if first := at.Add(wallClock(since).Sub(wallClock(since.Add(-time.Second))) - time.Second); first.Before(since) {
			return first
		}
	}
	return at
}

// scheduledRound identifies the occurrence of a periodic job that an invocation belongs to.
type scheduledRound struct {
	name      string
	nextDueAt time.Time     // when the next round is due; zero if unknown
	period    time.Duration // time from this round to the next
}

// earlyStartTolerance is how long before a scheduled time an invocation may start and still belong to that time's
// round. The clock may be set back slightly just after cron has started the job, which would otherwise put the
// job in the previous round.
const earlyStartTolerance = 2 * time.Second

// maxSameDayGap applies to schedules whose hour field is *. Within a day, their scheduled times are never further
// apart than this. A longer gap means that the schedule skips whole days, during which the UTC offset may change.
const maxSameDayGap = 2 * time.Hour

// roundAt returns the round of an invocation that starts at now. That round is the most recent scheduled time in
// this machine's time zone.
//
// If daylight saving time skips a scheduled time, its round starts when the clocks change. If it repeats a
// scheduled time, there is only one round for both occurrences, unless the job runs every hour.
//
// Rounds are named so that machines in different time zones agree on the name. A job that runs every hour is
// named by its time in UTC, and any other job by its wall-clock time.
func (s *cronSchedule) roundAt(now time.Time) scheduledRound {
	now = now.Add(earlyStartTolerance)
	shown := wallClock(now)
	if s.hour == allHoursMask {
		last, next := s.nearestMatch(shown, -time.Minute), s.nearestMatch(shown.Add(time.Minute), time.Minute)
		start, due := now.Add(last.Sub(shown)), now.Add(next.Sub(shown))
		if shown.Sub(last) > maxSameDayGap { // the UTC offset may have changed since then
			start = fromWallClock(last, now.Location())
		}
		if next.Sub(shown) > maxSameDayGap {
			due = fromWallClock(next, now.Location())
		}
		return scheduledRound{start.UTC().Format("2006-01-02T15:04Z"), due, next.Sub(last)}
	}
	if since, _ := now.ZoneBounds(); !since.IsZero() {
		if before := wallClock(since.Add(-time.Second)); before.After(shown) {
			shown = before // the clock was set back
		}
	}
	last, next := s.nearestMatch(shown, -time.Minute), s.nearestMatch(shown.Add(time.Minute), time.Minute)
	return scheduledRound{last.Format("2006-01-02T15:04"), fromWallClock(next, now.Location()), next.Sub(last)}
}

// waitDeadline returns when an invocation stops waiting for the lock, which is shortly before the next round is
// due. The invocation must have exited by then, because systemd does not start a timer's service while it is
// still active.
func (r *scheduledRound) waitDeadline(now time.Time) time.Time {
	return r.nextDueAt.Add(-min(time.Minute, r.period/10, r.nextDueAt.Sub(now)/2))
}

// startsSuspiciouslyLate reports whether now is so close to the next round that the crontab entry probably has a
// different schedule than --once-per.
func (r *scheduledRound) startsSuspiciouslyLate(now time.Time) bool {
	return r.nextDueAt.Sub(now) < min(r.period/10, time.Hour)
}
