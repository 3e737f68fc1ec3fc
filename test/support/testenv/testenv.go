// Package testenv describes the environment that tests run in: which external programs are available, how many tests
// run in parallel, and how many cases a randomized test tries, with which seed.
//
// It is the only package that may skip a test. A test calls [Require] for the programs it needs, and is skipped if
// one is missing. CI sets TEST_NO_SKIP, which turns every such skip into a failure.
package testenv

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"testing"
)

// noSkipVar names the environment variable that turns skips into failures. It does not start with
// SIDELOCK_, because sidelock warns about unknown variables with that prefix.
const noSkipVar = "TEST_NO_SKIP"

// Require calls [Unavailable] if one of the programs is not on the PATH.
func Require(t testing.TB, programs ...string) {
	t.Helper()
	for _, name := range programs {
		if _, err := exec.LookPath(name); err != nil {
			Unavailable(t, "%s is not installed (run .ci/install; .ci/long lists what the long tests also need)", name)
		}
	}
}

// Python returns the path of the interpreter that the command python3 runs, or "python3" if that command fails. Version
// managers such as pyenv install a wrapper script, which takes longer to start than the interpreter.
var Python = sync.OnceValue(func() string {
	path, err := exec.Command("python3", "-c", "import sys; print(sys.executable, end='')").Output()
	if err != nil {
		return "python3"
	}
	return string(path)
})

// Unavailable stops a test that cannot run on this machine, with a message that explains what is missing. It skips
// the test, or fails it if TEST_NO_SKIP is set.
func Unavailable(t testing.TB, format string, args ...any) {
	t.Helper()
	reason := fmt.Sprintf(format, args...)
	if os.Getenv(noSkipVar) != "" {
		t.Fatalf("%s, and %s forbids skipping", reason, noSkipVar)
	} else {
		t.Skipf("%s", reason)
	}
}

// NumCases returns how many cases a randomized or exhaustive test should try: quick by default, and
// thorough in the end-to-end suite (build tag e2e).
func NumCases(quick, thorough int) int {
	if e2e {
		return thorough
	}
	return quick
}

// SetDefaultParallelism changes the default of the -parallel flag to n. It is meant for the TestMain of a
// package whose tests mostly wait, and which can therefore run more tests than there are CPUs.
func SetDefaultParallelism(n int) {
	const name = "test.parallel"
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == name })
	if given {
		return
	}
	if err := flag.Set(name, strconv.Itoa(n)); err != nil {
		panic(err)
	}
}

// RestoreIgnoredSignals makes sure that processes started by tests do not ignore signals. They would otherwise inherit
// the signals that this process ignores, such as SIGHUP under nohup, or SIGINT and SIGQUIT in a script's background
// job.
func RestoreIgnoredSignals() {
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
}
