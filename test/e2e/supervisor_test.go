//go:build e2e

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// descendantKinds holds the ways in which a script starts its work, which is "$@".
var descendantKinds = map[string]string{
	"same group":        `"$@"`,
	"own group":         `timeout 1000 "$@"`,
	"own session":       `setsid --wait "$@"`,
	"double fork":       `(setsid "$@" &)`,
	"empty environment": `(env -i setsid "$@" &)`,
}

// stopTrigger is a way to stop the work of `run` or `elect`.
type stopTrigger struct {
	name, verb string
	flags      []string
	onSIGTERM  string // what the work does; it ignores the signal if this is empty
	exitCode   string // with which the command exits once the file with the suffix .exit exists
	stop       func(t *testing.T, n *testcluster.Node, h supervisedWork)
	ending     string // part of the grant's history
}

var (
	killSoon     = []string{"--ttl=1h", "--linger=100ms", "--kill-after=100ms"}
	stopTriggers = []stopTrigger{
		{name: "SIGTERM", verb: "run", flags: killSoon, stop: signalSupervisor(syscall.SIGTERM)},
		{name: "loss", verb: "run", flags: killSoon, stop: func(t *testing.T, n *testcluster.Node, w supervisedWork) {
			mustRun(t, n, "force-release", w.name, "--token", w.token, "--message", "test")
		}},
		// A transfer sends SIGKILL only at the deadline, so this work finishes on its own, but not at once.
		{name: "transfer", verb: "elect", flags: []string{"--ttl=1h"}, onSIGTERM: "sleep 0.5; exit",
			stop: func(t *testing.T, n *testcluster.Node, w supervisedWork) { mustRun(t, n, "transfer", w.name) }},
		{name: "timeout", verb: "run", flags: slices.Concat(killSoon, []string{"--timeout=3s"}),
			stop: func(*testing.T, *testcluster.Node, supervisedWork) {}},
		{name: "the command fails", verb: "run", flags: killSoon, exitCode: "1", stop: letCommandExit},
		{name: "the command exits under elect", verb: "elect", flags: killSoon, exitCode: "0", stop: letCommandExit},
		{name: "SIGKILL of run", verb: "run", flags: []string{"--ttl=10s"}, stop: signalSupervisor(syscall.SIGKILL), ending: "expired"},
		{name: "SIGKILL of elect", verb: "elect", flags: []string{"--ttl=10s"}, stop: signalSupervisor(syscall.SIGKILL), ending: "expired"},
	}
)

// supervisedWork is a holder whose work has a file lock, which the successor can take only if that work is dead.
type supervisedWork struct {
	name, file, token string
	supervisorPID     int
}

func signalSupervisor(s syscall.Signal) func(*testing.T, *testcluster.Node, supervisedWork) {
	return func(t *testing.T, _ *testcluster.Node, w supervisedWork) {
		if err := syscall.Kill(w.supervisorPID, s); err != nil {
			t.Fatal(err)
		}
	}
}

func letCommandExit(t *testing.T, _ *testcluster.Node, w supervisedWork) {
	if err := os.WriteFile(w.file+".exit", nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func mustRun(t *testing.T, n *testcluster.Node, command string, args ...string) {
	t.Helper()
	if got := n.Run(slices.Concat([]string{command, "--server", n.API}, args)...); got.ExitCode != 0 {
		t.Fatalf("%s: %+v", command, got)
	}
}

// awaitLine waits until a file ends with a line break, and returns its fields.
func awaitLine(t *testing.T, file string) []string {
	t.Helper()
	var text []byte
	testenv.Eventually(t, "a line in "+file, func() bool {
		text, _ = os.ReadFile(file)
		return strings.HasSuffix(string(text), "\n")
	})
	return strings.Fields(string(text))
}

// startSupervisedWork starts a holder, and queues its successor. That writes "alone" or "overlap" to the file with the
// suffix .successor. If the holder leads again, it starts no work.
func startSupervisedWork(t *testing.T, g *testcluster.Cluster, trigger stopTrigger, kind string) supervisedWork {
	t.Helper()
	n := g.Leader()
	w := supervisedWork{name: strings.ReplaceAll(kind, " ", "-"), file: filepath.Join(t.TempDir(), "work")}
	work := fmt.Sprintf(`trap '%s' TERM; exec 9>"$0"; flock 9; echo >"$0.started"; while [ -e "$0" ]; do sleep 0.1; done`,
		trigger.onSIGTERM)
	rest := `; exec sleep 1000`
	if trigger.exitCode != "" {
		rest = ` & until [ -e "$0.exit" ]; do sleep 0.1; done; exit ` + trigger.exitCode
	}
	script := `[ -e "$0.holder" ] && exit; echo $FENCING_TOKEN >"$0.holder"; ` + descendantKinds[kind] + rest
	g.StartBackgroundProgram("/bin/sh", slices.Concat(
		[]string{"-c", `echo $$ >"$0.pid"; exec "$@"`, w.file, testcluster.Binary(), trigger.verb, "--server", n.API, w.name},
		trigger.flags, []string{"--", "sh", "-c", script, w.file, "/bin/sh", "-c", work, w.file})...)
	w.supervisorPID, _ = strconv.Atoi(awaitLine(t, w.file+".pid")[0])
	w.token = awaitLine(t, w.file+".holder")[0]
	g.StartBackgroundProgram(testcluster.Binary(), trigger.verb, "--server", n.API, w.name, "--owner=successor", "--ttl=1h",
		"--", "sh", "-c", `{ flock -n "$0" echo alone || echo overlap; } >"$0.successor"; exec sleep 1000`, w.file)
	testenv.Eventually(t, "the work to start and the successor to queue", func() bool {
		_, started := os.Stat(w.file + ".started")
		_, succeeded := os.Stat(w.file + ".successor") // on a slow machine, --timeout may expire first
		return succeeded == nil || started == nil && strings.Contains(n.Run("show", "--server", n.API, w.name).Stdout, "successor")
	})
	return w
}

func TestSupervisor_EveryDescendantAndTrigger_EndsBeforeSuccessor(t *testing.T) {
	t.Parallel()
	testenv.Require(t, "flock", "setsid", "timeout")
	for _, trigger := range stopTriggers {
		t.Run(trigger.name, func(t *testing.T) {
			parallel(t)
			g := testcluster.Start(t, 1)
			n := g.Leader()
			all := map[string]supervisedWork{}
			for kind := range descendantKinds {
				all[kind] = startSupervisedWork(t, g, trigger, kind)
				trigger.stop(t, n, all[kind])
			}
			for kind, w := range all {
				if got := awaitLine(t, w.file+".successor"); got[0] != "alone" {
					t.Errorf("%s: the successor overlapped with the work", kind)
				}
				if got := n.Run("show", "--server", n.API, w.name); !strings.Contains(got.Stdout, trigger.ending) {
					t.Errorf("%s: want %q in the history: %+v", kind, trigger.ending, got)
				}
			}
		})
	}
}
