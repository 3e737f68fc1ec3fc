package health

import (
	"strings"
	"testing"

	"github.com/sidelock/sidelock/internal/alarm"
)

func TestEvaluate_UnrelatedAlarm_DoesNotHideOutageCause(t *testing.T) {
	in := clusterWithLeader("n1:v", "n2:v", "n3:v^")
	in.Members[2].Alarms = []alarm.Alarm{{Type: alarm.AuthFileReloadFailed, Message: "the auth file is broken"}}
	report := Evaluate(in)
	for _, want := range []string{"n3 responds but lags behind the log", "n3: the auth file is broken"} {
		if !strings.Contains(report.Text(), want) {
			t.Errorf("got %q, want it to contain %q", report.Text(), want)
		}
	}
}
