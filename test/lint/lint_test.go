package lint

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
)

// root is the module root, relative to this package.
const root = "../.."

func TestRules_SourceTree_HasNoViolations(t *testing.T) {
	if _, err := os.Stat(root + "/go.mod"); err != nil {
		t.Fatalf("the module's root is not where it should be: %v", err)
	}
	tree, err := loadTree(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	if err := tree.resolveImports(root, stateMachineDir); err != nil {
		t.Fatal(err)
	}
	if len(tree.goFiles) < 10 {
		t.Fatalf("only %d Go files were found: the lint looks in the wrong place", len(tree.goFiles))
	}
	for _, f := range runRules(tree) {
		t.Error(f)
	}
}

// sampleTree builds a tree from text. Files are separated by "---", and each consists of a line with its path
// followed by its source.
func sampleTree(t *testing.T, text string) *sourceTree {
	t.Helper()
	files := fstest.MapFS{}
	for part := range strings.SplitSeq(text, "---\n") {
		p, src, ok := strings.Cut(strings.TrimSpace(part), "\n")
		if !ok {
			t.Fatalf("sample without a source: %q", part)
		}
		files[p] = &fstest.MapFile{Data: []byte(src + "\n")}
	}
	tree, err := loadTree(files)
	if err != nil {
		t.Fatal(err)
	}
	std, err := sampleExports()
	if err != nil {
		t.Fatal(err)
	}
	tree.importer = std.importer(tree.fset)
	return tree
}

// sampleExports returns export data for the packages that the type-checked samples of package lease import.
var sampleExports = sync.OnceValues(func() (exportFiles, error) {
	return buildExportFiles(root, "maps", "slices", "time")
})

// violatedRules returns the distinct names of the rules that a sample violates.
func violatedRules(t *testing.T, text string) []string {
	t.Helper()
	var names []string
	for _, f := range runRules(sampleTree(t, text)) {
		if !slices.Contains(names, f.rule) {
			names = append(names, f.rule)
		}
	}
	return names
}

func TestRules_Violation_IsReported(t *testing.T) {
	for _, r := range rules() {
		sources := violations[r.name]
		if len(sources) == 0 {
			t.Errorf("no violation is known for the rule %s: add one", r.name)
		}
		for i, src := range sources {
			t.Run(fmt.Sprintf("%s/%d", r.name, i), func(t *testing.T) {
				if got := violatedRules(t, src); !slices.Contains(got, r.name) {
					t.Errorf("not caught (only %v):\n%s", got, src)
				}
			})
		}
	}
}

func TestRules_ValidSource_Passes(t *testing.T) {
	for i, src := range validSamples {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			for _, f := range runRules(sampleTree(t, src)) {
				t.Errorf("%s\nin:\n%s", f, src)
			}
		})
	}
}

func TestLoadTree_SkipsNestedModules(t *testing.T) {
	const text = "tools/go.mod\nmodule x\n---\ntools/x.md\n[a page](y.md)\n"
	if got := violatedRules(t, text); len(got) != 0 {
		t.Errorf("rules were applied to another module: %v", got)
	}
}
