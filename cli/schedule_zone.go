package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
	_ "time/tzdata" // many container images have no time zone database
)

// A scheduler starts a job within promptStartDelay of its scheduled time unless something holds it up. A start that
// is more than lateStartDelay after the scheduled time probably has another cause.
const (
	promptStartDelay = time.Minute
	lateStartDelay   = 5 * time.Minute
)

// scheduleZone is the time zone in which a schedule is evaluated.
type scheduleZone struct {
	location     *time.Location
	name         string // in the IANA database; empty if the zone comes from a file that does not reveal it
	sourceEnvVar string // the environment variable that selected the zone, if any
}

// scheduledRoundAt returns the round of an invocation that starts at now, given the value of --once-per. It adds
// any doubts about the time zone to c.warnings.
func (c *invocation) scheduledRoundAt(text string, now time.Time) (scheduledRound, error) {
	prefix, fields := cutZonePrefix(text)
	s, err := parseSchedule(fields)
	if err != nil {
		return scheduledRound{}, fmt.Errorf("%w: use the same schedule as the crontab entry, such as "+
			"--once-per '0 3 * * *', or @daily", err)
	}
	zone, err := c.chooseScheduleZone(prefix)
	if err != nil {
		return scheduledRound{}, fmt.Errorf("%w: name the scheduler's time zone as in --once-per "+
			"'CRON_TZ=America/New_York %s'", err, fields)
	}
	round := s.roundAt(now.In(zone.location))
	if round.dueAt.IsZero() || round.nextDueAt.IsZero() {
		return scheduledRound{}, fmt.Errorf("%q only matches times that daylight saving time skips", fields)
	}
	round.schedule = canonicalSchedule(s, zone)
	if s.dayMatchingAmbiguous {
		round.warning = fmt.Sprintf("schedulers disagree about %q: some start the job when both the day "+
			"of the month and the weekday match, others when either does. For either, write both fields without *; "+
			"for both, set one field to * and check the date in the job", fields)
	}

	// Debian's cron passes TZ and CRON_TZ from the crontab to the job, but schedules it in the machine's zone.
	// Other schedulers honor these variables, so only the start time reveals which kind of scheduler started the job.
	machine, err := c.machineZone()
	if err != nil || now.Sub(round.dueAt) <= lateStartDelay ||
		now.Sub(s.roundAt(now.In(machine.location)).dueAt) >= promptStartDelay {
		return round, nil //nolint:nilerr // without the machine's zone, there is nothing to compare
	}
	mismatch := fmt.Sprintf("this start matches %q in the machine's time zone (%s), but not in %s", fields, machine, zone)
	if zone.sourceEnvVar == "" {
		c.pendingWarnings = append(c.pendingWarnings, mismatch+"; check that CRON_TZ names the time zone that the scheduler uses")
		return round, nil
	}
	return scheduledRound{}, fmt.Errorf("%s, which $%s selects. The scheduler seems to ignore that variable, as "+
		"Debian's cron does, so runs would be skipped. Name the scheduler's time zone: --once-per 'CRON_TZ=%s %s'",
		mismatch, zone.sourceEnvVar, machine, fields)
}

// cutZonePrefix splits a schedule into its CRON_TZ=ZONE or TZ=ZONE prefix, if it has one, and the rest.
func cutZonePrefix(text string) (prefix, rest string) {
	words := strings.Fields(text)
	if len(words) > 0 && (strings.HasPrefix(words[0], "CRON_TZ=") || strings.HasPrefix(words[0], "TZ=")) {
		prefix, words = words[0], words[1:]
	}
	return prefix, strings.Join(words, " ")
}

// chooseScheduleZone returns the zone named by the schedule's prefix, $CRON_TZ or $TZ, in that order, and otherwise
// the machine's. Unlike time.Local, it does not fall back to UTC if the zone cannot be loaded.
func (c *invocation) chooseScheduleZone(prefix string) (scheduleZone, error) {
	if _, name, found := strings.Cut(prefix, "="); found {
		return loadZone(name)
	}
	for _, variable := range []string{"CRON_TZ", "TZ"} {
		if name := c.env[variable]; name != "" {
			zone, err := loadZone(name)
			if err != nil {
				return zone, fmt.Errorf("$%s: %w", variable, err)
			}
			zone.sourceEnvVar = variable
			return zone, nil
		}
	}
	return c.machineZone()
}

