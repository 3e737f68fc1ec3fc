package chaos

import (
	"flag"
	"os"
	"os/exec"
	"testing"
)

// testAll is the variable that makes a test fail if a program that it needs is not installed.
// .ci/run sets it, and installs all programs. The name does not begin with SIDELOCK_, because
// sidelock warns of unknown variables that do.
const testAll = "TEST_ALL"

// Need skips the test if one of the programs is not installed. With TEST_ALL in the environment the
// test fails instead.
func Need(t testing.TB, programs ...string) {
	t.Helper()
	for _, name := range programs {
		if _, err := exec.LookPath(name); err != nil {
			Lacking(t, name)
		}
	}
}

// Lacking skips or fails the test as Need does, for something that the caller has not found.
func Lacking(t testing.TB, what string) {
	t.Helper()
	if os.Getenv(testAll) != "" {
		t.Fatalf("%s is not installed: see .ci/run", what)
	}
	t.Skipf("NOT TESTED: %s is not installed; .ci/run says how to install it", what)
}

// LeaveToCI skips a test that is too slow for every run of `go test ./...`. The test runs in
// .ci/run, and whenever -run is given. everyday names tests that show nearly the same in every run.
func LeaveToCI(t testing.TB, everyday ...string) {
	t.Helper()
	if os.Getenv(testAll) == "" && flag.Lookup("test.run").Value.String() == "" {
		t.Skip("left to .ci/run; go test -run runs it too; in every run:", everyday)
	}
}

// LeaveToLong skips a test that only measures. The test runs in .ci/long, and whenever -run is given.
func LeaveToLong(t testing.TB) {
	t.Helper()
	if flag.Lookup("test.run").Value.String() == "" {
		t.Skip("it only measures: left to .ci/long; go test -run runs it too")
	}
}
