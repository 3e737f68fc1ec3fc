//go:build unix

package cli

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
)

// The message about a conflict tells the user to pass the stored schedule as --previous-schedule.
func TestValidateSchedules_StoredSchedule_IsAcceptedAsPrevious(t *testing.T) {
	longest := "CRON_TZ=America/Argentina/ComodRivadavia"
	for _, field := range []struct{ least, most int }{{0, 59}, {0, 23}, {1, 31}, {1, 12}} {
		var pairs []string
		for value := field.least; value < field.most; value += 3 {
			pairs = append(pairs, fmt.Sprintf("%d-%d", value, value+1))
		}
		if (field.most-field.least)%3 == 0 {
			pairs = append(pairs, strconv.Itoa(field.most))
		}
		longest += " " + strings.Join(pairs, ",")
	}
	longest += " 0-1,3-4,6"
	for _, stored := range []string{longest, "CRON_TZ=+0100/+0200 0 3 * * *", "CRON_TZ=-0330/-0230 0 3 * * *"} {
		form := requestOfRun(t, "--once-per", longest, "--previous-schedule", stored)
		if form.Get("schedule") != longest || form.Get("previous_schedule") != stored {
			t.Errorf("%s: sent %v", stored, form)
		}
	}
}

// The digests are fixed because hosts with different releases must agree on them.
func TestRunRound_Job_DefaultsToDigestOfCommand(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{
		"cmd-c6832767": {"--", "echo", "a", "b"},
		"cmd-8a0686df": {"--", "echo", "a b"},
		"report":       {"--job", "report", "--", "echo", "a b"},
	} {
		s := newFakeSidecar(t)
		startSidelock(t, s, append([]string{"run", "nightly", "--round", "mon"}, args...)...)
		if got := s.nextStream(t).form.Get("job"); got != want {
			t.Errorf("%q: job is %q, want %q", args, got, want)
		}
	}
}
