//go:build e2e

package e2e_test

import (
	"os"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestSupervisor_Killed_StopsStepBeforeSuccessor kills `run` and `elect` while their script is in a foreground step. The
// step holds a file lock, which the successor can take only if the step is dead.
func TestSupervisor_Killed_StopsStepBeforeSuccessor(t *testing.T) {
	parallel(t)
	testenv.Require(t, "flock")
	// The step starts on a forwarded signal, which shows that the supervisor has finished starting the script.
	const script = `step='kill -KILL $1; while [ -e "$0" ]; do sleep 0.1; done'
		trap 'flock "$0" sh -c "$step" "$0" $PPID' USR1
		kill -USR1 $PPID
		while :; do sleep 0.1; done`
	g := testcluster.Start(t, 1)
	n := g.Leader()
	for _, verb := range []string{"run", "elect"} {
		file := t.TempDir() + "/step"
		g.StartBackgroundProgram(testcluster.Binary(), verb, "--server", n.API, verb, "--ttl=10s", "--", "sh", "-c", script, file)
		testenv.Eventually(t, "the step to start", func() bool {
			_, err := os.Stat(file)
			return err == nil
		})
		if got := n.Run(verb, "--server", n.API, verb, "--", "flock", "-n", file, "true"); got.ExitCode != 0 {
			t.Errorf("%s: the successor overlapped with the step: %+v", verb, got)
		}
		if got := n.Run("show", "--server", n.API, verb); !strings.Contains(got.Stdout, "expired") {
			t.Errorf("%s: the grant was not left to expire: %+v", verb, got)
		}
	}
}