// machineZone returns the time zone of a process that has no $TZ, such as the cron daemon.
func (c *invocation) machineZone() (scheduleZone, error) {
	zone, err := loadZoneFile(c.host.timeZoneFile)
	switch {
	case !errors.Is(err, fs.ErrNotExist):
		return zone, err
	case c.env["TZ"] != "":
		return newScheduleZone(time.UTC, ""), nil
	}
	return newScheduleZone(c.host.timeZone, ""), nil // UTC, except on Windows
}

// loadZone loads a time zone given its name or the absolute path of its file, as $TZ accepts them.
func loadZone(name string) (scheduleZone, error) {
	if name = strings.TrimPrefix(name, ":"); filepath.IsAbs(name) {
		return loadZoneFile(name)
	}
	location, err := time.LoadLocation(name)
	if err != nil || name == "" || name == "Local" {
		return scheduleZone{}, fmt.Errorf("unknown time zone %q", name)
	}
	return newScheduleZone(location, name), nil
}

// loadZoneFile loads a time zone from a TZif file. It knows the zone's name if the file is in a zoneinfo directory,
// or is a symbolic link into one.
func loadZoneFile(path string) (scheduleZone, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return scheduleZone{}, fmt.Errorf("failed to load time zone: %w", err)
	}
	location, err := time.LoadLocationFromTZData(path, data)
	if err != nil {
		return scheduleZone{}, fmt.Errorf("failed to load time zone: %s: %w", path, err)
	}
	target, _ := os.Readlink(path)
	_, name, found := strings.Cut(path, "zoneinfo/")
	if !found {
		_, name, _ = strings.Cut(target, "zoneinfo/")
	}
	return newScheduleZone(location, name), nil
}

// newScheduleZone returns a zone with a normalized name. UTC has many names, and often none.
func newScheduleZone(location *time.Location, name string) scheduleZone {
	t := time.Unix(0, 0).In(location)
	_, offset := t.Zone()
	switch _, until := t.ZoneBounds(); {
	case offset == 0 && until.IsZero():
		name = "UTC"
	case strings.HasSuffix(name, "UTC"): // a container's /etc/localtime links there, and the host's was mounted over it
		name = ""
	}
	return scheduleZone{location: location, name: strings.TrimPrefix(name, "posix/")}
}

// String returns the name of the zone, or else the path of its file.
func (z scheduleZone) String() string {
	if z.name == "" {
		return z.location.String()
	}
	return z.name
}

// unnamedZonePrefix matches the prefix that canonicalSchedule gives to a zone whose name is unknown.
var unnamedZonePrefix = regexp.MustCompile(`^CRON_TZ=[+-]\d{4}/[+-]\d{4}$`)

// canonicalSchedule returns a schedule with its zone, such as "CRON_TZ=Europe/Berlin 0 3 * * 1-5", in a form that
// machines can compare. A zone whose name is unknown is given by its UTC offsets in January and July, as in
// "CRON_TZ=+0100/+0200". A schedule that is due at the same instants as in UTC, such as */5 * * * *, is given in UTC,
// so that machines in different zones agree on it.
func canonicalSchedule(s cronSchedule, zone scheduleZone) string {
	var offsets []string
	sameAsUTC := strings.HasSuffix(s.String(), " * * * *")
	for _, month := range []time.Month{time.January, time.July} {
		t := time.Date(2026, month, 1, 0, 0, 0, 0, zone.location) // a fixed year keeps the result stable
		offsets = append(offsets, t.Format("-0700"))
		_, offset := t.Zone()
		shift := (offset/60%60 + 60) % 60
		sameAsUTC = sameAsUTC && (s.minute<<shift|s.minute>>(60-shift))&(1<<60-1) == s.minute
	}
	if sameAsUTC {
		zone.name = "UTC"
	}
	return "CRON_TZ=" + cmp.Or(zone.name, strings.Join(offsets, "/")) + " " + s.String()
}
