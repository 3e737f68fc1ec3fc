//go:build e2e

package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// uncompiledPackages belong to modules that only .ci/long builds, because their dependencies take minutes to compile.
var uncompiledPackages = []string{"bench/orders", "bench/peers", "test/kubernetes/lease"}

// A rename in the main module must not break these packages unnoticed. The test type-checks them against the main
// module and the standard library. Other imports stay unresolved, so it reports only the errors that name a package of
// the main module.
func TestUncompiledPackages_TypeCheck(t *testing.T) {
	fset := token.NewFileSet()
	sources := map[string][]*ast.File{}
	var imported []string
	for _, dir := range uncompiledPackages {
		sources[dir] = parseDir(t, fset, dir)
		for _, file := range sources[dir] {
			for _, spec := range file.Imports {
				imported = append(imported, importPath(spec))
			}
		}
	}
	exports, err := buildExportFiles(root, slices.DeleteFunc(imported, isThirdParty)...)
	if err != nil {
		t.Fatal(err)
	}
	imports := exports.importer(fset)
	for dir, files := range sources {
		var errs []error
		config := types.Config{Importer: imports, Error: func(err error) { errs = append(errs, err) }}
		pkg, _ := config.Check(dir, fset, files, nil) // the first error is also in errs
		for _, err := range errs {
			if slices.ContainsFunc(pkg.Imports(), func(imported *types.Package) bool {
				return strings.HasPrefix(imported.Path(), modulePath+"/") && strings.Contains(err.Error(), imported.Name()+".")
			}) {
				t.Error(err)
			}
		}
	}
}

// A dependency that the main module adds or upgrades can make the go.mod files of these modules inconsistent. The go
// command checks that when it loads any package of the main module, which needs none of their large downloads.
func TestUncompiledPackages_GoModIsConsistent(t *testing.T) {
	for _, dir := range uncompiledPackages {
		goMod, err := os.ReadFile(filepath.Join(root, dir, "go.mod"))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(goMod), modulePath+" =>") {
			continue
		}
		list := exec.CommandContext(t.Context(), "go", "-C", filepath.Join(root, dir), "list", "-mod=readonly", modulePath+"/api")
		if out, err := list.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", dir, err, out)
		}
	}
}

// parseDir parses the Go files in a directory, which is relative to the module root.
func parseDir(t *testing.T, fset *token.FileSet, dir string) (files []*ast.File) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(root, dir, "*.go"))
	if err != nil || len(names) == 0 {
		t.Fatalf("no Go files in %s: %v", dir, err)
	}
	for _, name := range names {
		file, err := parser.ParseFile(fset, name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	return files
}

// isThirdParty reports whether an import path is neither in the standard library nor in the main module.
func isThirdParty(path string) bool {
	host, _, _ := strings.Cut(path, "/")
	return strings.Contains(host, ".") && !strings.HasPrefix(path, modulePath+"/")
}
