package testcluster

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
)

const modulePath = "github.com/sidelock/sidelock"

// binaryPath is the path of the program under test. It is set by [BuildAndRun].
var binaryPath string

// Binary returns the path of the program under test.
func Binary() string {
	invalidateTestCacheOnSourceChange()
	return binaryPath
}

// sourceDirs lists the directories of this module's packages that are linked into the program.
var sourceDirs []string

// invalidateTestCacheOnSourceChange reads the program's source directories, so that a change to the server invalidates
// the results that go test has cached. The cache tracks only the packages that a test imports and the files that it
// opens. These tests run the server as a separate program, so go test would otherwise report a stale success.
func invalidateTestCacheOnSourceChange() {
	for _, dir := range sourceDirs {
		_, _ = os.ReadDir(dir) // the cache records the call even if it fails
	}
}

// Main builds the program, runs the tests of a package and returns the exit code.
func Main(m *testing.M) int { return BuildAndRun(m.Run) }

// BuildAndRun builds the program and then calls run. Use it instead of Main if the tests need additional setup.
//
// If TEST_BINARY is set, it names a program that is already built, so that the tests can run without the go command.
func BuildAndRun(run func() int) int {
	go processStarterLoop()
	if binaryPath = os.Getenv("TEST_BINARY"); binaryPath != "" {
		return run()
	}
	dir, err := os.MkdirTemp("", "sidelock-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	// Parse the specification during the build, so that the first requests of the tests do not have to wait for it.
	go func() { _, _ = loadOpenAPIChecker() }()
	if binaryPath, err = build(dir, ""); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	dirs, err := goCommand("list", "-buildvcs=false", "-deps", "-f",
		"{{if and .Module .Module.Main}}{{.Dir}}{{end}}", modulePath)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	sourceDirs = strings.Split(strings.TrimSpace(dirs), "\n")
	return run()
}

// BuildNextRelease builds a simulation of the following release for [Node.Program], and returns its path; see
// lease/nextrelease.go.
func BuildNextRelease(t testing.TB) string {
	t.Helper()
	path, err := build(t.TempDir(), "nextrelease")
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// build builds the program into dir and returns its path. It uses the build tags and the cgo setting of
// the running test binary, so that it reuses the packages that were compiled for the tests. It does
// not use the race detector, which slows the processes down enough to change their timing.
func build(dir, tags string) (string, error) {
	path := filepath.Join(dir, "sidelock")
	if runtime.GOOS == "windows" {
		path += ".exe" // os/exec starts no file without an extension
	}
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	// Use "go run -exec" to copy the program, because unlike "go build", it keeps the linked program in Go's build
	// cache. Only the first test package then has to link it.
	_, err = goCommand("run", "-tags", buildSetting("-tags")+","+tags, "-exec", "'"+self+"' "+copyProgramArg, modulePath, path)
	return path, err
}

// copyProgramArg makes a test binary copy a program instead of running tests: "copy-program FROM TO". It replaces cp,
// because the default test suite must not require any program other than Go.
const copyProgramArg = "copy-program"

func init() {
	if len(os.Args) != 4 || os.Args[1] != copyProgramArg {
		return
	}
	content, err := os.ReadFile(os.Args[2])
	if err == nil {
		err = os.WriteFile(os.Args[3], content, 0o755)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// goCommand runs the go command in the program's own module and returns its standard output. The calling test may be
// in another module that does not have the program's dependencies.
//
// Only the timeout of go test applies, because a build with an empty cache can take many minutes on a busy machine.
func goCommand(args ...string) (string, error) {
	dir, err := moduleDir()
	if err != nil {
		return "", err
	}
	var stderr bytes.Buffer
	cmd := exec.Command("go", args...)
	cmd.Dir = dir
	cmd.Env = BuildEnv()
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, &stderr)
	}
	return string(out), nil
}

// moduleDir returns the directory of the program's module.
func moduleDir() (string, error) {
	dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", modulePath).Output()
	if err != nil {
		return "", fmt.Errorf("find the module %s: %w", modulePath, err)
	}
	return strings.TrimSpace(string(dir)), nil
}

// BuildEnv returns the environment for building a program under test. Cgo is enabled if it is enabled
// for the tests, so that each library is compiled only once.
func BuildEnv() []string {
	return append(os.Environ(), "CGO_ENABLED="+buildSetting("CGO_ENABLED"))
}

// buildSetting returns a setting that the running test binary was built with, or "" if it was not set.
func buildSetting(key string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == key {
				return s.Value
			}
		}
	}
	return ""
}

// processStartRequests carries requests to processStarterLoop, which responds to each with the result of cmd.Start.
var processStartRequests = make(chan processStartRequest)

type processStartRequest struct {
	cmd  *exec.Cmd
	done chan<- error
}

// processStarterLoop starts every process from a single thread that lives as long as the test binary. This matters
// because Linux sends a child its Pdeathsig (see sysProcAttr) as soon as the thread that started the child exits.
func processStarterLoop() {
	runtime.LockOSThread()
	for r := range processStartRequests {
		r.done <- r.cmd.Start()
	}
}

func startProcess(cmd *exec.Cmd) error {
	done := make(chan error, 1)
	processStartRequests <- processStartRequest{cmd, done}
	return <-done
}
