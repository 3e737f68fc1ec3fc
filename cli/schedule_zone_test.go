package cli

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/cli/internal/cron"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// writeZoneFile writes a TZif file for a zone with a constant UTC offset, and returns its path.
func writeZoneFile(t *testing.T, name string, offset time.Duration) string {
	t.Helper()
	data := append([]byte("TZif"), make([]byte, 32)...)
	for _, n := range []uint32{1, 4, uint32(offset / time.Second)} { // zone types, bytes of abbreviations, offset
		data = binary.BigEndian.AppendUint32(data, n)
	}
	path := filepath.Join(t.TempDir(), name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, append(data, "\x00\x00ZZZ\x00"...), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestOncePer_TimeZone(t *testing.T) {
	linked, copied := filepath.Join(t.TempDir(), "localtime"), writeZoneFile(t, "localtime", 9*time.Hour)
	if err := os.Symlink(writeZoneFile(t, "zoneinfo/Asia/Tokyo", 9*time.Hour), linked); err != nil {
		testenv.Unavailable(t, "symbolic links: %v", err)
	}
	const office, newYork, tokyo = "0 9-17 * * *", "CRON_TZ=America/New_York ", "CRON_TZ=Asia/Tokyo "
	for _, c := range []struct {
		name, text, env, machine, utc string
		round, schedule, warning, err string
	}{
		{name: "prefix", text: newYork + office, env: "CRON_TZ=Asia/Tokyo TZ=bad", utc: "20:00",
			round: "15:00", schedule: newYork + office},
		{name: "TZ prefix and alias", text: "TZ=Asia/Tokyo\t@daily", utc: "14:00", round: "00:00", schedule: tokyo + "0 0 * * *"},
		{name: "CRON_TZ", text: office, env: "CRON_TZ=America/New_York TZ=Asia/Tokyo", utc: "20:00",
			round: "15:00", schedule: newYork + office},
		{name: "TZ", text: office, env: "TZ=:Asia/Tokyo", utc: "01:00", round: "10:00", schedule: tokyo + office},
		{name: "machine", text: office, machine: linked, utc: "01:00", round: "10:00", schedule: tokyo + office},
		{name: "unnamed machine zone", text: office, machine: copied, utc: "01:00", round: "10:00",
			schedule: "CRON_TZ=+0900/+0900 " + office},
		{name: "unnamed zone is irrelevant", text: "*/5 * * * *", machine: copied, utc: "10:00",
			round: "10:00", schedule: "CRON_TZ=UTC */5 * * * *"},
		{name: "no machine zone", text: office, utc: "10:00", round: "10:00", schedule: "CRON_TZ=UTC " + office},
		{name: "alias of UTC", text: office, env: "TZ=Etc/UTC", utc: "10:00", round: "10:00", schedule: "CRON_TZ=UTC " + office},
		{name: "zone is irrelevant", text: "CRON_TZ=Asia/Kolkata */5 * * * *", utc: "10:00",
			round: "10:00", schedule: "CRON_TZ=UTC */5 * * * *"},
		{name: "zone shifts the minute", text: "CRON_TZ=Asia/Kolkata @hourly", utc: "10:30",
			round: "10:30", schedule: "CRON_TZ=Asia/Kolkata 0 * * * *"},
		{name: "late start", text: office, env: "TZ=Asia/Tokyo", utc: "10:20", round: "17:00", schedule: tokyo + office},

		{name: "scheduler ignores TZ", text: office, env: "TZ=Asia/Tokyo", utc: "10:00", err: "'CRON_TZ=UTC " + office},
		{name: "scheduler ignores CRON_TZ", text: office, env: "CRON_TZ=UTC", machine: linked, utc: "01:00", err: "'" + tokyo + office},
		{name: "scheduler ignores prefix", text: tokyo + office, utc: "10:00",
			round: "17:00", schedule: tokyo + office, warning: "machine's time zone (UTC)"},
		{name: "ambiguous days", text: "0 3 */2 * 2", utc: "03:00",
			round: "03:00", schedule: "CRON_TZ=UTC 0 3 */2 * 2", warning: "schedulers disagree"},

		{name: "unknown prefix", text: "CRON_TZ=Mars/Olympus " + office, utc: "10:00", err: `unknown time zone "Mars/Olympus"`},
		{name: "empty prefix", text: "CRON_TZ= " + office, utc: "10:00", err: `unknown time zone ""`},
		{name: "unknown CRON_TZ", text: office, env: "CRON_TZ=Tokyo", utc: "10:00", err: "$CRON_TZ: unknown time zone"},
		{name: "POSIX TZ", text: office, env: "TZ=JST-9", utc: "10:00", err: "$TZ: unknown time zone"},
		{name: "corrupt machine zone", text: office, machine: writeConfigFile(t, "x"), utc: "10:00", err: "failed to load time zone"},
		{name: "always skipped", text: "CRON_TZ=America/New_York * 2 8-14 3 */7", utc: "10:00", err: "daylight saving time skips"},
	} {
		t.Run(c.name, func(t *testing.T) {
			in := &invocation{env: newEnvironment(strings.Fields(c.env)), host: hostEnv{timeZone: time.UTC, timeZoneFile: c.machine}}
			got, err := in.scheduledRoundAt(c.text, parseUTC(t, "2026-12-22T"+c.utc+":01Z"))
			if (err != nil) != (c.err != "") || err != nil && !strings.Contains(err.Error(), c.err) {
				t.Fatalf("got error %v, want %q", err, c.err)
			}
			if err == nil && (got.Name != "2026-12-22T"+c.round || got.schedule != c.schedule) {
				t.Errorf("got round %s of %q, want %s of %q", got.Name, got.schedule, c.round, c.schedule)
			}
			if warnings := strings.Join(in.pendingWarnings, "\n") + got.warning; (warnings != "") != (c.warning != "") || !strings.Contains(warnings, c.warning) {
				t.Errorf("got warnings %q, want %q", warnings, c.warning)
			}
		})
	}
}

func TestRound_WaitDeadline_PrecedesNextRound(t *testing.T) {
	daily, err := cron.Parse("0 3 * * *")
	if err != nil {
		t.Fatal(err)
	}
	for start, want := range map[string]struct {
		until     string
		misplaced bool
	}{
		"2026-12-22T03:00:01Z": {"2026-12-23T02:59:00Z", false},
		"2026-12-22T20:00:00Z": {"2026-12-23T02:59:00Z", false},
		"2026-12-22T02:30:00Z": {"2026-12-22T02:59:00Z", true}, // as if the crontab entry were for 02:30
		"2026-12-22T02:59:50Z": {"2026-12-22T02:59:55Z", true},
	} {
		now := parseUTC(t, start)
		r := scheduledRound{Round: daily.RoundAt(now)}
		if got := r.waitDeadline(now); !got.Equal(parseUTC(t, want.until)) || r.startsSuspiciouslyLate(now) != want.misplaced {
			t.Errorf("%s: waits until %s, seems misplaced: %v", start, got, r.startsSuspiciouslyLate(now))
		}
	}
}

func parseUTC(t *testing.T, text string) time.Time {
	t.Helper()
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		t.Fatal(err)
	}
	return at.UTC()
}
