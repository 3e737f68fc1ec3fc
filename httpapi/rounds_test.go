package httpapi_test

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
)

func TestAcquire_RoundOptions_ReachCommand(t *testing.T) {
	n := newFakeNode()
	doRequest(t, httpapi.New(httpapi.Config{Node: n}).Handler(), formRequest("POST", "/v1/locks/a",
		"round=mon&job=backup&schedule=new&previous_schedule=old&start_delay=1h&next_run_in=23h&retry_window=5m&rerun=1"))
	got := *lastCommandAs[*lease.Acquire](t, n).Round
	if period := time.Duration(got.NextRunAtMicros-got.ScheduledAtMicros) * time.Microsecond; period.Round(time.Hour) != 24*time.Hour {
		t.Errorf("the period is %v", period)
	}
	got.NextRunAtMicros, got.ScheduledAtMicros = 0, 0
	if want := (lease.RoundRequest{Name: "mon", Job: "backup", Schedule: "new", PreviousSchedule: "old", StartDelay: time.Hour,
		RetryWindow: 5 * time.Minute, Rerun: true}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestForgetRounds_ManyLocks_RepeatsCommand(t *testing.T) {
	n := newFakeNode()
	var counts []int // results of the next commands; after those, the quorum is lost
	n.do = func(context.Context, lease.Command) (out locks.TimedResult, err error) {
		if len(counts) == 0 {
			return out, &raftnode.Error{Code: raftnode.CodeNoQuorum}
		}
		out.Index, out.RoundHistoriesForgotten, counts = 1, counts[0], counts[1:]
		return out, nil
	}
	api := httpapi.New(httpapi.Config{Node: n})
	wantRejection(t, doRequest(t, api.Handler(), formRequest("DELETE", "/v1/rounds", "name=a")), 403, "forbidden")
	for _, body := range []string{"", "prefix=", "name=a&prefix=a"} {
		wantInvalid(t, doRequest(t, api.AdminHandler(), formRequest("DELETE", "/v1/rounds", body)), "name")
	}
	counts = []int{lease.MaxHistoriesForgottenPerCommand, 7}
	got, _ := io.ReadAll(doRequest(t, api.AdminHandler(), formRequest("DELETE", "/v1/rounds", "prefix=a")).Body)
	if c := lastCommandAs[*lease.ForgetRounds](t, n); string(got) != `{"forgotten":1007}`+"\n" ||
		c.Prefix != "a" || c.Name != "" {
		t.Errorf("got %s for %+v", got, c)
	}
	counts = []int{lease.MaxHistoriesForgottenPerCommand}
	wantRejection(t, doRequest(t, api.AdminHandler(), formRequest("DELETE", "/v1/rounds", "prefix=a")), 504, "outcome_unknown")
}
