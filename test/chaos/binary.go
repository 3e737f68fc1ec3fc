package chaos

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

const program = "github.com/sidelock/sidelock"

// binary is the path of the program under test, once Around has built it.
var binary string

// Binary returns the path of the program under test.
func Binary() string { return binary }

// Main builds the program, runs the tests of a package and returns the exit code.
func Main(m *testing.M) int { return Around(m.Run) }

// AtOnce lets n tests of a package run at the same time, unless -parallel is given. Tests with
// processes mostly wait for timeouts and for faults to take effect. There may thus be more of them
// than processors. TestMain calls AtOnce first.
func AtOnce(n int) {
	flag.Parse()
	chosen := false
	flag.Visit(func(f *flag.Flag) { chosen = chosen || f.Name == "test.parallel" })
	if chosen {
		return
	}
	if err := flag.Set("test.parallel", strconv.Itoa(n)); err != nil {
		panic(err)
	}
}

// RestoreSignals gives signals their default effect in the processes that tests start. Otherwise the
// processes ignore what this one ignores: SIGHUP under nohup, SIGINT and SIGQUIT in the background
// of a script.
func RestoreSignals() {
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
}

// Around builds the program and then calls run. It is Main for tests that need something before
// they begin.
func Around(run func() int) int {
	dir, err := os.MkdirTemp("", "sidelock-chaos-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	if binary, err = build(dir, program, ""); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	go startProcesses()
	return run()
}

// Build builds another release for [Node.Program], and returns its path. version is a tag such as @v1.0.0, or
// empty for the source that is here. The build tag nextrelease makes a release after it, see
// lease/nextrelease.go.
func Build(t testing.TB, version, tags string) string {
	t.Helper()
	path, err := build(t.TempDir(), program+version, tags)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// build builds a program into dir and returns its path. It does not use the race detector, which slows the
// processes down so much that it changes their timing.
func build(dir, target, tags string) (string, error) {
	path := filepath.Join(dir, "sidelock")
	ctx, cancel := context.WithTimeout(context.Background(), buildWithin)
	defer cancel()
	// Build in the program's own module: the module of another test has only the dependencies that
	// it imports itself.
	module, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", program).Output()
	if err != nil {
		return "", fmt.Errorf("find the module %s: %w", program, err)
	}
	// Unlike "go build", "go run" keeps the linked program in Go's cache. So only the first of all
	// packages with such tests links it, and the others copy it.
	// Without the release's tag, Go would first compile a large library that gin does not need.
	cmd := exec.CommandContext(ctx, "go", "run", "-tags", "nomsgpack,"+tags, "-exec", "cp", target, path)
	cmd.Dir, cmd.Env = strings.TrimSpace(string(module)), BuildEnv()
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", target, err, out)
	}
	return path, nil
}

// BuildEnv returns the environment for a build of a program under test. Cgo is on or off as in the
// tests themselves, so that each library is compiled only once. With the race detector it is off,
// as in a release.
func BuildEnv() []string {
	cgo, race := "0", false
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			switch s.Key {
			case "CGO_ENABLED":
				cgo = s.Value
			case "-race":
				race = true
			}
		}
	}
	if race {
		cgo = "0"
	}
	return append(os.Environ(), "CGO_ENABLED="+cgo)
}

// starts takes requests to start a process. Each is answered with the error of the start.
var starts = make(chan startRequest)

type startRequest struct {
	cmd  *exec.Cmd
	done chan<- error
}

// startProcesses starts every process from one thread, which lives as long as the tests do. Linux
// kills a child with Pdeathsig (see attributes) when the thread that started it ends.
func startProcesses() {
	runtime.LockOSThread()
	for r := range starts {
		r.done <- r.cmd.Start()
	}
}

func startProcess(cmd *exec.Cmd) error {
	done := make(chan error, 1)
	starts <- startRequest{cmd, done}
	return <-done
}
