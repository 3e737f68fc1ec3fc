package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/cli/internal/cron"
	"github.com/sidelock/sidelock/client"
)

// In each case, the lock's latest round has the requested name and is done.
func TestRound_DoneButNotVerified_IsNotReportedAsDone(t *testing.T) {
	for _, c := range []struct {
		err          error
		stored, text string
		code         int
	}{
		{client.ErrRoundConflict, "0 3 * * 0", "--previous-schedule '0 3 * * 0'", ExitRoundConflict},
		{client.ErrRoundConflict, "0 3 * * *", "the 5m in which a start counts as a retry", ExitRoundConflict},
		{client.ErrHeld, "0 3 * * 0", "was skipped", ExitLockHeld},
		{client.ErrUnavailable, "0 3 * * *", "was not run", ExitFailed},
	} {
		r := &runCommand{round: scheduledRound{Round: cron.Round{Name: "mon", Period: 24 * time.Hour}, schedule: "0 3 * * *"}}
		text, code := r.describeRoundOutcome(c.err, &api.Round{Name: "mon", State: "done", Schedule: c.stored}, time.Time.String)
		if code != c.code || !strings.Contains(text, c.text) {
			t.Errorf("%v, %s: %q and %d, want %q and %d", c.err, c.stored, text, code, c.text, c.code)
		}
	}
}

func TestRunOncePer_Conflict_SendsScheduleAndFails(t *testing.T) {
	simulate(t, func(t *testing.T, s *fakeSidecar) {
		time.Sleep(3 * time.Hour) // the fake clock starts at midnight
		wantExit := s.start(t, "run", "nightly", "--once-per", "CRON_TZ=UTC @daily", "--rerun",
			"--previous-schedule", "CRON_TZ=Asia/Tokyo @weekly", "--", "sh", "-c", ":")
		h := s.nextStream(t)
		for name, want := range map[string]string{"schedule": "CRON_TZ=UTC 0 0 * * *", "retry_window": "5m0s",
			"rerun": "true", "previous_schedule": "CRON_TZ=Asia/Tokyo 0 0 * * 0"} {
			if got := h.form.Get(name); got != want {
				t.Errorf("%s is %q, want %q", name, got, want)
			}
		}
		delay, _ := time.ParseDuration(h.form.Get("start_delay"))
		next, _ := time.ParseDuration(h.form.Get("next_run_in"))
		if delay.Round(time.Hour) != 3*time.Hour || next.Round(time.Hour) != 21*time.Hour {
			t.Errorf("start_delay is %v and next_run_in is %v", delay, next)
		}
		h.send(`{"code":"round_conflict","title":"Round conflict","status":422}`)
		mustContain(t, wantExit(ExitRoundConflict).stderr, "was not run")
	})
}

func TestRound_DoneByOtherJob_IsNotReportedAsDone(t *testing.T) {
	for _, schedule := range []string{"0 3 * * *", ""} {
		r := &runCommand{Job: "prune", Rerun: schedule == "", round: scheduledRound{Round: cron.Round{Name: "mon"}, schedule: schedule}}
		latest := &api.Round{Name: "mon", State: "done", Schedule: "0 3 * * *", Job: "backup"}
		text, code := r.describeRoundOutcome(client.ErrRoundConflict, latest, time.Time.String)
		if code != ExitRoundConflict || !strings.Contains(text, "add --job 'backup'") {
			t.Errorf("after a conflict: %q and %d", text, code)
		}
		if text, code := r.describeRoundOutcome(client.ErrHeld, latest, time.Time.String); code != ExitLockHeld {
			t.Errorf("after the wait: %q and %d", text, code)
		}
	}
}

func TestDescribeRoundConflict_OlderRound_PointsToTheClock(t *testing.T) {
	r := &runCommand{}
	r.round.Name, r.round.schedule = "2027-01-05T03:00", "* * * * *"
	latest := &api.Round{Name: "2027-01-05T03:17", Schedule: r.round.schedule, Owner: "web-1:7"}
	mustContain(t, r.describeRoundConflict(latest, nil), "web-1", latest.Name, "clock", "sidelock jobs forget")
}
