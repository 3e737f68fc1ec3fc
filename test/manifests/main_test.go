package manifests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// binaryPath is the path of the sidelock binary that TestMain builds.
var binaryPath string

func TestMain(m *testing.M) {
	testenv.SetDefaultParallelism(4) // the tests that run pods mostly wait for them
	os.Exit(buildAndRun(m))
}

func buildAndRun(m *testing.M) int {
	dir, err := os.MkdirTemp("", "sidelock-deploy-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	binaryPath = filepath.Join(dir, "sidelock")
	// "go run" links the binary only if it is not in the build cache. See test/chaos.
	cmd := exec.Command("go", "run", "-exec", "cp", ".", binaryPath)
	cmd.Dir = "../.."
	if out, err := cmd.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build sidelock: %v\n%s", err, out)
		return 1
	}
	return m.Run()
}

var (
	flagRE         = regexp.MustCompile(`--([a-z][a-z-]+)`)
	drainDefaultRE = regexp.MustCompile(`(?s)--drain-timeout .*?\(default\s+(\w+)\)`)
)

// loadServerFacts reads the flags from the help text of serve. The binary does not expose its shutdown timeouts, so
// TestShutdownTimeouts_FitGracePeriods in package server checks that they do not exceed the values here.
func loadServerFacts(t *testing.T) serverFacts {
	t.Helper()
	help, err := exec.Command(binaryPath, "serve", "--help").Output()
	if err != nil {
		t.Fatal(err)
	}
	f := serverFacts{serveFlags: map[string]bool{}}
	for _, m := range flagRE.FindAllSubmatch(help, -1) {
		f.serveFlags[string(m[1])] = true
	}
	if len(f.serveFlags) < 20 {
		t.Fatalf("`sidelock serve --help` has only %d flags", len(f.serveFlags))
	}
	m := drainDefaultRE.FindSubmatch(help)
	if m == nil {
		t.Fatal("`sidelock serve --help` does not say what --drain-timeout is by default")
	}
	if f.drainTimeout, err = time.ParseDuration(string(m[1])); err != nil {
		t.Fatal(err)
	}
	f.leaveTimeout = 15 * time.Second
	f.closeTimeout = 7 * time.Second
	return f
}
