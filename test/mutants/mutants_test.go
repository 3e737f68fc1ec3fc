//go:build long

package mutants

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// root is the module root, relative to this package.
const root = "../.."

// mutant is a deliberate bug. It replaces the only occurrence of Old in File with New.
type mutant struct {
	// Exactly one of these three fields names what the mutant guards.
	Guarantee  int    // a number in docs/concepts/guarantees.md
	Workaround string // a heading in docs/internals/raft-workarounds.md
	Design     string // a heading in docs/internals/design.md

	Name    string // describes the bug
	File    string // relative to the module root
	Old     string
	New     string
	Also    []edit   // changes to other files, if more than one safeguard has to be removed
	Package string   // the package of Tests
	Tests   []string // all must pass without the mutant, and one must fail with it
}

// edit replaces the only occurrence of Old in File with New.
type edit struct{ File, Old, New string }

// failureLine matches the line with which a test binary reports a failed test, a crash or a timeout.
var failureLine = regexp.MustCompile(`(?m)^(--- FAIL|panic|fatal error): .*$`)

func TestMutants(t *testing.T) {
	t.Setenv("TEST_SEED", fmt.Sprint(testenv.Seed(t))) // the runs with and without a mutant get the same seed
	originals := t.TempDir()
	for _, m := range slices.Concat(guaranteeMutants, workaroundMutants) {
		t.Run(m.subtestName(), func(t *testing.T) {
			m.checkGuard(t)
			overlay := m.writeOverlay(t)
			m.checkTestsPass(t, originals)
			m.checkCaught(t, overlay)
		})
	}
}

// subtestName starts with what the mutant guards, so that -run can select by it.
func (m *mutant) subtestName() string {
	guard := strings.ToLower(m.Workaround + m.Design)
	if m.Guarantee != 0 {
		guard = fmt.Sprintf("guarantee %02d", m.Guarantee)
	}
	return strings.ReplaceAll(guard+"/"+m.Name, " ", "-")
}

// checkGuard stops the test unless what the mutant guards is documented.
func (m *mutant) checkGuard(t *testing.T) {
	var page, heading string
	switch {
	case m.Guarantee != 0:
		page, heading = "docs/concepts/guarantees.md", fmt.Sprintf("### %d. ", m.Guarantee)
	case m.Workaround != "":
		page, heading = "docs/internals/raft-workarounds.md", "### "+m.Workaround+"\n"
	case m.Design != "":
		page, heading = "docs/internals/design.md", "### "+m.Design+"\n"
	default:
		t.Fatal("invalid mutant: it must name what it guards")
	}
	if !strings.Contains(readFile(t, page), heading) {
		t.Fatalf("invalid mutant: %s has no heading %q", page, heading)
	}
}

// writeOverlay writes the mutated source to a temporary directory, and returns the argument for the -overlay flag.
func (m *mutant) writeOverlay(t *testing.T) string {
	mutated := map[string]string{}
	for _, e := range append([]edit{{m.File, m.Old, m.New}}, m.Also...) {
		source := readFile(t, e.File)
		if n := strings.Count(source, e.Old); n != 1 {
			t.Fatalf("invalid mutant: %s has %d occurrences of %q, want exactly one", e.File, n, e.Old)
		}
		original, err := filepath.Abs(filepath.Join(root, e.File))
		if err != nil {
			t.Fatal(err)
		}
		mutated[original] = writeTempFile(t, "mutated.go", strings.Replace(source, e.Old, e.New, 1))
	}
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": mutated})
	if err != nil {
		t.Fatal(err)
	}
	return writeTempFile(t, "overlay.json", string(overlay))
}

// checkTestsPass stops the test unless all of the mutant's tests exist and pass without it. Otherwise their failure
// would prove nothing. The test binary is kept in dir for the next mutant.
func (m *mutant) checkTestsPass(t *testing.T, dir string) {
	binary := filepath.Join(dir, m.Package, "original.test")
	if _, err := os.Stat(binary); err != nil {
		if out, err := m.buildTests(binary, os.Environ()); err != nil {
			t.Fatalf("%s does not compile without the mutant: %v\n%s", m.Package, err, out)
		}
	}
	out, err := m.runTests(binary, os.Environ())
	if err != nil {
		t.Fatalf("the tests fail without the mutant: %v\n%s", err, out)
	}
	for _, name := range m.Tests {
		if !strings.Contains(out, "--- PASS: "+name+" ") {
			t.Fatalf("invalid mutant: %s does not exist in %s, or was skipped", name, m.Package)
		}
	}
}

// checkCaught fails the test unless one of the mutant's tests fails with the overlay.
func (m *mutant) checkCaught(t *testing.T, overlay string) {
	// In GOFLAGS, the overlay also applies to the programs that the tests build.
	env := append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+overlay)
	binary := filepath.Join(t.TempDir(), "mutated.test")
	if out, err := m.buildTests(binary, env); err != nil {
		t.Fatalf("invalid mutant: it does not compile: %v\n%s", err, out)
	}
	out, err := m.runTests(binary, env)
	failure := failureLine.FindString(out)
	switch {
	case err == nil:
		t.Fatalf("the mutant survived %v in %s", m.Tests, m.Package)
	case failure == "":
		t.Fatalf("the test binary stopped without reporting a failure: %v\n%s", err, out)
	}
	t.Logf("caught: %s\n%s", strings.TrimPrefix(failure, "--- FAIL: "), lastMessage(out))
}

func (m *mutant) buildTests(binary string, env []string) (output string, err error) {
	return runCommand(root, env, "go", "test", "-vet=off", "-tags=e2e,nomsgpack", "-c", "-o", binary, m.Package)
}

func (m *mutant) runTests(binary string, env []string) (output string, err error) {
	return runCommand(filepath.Join(root, m.Package), env, binary,
		"-test.run=^("+strings.Join(m.Tests, "|")+")$", "-test.v", "-test.failfast", "-test.timeout=5m")
}

var messageLine = regexp.MustCompile(`\w+_test\.go:\d+: .{0,200}`)

// lastMessage returns the last message that a test has logged, which usually says why it failed.
func lastMessage(output string) string {
	messages := messageLine.FindAllString(output, -1)
	if len(messages) == 0 {
		return ""
	}
	return messages[len(messages)-1]
}

func runCommand(dir string, env []string, name string, args ...string) (output string, err error) {
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	cmd.Env = env
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// readFile returns the content of a file whose path is relative to the module root.
func readFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// writeTempFile creates a file in a temporary directory, and returns its path.
func writeTempFile(t *testing.T, name, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
