//go:build long

package mutants

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestMutants(t *testing.T) {
	for _, m := range table {
		t.Run(strings.ReplaceAll(m.Name, " ", "-"), m.mustBeCaught)
	}
}

func (m *mutant) mustBeCaught(t *testing.T) {
	out, err := testWithMutants(t, m.Pkg, []*mutant{m}, "-test.run="+m.Run, "-test.failfast", "-test.timeout=2m")
	switch {
	case strings.Contains(out, "no tests to run"):
		t.Fatalf("no test matches %s in %s", m.Run, m.Pkg)
	case err == nil:
		t.Fatalf("not caught by %s in %s", m.Run, m.Pkg)
	}
	for line := range strings.Lines(out) {
		if strings.HasPrefix(line, "--- FAIL") {
			t.Logf("caught by %s", strings.TrimSpace(line))
		}
	}
}

// overlay returns an environment in which the go command builds the module with the given mutants. It also applies to
// programs that the tests build.
func overlay(t *testing.T, mutants ...*mutant) []string {
	t.Helper()
	dir, sources, replace := t.TempDir(), map[string]string{}, map[string]string{}
	for _, m := range mutants {
		if sources[m.File] == "" {
			sources[m.File] = m.source(t)
		}
		sources[m.File] = m.apply(t, sources[m.File])
	}
	for file, source := range sources {
		mutated := filepath.Join(dir, strings.ReplaceAll(file, "/", "-"))
		if err := os.WriteFile(mutated, []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
		original, err := filepath.Abs(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		replace[original] = mutated
	}
	overlayJSON, err := json.Marshal(map[string]map[string]string{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	list := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(list, overlayJSON, 0o600); err != nil {
		t.Fatal(err)
	}
	return append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+list)
}

// testWithMutants builds the tests of pkg with the given mutants and runs them with flags. It returns their output, and
// an error if a test failed.
func testWithMutants(t *testing.T, pkg string, mutants []*mutant, flags ...string) (string, error) {
	t.Helper()
	program := filepath.Join(t.TempDir(), "mutants.test")
	env := overlay(t, mutants...)
	build := exec.Command("go", "test", "-vet=off", "-tags=e2e", "-c", "-o", program, pkg)
	build.Dir, build.Env = root, env
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("the mutant does not compile:\n%s", out)
	}
	run := exec.Command(program, flags...)
	run.Dir, run.Env = filepath.Join(root, pkg), env
	out, err := run.CombinedOutput()
	return string(out), err
}

var simulationTimeout = flag.Duration("simulate", 15*time.Minute, "how long the simulation may take to find each mutant")

// TestSimulation_FindsMutants logs how long the simulation in package raftnode needs to find each mutant.
func TestSimulation_FindsMutants(t *testing.T) {
	for _, names := range simulationMutants {
		mutants := mutantsNamed(t, names)
		t.Run(strings.ReplaceAll(names[0], " ", "-"), func(t *testing.T) { mustBeFound(t, mutants, *simulationTimeout) })
	}
}

// failureLine matches a test failure or a panic.
var failureLine = regexp.MustCompile(`(?m)^\s+\w+_test\.go:\d+: .*$|^panic: .*$`)

// seedLine matches the line that reports the seed of a failed simulation.
var seedLine = regexp.MustCompile(`seed \d+; repeat it with.*`)

// mustBeFound runs the simulation with the mutants until it fails. Each run uses different seeds.
func mustBeFound(t *testing.T, mutants []*mutant, within time.Duration) {
	begin := time.Now()
	out, err := testWithMutants(t, "./raftnode", mutants, "-test.run=^TestSimulation$",
		"-test.timeout="+(within+time.Minute).String(), "-simulate="+within.String(),
		fmt.Sprint("-simulate-seed=", rand.Uint32()))
	if err == nil {
		t.Fatalf("not found within %v", within)
	}
	t.Logf("found after %v: %.200s\n%s", time.Since(begin).Round(time.Second), strings.TrimSpace(failureLine.FindString(out)),
		seedLine.FindString(out))
}
