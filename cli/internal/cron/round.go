package cron

import "time"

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

// Round identifies the occurrence of a periodic job that an invocation belongs to.
type Round struct {
	Name      string
	DueAt     time.Time     // when this round was due; zero if unknown
	NextDueAt time.Time     // when the next round is due; zero if unknown
	Period    time.Duration // time from this round to the next
}

// earlyStartTolerance is how long before a scheduled time an invocation may start and still belong to that time's
// round. The clock may be set back slightly just after cron has started the job, which would otherwise put the
// job in the previous round.
const earlyStartTolerance = 2 * time.Second

// roundNameLayout is the format of a round's name.
//
// A local time gets no UTC offset and is not converted to UTC. Hosts whose time zone data differs would otherwise give one
// round different names, and run it twice.
const roundNameLayout = "2006-01-02T15:04"

// RoundAt returns the round of an invocation that starts at now. That round is the most recent scheduled time in
// the time zone of now.
//
// When daylight saving time starts or ends, RoundAt follows Debian's cron. A job with a fixed time runs once: a
// skipped time is due when the clocks change, and a repeated time is due only the first time. A wildcard job, whose
// minute or hour begins with *, is due whenever the clock shows a matching time, so it has no round for a skipped
// time and two for a repeated one.
//
// A job that runs every hour is named by its time in UTC, and any other job by its wall-clock time. The second
// round of a repeated time has the UTC offset appended.
func (s *Schedule) RoundAt(now time.Time) Round {
	now = now.Add(earlyStartTolerance)
	// Only a scheduler that accepts either day field starts the job on a day that matches just one. Such a start
	// gets its own round, or it would be skipped. The next round stays the one that every scheduler starts.
	either := *s
	either.matchDayOrWeekday = true
	find := (*Schedule).fixedTimeRoundAt
	if s.followsClockChanges {
		find = (*Schedule).wildcardRoundAt
	}
	round := find(s, now)
	if s.dayMatchingAmbiguous {
		if other := find(&either, now); other.DueAt.Format(time.DateOnly) == now.Format(time.DateOnly) {
			round.Name, round.DueAt = other.Name, other.DueAt
		}
	}
	return round
}

func (s *Schedule) fixedTimeRoundAt(now time.Time) Round {
	shown := wallClock(now)
	if since, _ := now.ZoneBounds(); !since.IsZero() {
		if before := wallClock(since.Add(-time.Second)); before.After(shown) {
			shown = before // the clock was set back
		}
	}
	last := s.nearestWallClockMatch(shown, -time.Minute)
	next := s.nearestWallClockMatch(shown.Add(time.Minute), time.Minute)
	return Round{
		Name:      last.Format(roundNameLayout),
		DueAt:     fromWallClock(last, now.Location()),
		NextDueAt: fromWallClock(next, now.Location()),
		Period:    next.Sub(last),
	}
}

func (s *Schedule) wildcardRoundAt(now time.Time) Round {
	last := s.nearestMatchingInstant(now, -time.Minute)
	next := s.nearestMatchingInstant(now.Add(time.Nanosecond), time.Minute)
	name := last.Format(roundNameLayout)
	switch {
	case s.hour == allHoursMask:
		name = last.UTC().Format(roundNameLayout)
	case fromWallClock(wallClock(last), last.Location()).Before(last):
		name += last.Format("-07:00")
	}
	return Round{Name: name, DueAt: last, NextDueAt: next, Period: next.Sub(last)}
}

// nearestMatchingInstant is like nearestWallClockMatch for real time: it returns the first instant at which the clocks
// in the zone of t show a matching time. It returns the zero time if daylight saving time skips every match.
func (s *Schedule) nearestMatchingInstant(t time.Time, step time.Duration) time.Time {
	for range 200 { // each iteration searches one period with a constant UTC offset
		shown := wallClock(t)
		from := shown
		if step > 0 {
			from = shown.Add(time.Minute - time.Nanosecond) // nearestWallClockMatch rounds down
		}
		at := t.Add(s.nearestWallClockMatch(from, step).Sub(shown))
		since, until := t.ZoneBounds()
		if !until.IsZero() && !until.After(t) { // ZoneBounds ends a leap year one day early
			until = until.Add(24 * time.Hour)
		}
		switch {
		case !since.IsZero() && at.Before(since):
			t = since.Add(-time.Second)
		case !until.IsZero() && !at.Before(until):
			t = until
		default:
			return at
		}
	}
	return time.Time{}
}
