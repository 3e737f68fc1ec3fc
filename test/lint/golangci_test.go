//go:build e2e

package lint

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// golangciViolations is a small module that violates each of the project's rules in .golangci.yaml.
// A comment "want LINTER" marks a line that the linter must report.
var golangciViolations = map[string]string{
	"lease/state.go": `package lease

import (
	"os" // want depguard
	"time"
)

var _ = os.Args
var _ = time.Now // want forbidigo
`,
	"server/calls.go": `package server

import (
	"log/slog"
	"net/http"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
)

var _ = raft.RecoverCluster     // want forbidigo
var _ = new(raft.Raft).Restore  // want forbidigo
var _ = gin.Default             // want forbidigo
var _ = http.ListenAndServe     // want forbidigo
var _ = http.Get                // want forbidigo
var _ = prometheus.MustRegister // want forbidigo
var _ = slog.Info               // want forbidigo
var _ = time.Now().UnixNano()   // want forbidigo

func neverCalled() {} // want unused
`,
	"server/calls_test.go": `package server

import "testing"

func TestSkips(t *testing.T) {
	t.Skip() // want forbidigo
}

func Skip(tb testing.TB) {
	tb.SkipNow() // want forbidigo
}
`,
	"server/function.go": "package server\n\nfunc Long() { // want funlen\n" + strings.Repeat("\tprintln()\n", 79) + "}\n",
	"server/file.go":     "package server\n\n" + strings.Repeat("// A line.\n", 398) + "var _ = 0 // want revive\n",
}

func TestGolangciLint_ReportsEachViolation(t *testing.T) {
	dir := t.TempDir()
	writeFile := func(name string, content []byte) {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"go.mod", "go.sum", ".golangci.yaml"} {
		content, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		writeFile(name, content)
	}
	for name, source := range golangciViolations {
		writeFile(name, []byte(source))
	}
	tools, err := filepath.Abs(filepath.Join(root, "tools/mod/go.mod"))
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command("go", "tool", "-modfile="+tools, "golangci-lint", "run", "--allow-parallel-runners")
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err == nil {
		t.Errorf("golangci-lint succeeded")
	}
	for name, source := range golangciViolations {
		for i, line := range strings.Split(source, "\n") {
			_, linter, marked := strings.Cut(line, "// want ")
			if marked && !regexp.MustCompile(fmt.Sprintf(`(?m)^%s:%d:.*\(%s\)$`, name, i+1, linter)).Match(out) {
				t.Errorf("%s:%d is not reported by %s: %s", name, i+1, linter, line)
			}
		}
	}
	if t.Failed() {
		t.Logf("output of golangci-lint:\n%s", out)
	}
}
