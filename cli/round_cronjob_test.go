package cli

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/sidelock/sidelock/cli/internal/cron"
)

// cronJobPod returns the name that Kubernetes gives to a pod of a scheduled Job.
func cronJobPod(cronJob string, scheduledAt time.Time, suffix string) string {
	return fmt.Sprintf("%s-%d-%s", cronJob, scheduledAt.Unix()/60, suffix)
}

func TestRound_CronJobPods_OnlyLaterJobIsRepeat(t *testing.T) {
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	due := time.Date(2026, 10, 25, 0, 30, 0, 0, time.UTC).In(zone) // 02:30, which occurs twice on this day
	round := scheduledRound{Round: cron.Round{DueAt: due, NextDueAt: due.Add(25 * time.Hour)}}
	pod := func(after time.Duration) string { return cronJobPod("db-dump", due.Add(after), "x7k2p") }
	for _, c := range []struct {
		name, first, second string
		want                bool
	}{
		{"later Job", pod(0), pod(6 * time.Hour), true},
		{"next minute", pod(0), pod(time.Minute), true},
		{"both after the due time", pod(3 * time.Hour), pod(6 * time.Hour), true},
		{"retry", pod(0), cronJobPod("db-dump", due, "m4wq9"), false},
		{"clocks set back", pod(0), pod(time.Hour), false},
		{"late pod of the previous round ran it", pod(-24 * time.Hour), pod(0), false},
		{"late pod of the previous round", pod(0), pod(-24 * time.Hour), false},
		{"Job of the next round on a slow clock", pod(0), pod(25 * time.Hour), false},
		{"other CronJob", pod(0), cronJobPod("db", due.Add(6*time.Hour), "m4wq9"), false},
		{"manual Job", pod(0), "db-dump-manual-m4wq9", false},
		{"after a manual Job", "db-dump-manual-m4wq9", pod(0), false},
		{"manual Jobs named by date", "db-dump-20261025-x7k2p", "db-dump-20261026-m4wq9", false},
		{"machines", "db-1-paris", "db-2-tokyo", false},
	} {
		if got := round.isRepeatedByCronJob(c.first, c.second); got != c.want {
			t.Errorf("%s: %s after %s: got %t, want %t", c.name, c.second, c.first, got, c.want)
		}
	}
}

func TestRunOncePer_CronJobStartsRoundAgain_Conflicts(t *testing.T) {
	for scheduledAfter, want := range map[time.Duration]int{0: ExitOK, 3 * time.Hour: ExitRoundConflict} {
		simulate(t, func(t *testing.T, s *fakeSidecar) {
			due := time.Now().UTC().Truncate(24 * time.Hour) // the fake clock starts at midnight
			time.Sleep(3 * time.Hour)
			s.host.hostname = func() (string, error) { return cronJobPod("nightly", due.Add(scheduledAfter), "m4wq9"), nil }
			s.on("GET /v1/locks/nightly", http.StatusOK, fmt.Sprintf(`{"name":"nightly","round":{"name":%q,"state":"done","owner":"%s:1"}}`,
				due.Format("2006-01-02T15:04"), cronJobPod("nightly", due, "x7k2p")))
			wantExit := s.start(t, "run", "nightly", "--once-per", "CRON_TZ=UTC @daily", "--", "sh", "-c", ":")
			s.nextStream(t).send(`{"code":"round_done","title":"Round done","status":409}`)
			if stderr := wantExit(want).stderr; want == ExitRoundConflict {
				mustContain(t, stderr, "was not run", "CronJob", "'CRON_TZ=UTC 0 0 * * *'")
			} else if stderr != "" {
				t.Errorf("a retry printed %q", stderr)
			}
		})
	}
}

func TestRunOncePer_ClockLagsCronJob_UsesTimeOfPod(t *testing.T) {
	for _, c := range []struct {
		lag              time.Duration
		inOwner          bool
		round, nextRunIn string
	}{
		{lag: time.Minute, round: "2000-01-02T00:00", nextRunIn: "24h0m0s"},
		{lag: time.Minute, inOwner: true, round: "2000-01-02T00:00", nextRunIn: "24h0m0s"},
		{lag: time.Hour - time.Second, round: "2000-01-02T00:00", nextRunIn: "24h0m0s"},
		{lag: time.Hour, round: "2000-01-01T00:00", nextRunIn: "1h0m0s"},
		{lag: -time.Hour, round: "2000-01-02T00:00", nextRunIn: "23h0m0s"},
	} {
		simulate(t, func(t *testing.T, s *fakeSidecar) {
			due := time.Now().Add(24 * time.Hour) // the fake clock starts at midnight
			time.Sleep(time.Until(due) - c.lag)
			pod, owner := cronJobPod("nightly", due, "m4wq9"), "web:1"
			if c.inOwner {
				pod, owner = "web", pod+":1"
			}
			s.host.hostname = func() (string, error) { return pod, nil }
			wantExit := s.start(t, "run", "nightly", "--once-per", "CRON_TZ=UTC @daily", "--owner", owner, "--", "sh", "-c", ":")
			h := s.nextStream(t)
			if h.form.Get("round") != c.round || h.form.Get("next_run_in") != c.nextRunIn {
				t.Errorf("%+v: asked for %v", c, h.form)
			}
			h.send(`{"code":"round_done","title":"Round done","status":409}`)
			wantExit(ExitOK)
		})
	}
}
