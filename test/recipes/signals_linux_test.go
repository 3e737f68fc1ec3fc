package recipes_test

import (
	"os/exec"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// A scan of /proc can outlast the lease on a busy host.
func TestHoldScript_SignalJob_SignalsCommandBeforeScanning(t *testing.T) {
	testenv.Require(t, "bash")
	const trace = `eval "$(sed -n '/^signal_job()/,/^}/p' "$0")"
		kill() { echo "kill $*"; }
		read() { echo scan; exit; }
		job=100 signal_job KILL`
	const want = "kill -KILL -- -100\nscan\n"
	got, err := exec.Command("bash", "-c", trace, "../../examples/hold.sh").CombinedOutput()
	if err != nil || string(got) != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
