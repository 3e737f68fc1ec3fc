//go:build e2e

package lint

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"go.yaml.in/yaml/v3"
)

// importViolation is an import by the package in dir that a rule of .golangci.yaml must reject.
type importViolation struct{ rule, dir, imported string }

var importViolations = []importViolation{
	{"cli", ".", modulePath + "/test/support"},
	{"cli", "cli/doctor", modulePath + "/test/support"},
	{"server", "server/config", modulePath + "/cli"},
	{"httpapi", "httpapi/bind", modulePath + "/server"},
	{"raftnode", "raftnode/store", modulePath + "/httpapi"},
	{"raftnode", "raftnode/internal/wal", modulePath + "/api"},
	{"helpers", "internal/alarm", modulePath + "/raftnode"},
	{"helpers", "metrics", modulePath + "/raftnode"},
	{"state-machine", "lease/internal/wire", "os"},
	{"state-machine", "lease/internal/wire", modulePath + "/raftnode"},
	{"client", "client", modulePath + "/lease"},
	{"client", "api/pemfile", "go.etcd.io/bbolt"},
	{"client", "examples/sharding", modulePath + "/cli"},
	{"transport-independent", "httpapi/service", "net/http"},
	{"gin", "httpapi/bind", "github.com/gin-gonic/gin"},
	{"raft", "server/config", "github.com/hashicorp/raft"},
	{"raft", "cli/doctor", "go.etcd.io/bbolt"},
	{"raft", "httpapi/bind", modulePath + "/raftnode/membership"},
	{"raft", "httpapi/bind", modulePath + "/raftnode/membership/autopilot"},
}

// A rule whose file pattern matches nothing accepts every import, and `make lint` still passes.
func TestImportRules_Violation_IsRejected(t *testing.T) {
	config := readRepositoryFile(t, ".golangci.yaml")
	for rule := range importRules(t, config) {
		if !slices.ContainsFunc(importViolations, func(v importViolation) bool { return v.rule == rule }) {
			t.Errorf("no violation is known for the rule %s: add one", rule)
		}
	}

	lint := exec.CommandContext(t.Context(), linterPath(t), "run", "--enable-only=depguard", "--allow-parallel-runners")
	lint.Dir = writeViolatingModule(t, config)
	lint.Env = append(os.Environ(), "GOPROXY=off", "GOLANGCI_LINT_CACHE="+t.TempDir())
	out, err := lint.CombinedOutput()
	lines := strings.Split(string(out), "\n")
	for i, v := range importViolations {
		message := fmt.Sprintf("import '%s' is not allowed from list '%s'", v.imported, v.rule)
		if !slices.ContainsFunc(lines, func(line string) bool {
			return strings.HasPrefix(line, v.file(i)+":") && strings.Contains(line, message)
		}) {
			t.Errorf("the rule %s lets %s import %s", v.rule, v.dir, v.imported)
		}
	}
	if t.Failed() {
		t.Logf("golangci-lint: %v\n%s", err, out)
	}
}

func (v importViolation) file(index int) string {
	return path.Join(v.dir, fmt.Sprintf("violation%d.go", index))
}

// importRules returns the depguard rules of a golangci-lint configuration by name.
func importRules(t *testing.T, config string) map[string]any {
	t.Helper()
	var parsed struct {
		Linters struct {
			Settings struct {
				Depguard struct{ Rules map[string]any }
			}
		}
	}
	err := yaml.Unmarshal([]byte(config), &parsed)
	rules := parsed.Linters.Settings.Depguard.Rules
	if err != nil || len(rules) == 0 {
		t.Fatalf("found %d import rules: %v", len(rules), err)
	}
	return rules
}

// linterPath returns the golangci-lint that `make lint` runs. It is built without the flags of the end-to-end suite,
// which would compile it a second time.
func linterPath(t *testing.T) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "-C", root, "tool", "-modfile=tools/mod/golangci-lint/go.mod", "-n", "golangci-lint")
	cmd.Env = append(os.Environ(), "GOFLAGS=", "CGO_ENABLED=")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

// writeViolatingModule writes a module with sidelock's path, the configuration and all violations, and returns its
// directory. The imported packages and libraries are empty.
func writeViolatingModule(t *testing.T, config string) string {
	t.Helper()
	files := fstest.MapFS{}
	add := func(name, text string) { files[name] = &fstest.MapFile{Data: []byte(text)} }
	goMod := "module " + modulePath + "\ngo 1.27\n"
	for i, v := range importViolations {
		add(v.file(i), fmt.Sprintf("package p\n\nimport _ %q\n", v.imported))
		library := "libraries/" + v.imported
		if dir, isOwn := strings.CutPrefix(v.imported, modulePath+"/"); isOwn {
			add(dir+"/empty.go", "package p\n")
		} else if strings.Contains(v.imported, ".") && files[library+"/go.mod"] == nil {
			add(library+"/go.mod", "module "+v.imported+"\n")
			add(library+"/empty.go", "package p\n")
			goMod += fmt.Sprintf("require %s v0.0.0\nreplace %[1]s => ./%s\n", v.imported, library)
		}
	}
	add("go.mod", goMod)
	add(".golangci.yaml", config)
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return dir
}
