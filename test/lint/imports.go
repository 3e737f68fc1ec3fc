package lint

import (
	"go/ast"
	"slices"
	"strings"
)

// importRule pairs a package pattern with the packages that it may import. In confinedModules the direction is
// reversed: the rule pairs a module with the packages that may import it.
//
// A pattern ending in /... also matches all subpackages. Test files are exempt, because they wire packages
// together.
type importRule struct {
	pattern string
	allowed []string
}

// layerOrder orders the top-level directories. Non-test code may import only from its own directory and from
// directories later in the list.
var layerOrder = []string{
	".", "bench", "examples", "tools", "test", "cli", "server", "httpapi", "raftnode", "lease", "metrics", "client", "api",
	"internal",
}

// allowedImports is the complete import graph, and every package must match an entry. The first match applies. No entry
// may contradict layerOrder.
var allowedImports = []importRule{
	{".", []string{"cli", "server", "raftnode", "internal/timerslack"}},
	{"cli/candidate", []string{"client", "api"}},
	{"cli/...", []string{"cli/...", "server/config", "server/fdlimit", "httpapi/...", "raftnode", "lease", "metrics",
		"client/...", "api", "internal/..."}},
	{"server/...", []string{"server/...", "httpapi/...", "raftnode", "raftnode/locks", "lease", "metrics", "internal/..."}},
	{"httpapi/keys", []string{"internal/peer/mtls", "lease"}},
	{"httpapi/admission", []string{"httpapi/keys", "internal/alarm"}},
	{"httpapi/consul", []string{"httpapi/keys", "api", "raftnode", "raftnode/locks", "lease"}},
	{"httpapi/...", []string{"httpapi/...", "api", "raftnode", "raftnode/locks", "raftnode/events", "lease",
		"internal/reload", "internal/alarm"}},
	{"raftnode/events", []string{"raftnode/internal/replica", "lease"}},
	{"raftnode/internal/replica", []string{"internal/peer", "internal/store", "lease"}},
	{"raftnode/internal/splitbrain", []string{"internal/peer"}},
	{"raftnode/internal/peers", []string{"raftnode/internal/autopilot", "raftnode/internal/splitbrain",
		"raftnode/internal/replica", "internal/peer", "internal/probe", "internal/store", "internal/alarm"}},
	{"raftnode/internal/forward", []string{"raftnode/internal/peers", "raftnode/internal/replica", "internal/peer",
		"internal/store", "lease", "internal/alarm"}},
	{"raftnode/internal/recovery", []string{"raftnode/internal/peers", "raftnode/internal/replica", "internal/store",
		"lease"}},
	{"raftnode/internal/membership", []string{"raftnode/internal/forward", "raftnode/internal/autopilot",
		"raftnode/internal/peers",
		"raftnode/internal/recovery", "raftnode/internal/splitbrain", "raftnode/internal/replica", "internal/discover",
		"internal/bootstrap", "internal/peer", "internal/probe", "internal/store", "lease", "internal/alarm"}},
	{"raftnode/locks", []string{"raftnode/internal/replica", "lease"}},
	{"raftnode/internal/autopilot", nil},
	{"raftnode/internal/health", []string{"raftnode/internal/peers", "internal/peer", "internal/alarm"}},
	{"raftnode", []string{"raftnode/...", "internal/discover", "internal/bootstrap", "internal/peer/...", "internal/probe",
		"internal/store", "lease", "internal/alarm"}},
	{"internal/discover", nil},
	{"internal/bootstrap", nil},
	{"internal/peer/mtls", []string{"internal/peer", "internal/reload", "internal/alarm"}},
	{"internal/peer", []string{"internal/discover", "internal/alarm"}},
	{"internal/probe", []string{"internal/bootstrap", "internal/peer"}},
	{"internal/store/wal", nil},
	{"internal/store", []string{"internal/store/wal", "internal/bootstrap", "internal/peer"}},
	{"lease/...", []string{"lease/..."}},
	{"metrics", nil},
	{"internal/alarm", nil},
	{"internal/reload", nil},
	{"client/...", []string{"client/...", "api"}},
	{"api", nil},
	{"internal/systemd", nil},
	{"internal/timerslack", nil},
	{"internal/version", nil},
	{"tools/...", []string{"cli"}},
	{"test/support/history", nil},
	{"test/kubernetes/work", []string{"test/support/history"}},
	{"test/kubernetes/probe", []string{"client", "test/kubernetes/work"}},
	{"test/support/pipelinecall", []string{"api"}},
	{"test/support/linearizability", []string{"api"}},
	{"bench", []string{"client", "api", "raftnode", "lease", "metrics", "internal/peer/mtls"}},
	{"examples/...", []string{"client"}},
	{"bench/...", []string{"bench/...", "client", "api"}},
	{"test/...", []string{"test/...", "internal/...", "cli/...", "httpapi/...", "raftnode/...", "metrics", "client/...", "api",
		"lease/...", "internal/reload"}},
}

