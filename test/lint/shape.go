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

// emptyNames say nothing about what is in a package or a file.
var emptyNames = []string{"util", "utils", "common", "helper", "helpers", "manager", "misc", "base", "shared"}

func checkNames(t *tree, found report) {
	for _, f := range t.goFiles {
		name := strings.TrimSuffix(f.ast.Name.Name, "_test")
		stem := strings.TrimSuffix(strings.TrimSuffix(path.Base(f.path), ".go"), "_test")
		for _, n := range []string{name, stem} {
			if slices.Contains(emptyNames, n) {
				found(f.path, "the name %s says nothing; name it for what is in it", n)
			}
		}
	}
}

// libraries are the packages for other modules. Releases keep them as docs/releases.md says.
var libraries = []string{"api", "client/..."}

// notALibrary is a part of the comment of each other package that other modules could import.
const notALibrary = "not for other modules: any release may change it."

func checkLibraries(t *tree, found report) {
	t.shipped(func(f *goFile) {
		about := strings.Join(strings.Fields(f.ast.Doc.Text()), " ")
		if strings.HasPrefix(about, "Package ") && !strings.HasPrefix(f.dir, "internal/") && !strings.HasPrefix(f.dir, "test/") &&
			!strings.Contains(f.dir, "/internal/") && anyMatches(libraries, f.dir) == strings.Contains(about, notALibrary) {
			found(f.path, "the comment of a package says %q, unless releases keep it: see docs/releases.md", notALibrary)
		}
	})
}

// checkWholeNode finds a part of a node that has a pointer to the whole node. Such parts need each
// other in a circle, so that none can be changed or tested alone.
func checkWholeNode(t *tree, found report) {
	t.shipped(func(f *goFile) {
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
					found(f.at(field), "a part must not have the whole node: give it what it uses, by name")
				}
			}
			return true
		})
	})
}

// machinePath is a path that exists on somebody's machine only. It must not
// follow a letter or a digit, as in the path of a URL.
var machinePath = regexp.MustCompile(`(^|[^A-Za-z0-9_.~-])/((work|root)/|(home|Users)/[A-Za-z0-9])`)

func checkMachinePaths(t *tree, found report) {
	for _, p := range slices.Sorted(maps.Keys(t.texts)) {
		for i, line := range bytes.Split(t.texts[p], []byte("\n")) {
			if m := machinePath.Find(line); m != nil {
				found(p, "line %d has a path of one machine (%s…); write it relative to the project or as a variable", i+1,
					bytes.TrimSpace(m))
			}
		}
	}
}
