package lint

import (
	"bytes"
	"go/ast"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// vagueNames are package and file names that do not describe their content.
var vagueNames = []string{"util", "utils", "common", "helper", "helpers", "manager", "misc", "base", "shared"}

func checkVagueNames(t *sourceTree, report reportFunc) {
	for _, f := range t.goFiles {
		name := strings.TrimSuffix(f.ast.Name.Name, "_test")
		stem := strings.TrimSuffix(strings.TrimSuffix(path.Base(f.path), ".go"), "_test")
		for _, n := range []string{name, stem} {
			if slices.Contains(vagueNames, n) {
				report(f.path, "the name %s is too vague. To fix: name the package or file after its content", n)
			}
		}
	}
}

// publicPackages are the packages intended for use by other modules. Their compatibility promise is in
// docs/getting-started/installation.md.
var publicPackages = []string{"api", "client/..."}

// noCompatibilityNotice must appear in the package comment of every importable package that is not listed in
// publicPackages.
const noCompatibilityNotice = "not intended for use by other modules, and any release may change it."

func checkCompatibilityNotices(t *sourceTree, report reportFunc) {
	t.forEachNonTestFile(func(f *goFile) {
		doc := strings.Join(strings.Fields(f.ast.Doc.Text()), " ")
		if strings.HasPrefix(doc, "Package ") && !strings.HasPrefix(f.dir, "internal/") && !strings.HasPrefix(f.dir, "test/") &&
			!strings.Contains(f.dir, "/internal/") &&
			matchesAnyPackagePattern(publicPackages, f.dir) == strings.Contains(doc, noCompatibilityNotice) {
			report(f.path,
				"the package comment must contain %q if and only if the package has no compatibility promise; see docs/getting-started/installation.md",
				noCompatibilityNotice)
		}
	})
}

// checkNodeBackReferences reports components of a node that hold a pointer to the whole Node. Such pointers make the
// components depend on each other cyclically, so that none can be changed or tested in isolation.
func checkNodeBackReferences(t *sourceTree, report reportFunc) {
	t.forEachNonTestFile(func(f *goFile) {
		if f.dir != "raftnode" && !strings.HasPrefix(f.dir, "raftnode/") {
			return
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			s, ok := n.(*ast.StructType)
			if !ok {
				return true
			}
			for _, field := range s.Fields.List {
				star, pointer := field.Type.(*ast.StarExpr)
				if !pointer {
					continue
				}
				if id, ok := star.X.(*ast.Ident); ok && id.Name == "Node" {
					report(f.position(field),
						"a component must not hold a *Node. To fix: pass it only the dependencies that it uses")
				}
			}
			return true
		})
	})
}

// localPathPattern matches absolute paths that are specific to a developer's machine. It does not match after a letter or
// digit, which excludes the paths of URLs.
var localPathPattern = regexp.MustCompile(`(^|[^A-Za-z0-9_.~-])/((work|root)/|(home|Users)/[A-Za-z0-9])`)

func checkDeveloperMachinePaths(t *sourceTree, report reportFunc) {
	for _, p := range slices.Sorted(maps.Keys(t.textFiles)) {
		for i, line := range bytes.Split(t.textFiles[p], []byte("\n")) {
			if m := localPathPattern.Find(line); m != nil {
				report(p, "line %d contains a machine-specific path (%s…). To fix: use a relative path or a variable", i+1,
					bytes.TrimSpace(m))
			}
		}
	}
}