// allowedThirdParty restricts the third-party imports of some packages. Each entry names a package and the only
// third-party modules that it may import.
var allowedThirdParty = []importRule{
	{"lease/...", []string{"github.com/tidwall/btree"}},
	{"metrics", []string{"github.com/prometheus/client_golang/..."}},
	{"internal/reload", nil},
	{"raftnode/locks", nil},
	{"client/...", nil},
	{"api", nil},
	{"test/lint", nil},
}

// confinedModules lists the modules that only certain packages may import, so that each is easy to replace.
var confinedModules = []importRule{
	{"github.com/gin-gonic/gin/...", []string{"httpapi/..."}},
	{"github.com/hashicorp/raft/...", []string{"raftnode/...", "internal/..."}},
	{"github.com/hashicorp/raft-boltdb/...", []string{"raftnode/...", "internal/..."}},
	{"go.etcd.io/bbolt/...", []string{"raftnode/...", "internal/..."}},
	{"github.com/tidwall/btree/...", []string{"lease/..."}},
	{"github.com/prometheus/client_golang/...", []string{"metrics", "cli/...", "server", "bench"}},
	{"github.com/spf13/cobra/...", []string{"cli/...", "tools/manpages"}},
	{"github.com/anishathalye/porcupine/...", []string{"test/support/linearizability"}},
}

// matchesPackagePattern reports whether path equals pattern or, if pattern ends in /..., is below it.
func matchesPackagePattern(pattern, path string) bool {
	base, deep := strings.CutSuffix(pattern, "/...")
	return path == base || deep && strings.HasPrefix(path, base+"/")
}

func matchesAnyPackagePattern(patterns []string, path string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return matchesPackagePattern(p, path) })
}

// findImportRule returns the first entry of table that matches path.
func findImportRule(table []importRule, path string) (importRule, bool) {
	i := slices.IndexFunc(table, func(d importRule) bool { return matchesPackagePattern(d.pattern, path) })
	if i < 0 {
		return importRule{}, false
	}
	return table[i], true
}

func checkImports(t *sourceTree, report reportFunc) {
	t.forEachNonTestFile(func(f *goFile) {
		d, known := findImportRule(allowedImports, f.dir)
		if !known {
			report(f.path,
				"package %s is not in the import table; decide what it may import and add it to test/lint/imports.go", f.dir)
			return
		}
		for _, spec := range f.ast.Imports {
			own, ok := moduleRelativePath(importPath(spec))
			if ok && !matchesAnyPackagePattern(d.allowed, own) {
				report(f.position(spec),
					"%s must not import %s: the import table forbids it. To fix: declare an interface here and let package server supply the implementation",
					f.dir, own)
			}
		}
	})
}

// moduleRelativePath returns an import path relative to the module root, and whether it belongs to this module.
func moduleRelativePath(path string) (string, bool) {
	if path == modulePath {
		return ".", true
	}
	return strings.CutPrefix(path, modulePath+"/")
}

func checkThirdParty(t *sourceTree, report reportFunc) {
	t.forEachNonTestFile(func(f *goFile) {
		for _, spec := range f.ast.Imports {
			checkThirdPartyImport(f, spec, report)
		}
	})
}

func checkThirdPartyImport(f *goFile, spec *ast.ImportSpec, report reportFunc) {
	p := importPath(spec)
	if spec.Name != nil && spec.Name.Name == "." {
		report(f.position(spec), "dot imports are forbidden, because they hide which package a name comes from")
	}
	first, _, _ := strings.Cut(p, "/")
	if _, own := moduleRelativePath(p); own || !strings.Contains(first, ".") {
		return // standard library paths have no dot in the first element
	}
	if d, ok := findImportRule(allowedThirdParty, f.dir); ok && !matchesAnyPackagePattern(d.allowed, p) {
		report(f.position(spec), "%s must not import %s: beyond the standard library it may import only %v", f.dir, p, d.allowed)
	}
	if d, ok := findImportRule(confinedModules, p); ok && !matchesAnyPackagePattern(d.allowed, f.dir) {
		report(f.position(spec), "%s must not import %s: only the packages %v may import it", f.dir, p, d.allowed)
	}
}
