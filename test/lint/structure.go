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
				report(f.path, "the name %s says nothing; name it for what is in it", n)
			}
		}
	}
}

// libraries are the packages intended for use by other modules. Their compatibility promise is in
// docs/getting-started/installation.md.
var libraries = []string{"api", "client/..."}

// noCompatibilityNotice must appear in the package comment of every importable package that is not a library.
const noCompatibilityNotice = "not intended for use by other modules, and any release may change it."

func checkLibraries(t *sourceTree, report reportFunc) {
	t.forEachNonTestFile(func(f *goFile) {
		doc := strings.Join(strings.Fields(f.ast.Doc.Text()), " ")
		if strings.HasPrefix(doc, "Package ") && !strings.HasPrefix(f.dir, "internal/") && !strings.HasPrefix(f.dir, "test/") &&
			!strings.Contains(f.dir, "/internal/") && anyMatches(libraries, f.dir) == strings.Contains(doc, noCompatibilityNotice) {
			report(f.path, "the comment of a package says %q, unless releases keep it: see docs/getting-started/installation.md", noCompatibilityNotice)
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
					report(f.position(field), "a part must not have the whole node: give it what it uses, by name")
				}
			}
			return true
		})
	})
}

// machinePath matches absolute paths that are specific to a developer's machine. It does not match after a letter or
// digit, which excludes the paths of URLs.
var machinePath = regexp.MustCompile(`(^|[^A-Za-z0-9_.~-])/((work|root)/|(home|Users)/[A-Za-z0-9])`)

func checkMachinePaths(t *sourceTree, report reportFunc) {
	for _, p := range slices.Sorted(maps.Keys(t.texts)) {
		for i, line := range bytes.Split(t.texts[p], []byte("\n")) {
			if m := machinePath.Find(line); m != nil {
				report(p, "line %d has a path of one machine (%s…); write it relative to the project or as a variable", i+1,
					bytes.TrimSpace(m))
			}
		}
	}
}
