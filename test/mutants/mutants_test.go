package mutants

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

var kill = flag.Bool("mutants", false, "run the tests against every seeded bug")

// mutant is one seeded bug: in File, the one place that reads Old reads New.
type mutant struct {
	Name string
	File string // from the module's root
	Old  string
	New  string
	Pkg  string // whose tests must catch it
	Run  string // the pattern of the tests that do
}

const root = "../.."

// plant returns the source of File with the seeded bug in it.
func (m *mutant) plant(t *testing.T, source string) string {
	t.Helper()
	if n := strings.Count(source, m.Old); n != 1 {
		t.Fatalf("%s has %d places that read %q; a seeded bug needs exactly one", m.File, n, m.Old)
	}
	return strings.Replace(source, m.Old, m.New, 1)
}

func (m *mutant) source(t *testing.T) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(root, m.File))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestEverySeededBugFitsTheCode(t *testing.T) {
	names := map[string]bool{}
	for _, m := range table {
		if names[m.Name] {
			t.Errorf("two seeded bugs are called %q", m.Name)
		}
		names[m.Name] = true
		t.Run(strings.ReplaceAll(m.Name, " ", "-"), func(t *testing.T) { m.plant(t, m.source(t)) })
	}
}

func TestMutants(t *testing.T) {
	if !*kill {
		t.Log("run with -mutants")
		return
	}
	for _, m := range table {
		t.Run(strings.ReplaceAll(m.Name, " ", "-"), m.mustBeCaught)
	}
}

func (m *mutant) mustBeCaught(t *testing.T) {
	out, err := testWithBugs(t, m.Pkg, []*mutant{m}, "-test.run="+m.Run, "-test.failfast", "-test.timeout=2m")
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

// overlay returns an environment in which the go command builds the module with seeded bugs. The
// programs that tests build have the bugs too.
func overlay(t *testing.T, bugs ...*mutant) []string {
	t.Helper()
	dir, sources, replace := t.TempDir(), map[string]string{}, map[string]string{}
	for _, m := range bugs {
		if sources[m.File] == "" {
			sources[m.File] = m.source(t)
		}
		sources[m.File] = m.plant(t, sources[m.File])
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
	words, err := json.Marshal(map[string]map[string]string{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	list := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(list, words, 0o600); err != nil {
		t.Fatal(err)
	}
	return append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+list)
}

// testWithBugs builds the tests of pkg with seeded bugs, and runs them with these flags. It returns
// their output, and an error if a test failed.
func testWithBugs(t *testing.T, pkg string, bugs []*mutant, flags ...string) (string, error) {
	t.Helper()
	program := filepath.Join(t.TempDir(), "bugs.test")
	env := overlay(t, bugs...)
	build := exec.Command("go", "test", "-vet=off", "-c", "-o", program, pkg)
	build.Dir, build.Env = root, env
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("the seeded bug does not compile:\n%s", out)
	}
	run := exec.Command(program, flags...)
	run.Dir, run.Env = filepath.Join(root, pkg), env
	out, err := run.CombinedOutput()
	return string(out), err
}
