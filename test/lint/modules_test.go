//go:build e2e

package lint

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// uncompiledPackages belong to modules that only .ci/long builds, because their dependencies take minutes to compile.
var uncompiledPackages = []string{"bench/orders", "bench/peers", "test/compat/vault", "test/kubernetes/lease"}

// A rename in the main module must not break these packages unnoticed. The test type-checks them against the main
// module and the standard library. Other imports stay unresolved, so it reports only the errors that name a package of
// the main module.
func TestUncompiledPackages_TypeCheck(t *testing.T) {
	fset := token.NewFileSet()
	imports := importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) {
		if isThirdParty(path) {
			return nil, fmt.Errorf("%s is not compiled", path)
		}
		list := exec.Command("go", "list", "-tags=nomsgpack", "-export", "-f", "{{.Export}}", path)
		list.Dir, list.Stderr = root, os.Stderr
		out, err := list.Output()
		if err != nil {
			t.Errorf("go list %s: %v", path, err)
			return nil, err
		}
		return os.Open(strings.TrimSpace(string(out)))
	})
	for _, dir := range uncompiledPackages {
		names, err := filepath.Glob(filepath.Join(root, dir, "*.go"))
		if err != nil || len(names) == 0 {
			t.Fatalf("no Go files in %s: %v", dir, err)
		}
		var files []*ast.File
		for _, name := range names {
			file, err := parser.ParseFile(fset, name, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, file)
		}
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

// isThirdParty reports whether an import path is neither in the standard library nor in the main module.
func isThirdParty(path string) bool {
	host, _, _ := strings.Cut(path, "/")
	return strings.Contains(host, ".") && !strings.HasPrefix(path, modulePath+"/")
}
