package lint

import (
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"go/build/constraint"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
)

// checkStateMachineMapOrder reports map iteration, whose nondeterministic order could affect the replicated state.
func checkStateMachineMapOrder(t *sourceTree, report reportFunc) {
	t.forEachTypedStateMachineFile(func(f *goFile, info *types.Info) {
		sorted := map[ast.Node]bool{}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.RangeStmt:
				if mayBeMap(info.TypeOf(n.X)) {
					report(f.position(n),
						"range over a map: its order differs between replicas; use an ordered map, or slices.Sorted(maps.Keys(m))")
				}
			case *ast.CallExpr:
				// A call is visited before its arguments, so the argument of slices.Sorted is marked as exempt here
				// before the check reaches it.
				if p, name, ok := f.pkgSelector(n.Fun); ok && p == "slices" && name == "Sorted" && len(n.Args) == 1 {
					sorted[n.Args[0]] = true
				}
				if p, name, ok := f.pkgSelector(n.Fun); ok && p == "maps" && !sorted[n] &&
					(name == "Keys" || name == "Values" || name == "All") {
					report(f.position(n),
						"maps.%s yields in an order that differs between replicas; use an ordered map, or slices.Sorted(maps.Keys(m))",
						name)
				}
			}
			return true
		})
	})
}

// mayBeMap reports whether ranging over t could follow map order. A type parameter counts as a map, since it may be
// one.
func mayBeMap(t types.Type) bool {
	if t == nil {
		return false
	}
	if _, ok := t.(*types.TypeParam); ok {
		return true
	}
	_, ok := t.Underlying().(*types.Map)
	return ok
}

// checkStateMachineFloat reports floating-point expressions, whose results may differ between processors (fused
// multiply-add) and therefore between replicas.
func checkStateMachineFloat(t *sourceTree, report reportFunc) {
	t.forEachTypedStateMachineFile(func(f *goFile, info *types.Info) {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			e, ok := n.(ast.Expr)
			if !ok {
				return true
			}
			b, ok := underlying(info.TypeOf(e)).(*types.Basic)
			if ok && b.Info()&(types.IsFloat|types.IsComplex) != 0 && b.Info()&types.IsUntyped == 0 {
				report(f.position(n), "floating point in the state machine can differ between replicas. To fix: use integers")
				return false
			}
			return true
		})
	})
}

func underlying(t types.Type) types.Type {
	if t == nil {
		return nil
	}
	return t.Underlying()
}

// checkStateMachineCompiles reports type-checking errors, which would otherwise silently disable the rules that need
// types.
func checkStateMachineCompiles(t *sourceTree, report reportFunc) {
	for _, p := range t.stateMachinePackages() {
		if p.err != nil {
			report(p.dir, "type checking failed: %v", p.err)
		}
	}
}

// forEachTypedStateMachineFile calls visit for every file of the state machine whose package type-checks.
func (t *sourceTree) forEachTypedStateMachineFile(visit func(*goFile, *types.Info)) {
	for _, p := range t.stateMachinePackages() {
		if p.err != nil {
			continue // reported by checkStateMachineCompiles
		}
		for _, f := range p.files {
			visit(f, p.info)
		}
	}
}

// typedPackage is a type-checked package.
type typedPackage struct {
	dir   string
	files []*goFile
	info  *types.Info
	err   error
}

// stateMachinePackages type-checks the state machine's packages and caches the result.
func (t *sourceTree) stateMachinePackages() []*typedPackage {
	if t.typedStateMachinePackages != nil {
		return t.typedStateMachinePackages
	}
	var packages []*typedPackage
	t.forEachStateMachineFile(func(f *goFile) {
		if !f.inDefaultBuild() {
			return
		}
		i := slices.IndexFunc(packages, func(p *typedPackage) bool { return p.dir == f.dir })
		if i < 0 {
			i = len(packages)
			packages = append(packages, &typedPackage{dir: f.dir})
		}
		packages[i].files = append(packages[i].files, f)
	})
	for _, p := range packages {
		p.typeCheck(t)
	}
	t.typedStateMachinePackages = packages
	return packages
}

func (p *typedPackage) typeCheck(t *sourceTree) {
	p.info = &types.Info{
		Types: map[ast.Expr]types.TypeAndValue{},
		Defs:  map[*ast.Ident]types.Object{},
		Uses:  map[*ast.Ident]types.Object{},
	}
	var syntax []*ast.File
	for _, f := range p.files {
		syntax = append(syntax, f.ast)
	}
	conf := types.Config{Importer: t.importer}
	_, p.err = conf.Check(modulePath+"/"+p.dir, t.fset, syntax, p.info)
}

// inDefaultBuild reports whether a build without custom tags includes the file. Other files must not be type-checked
// along with these, because they may redeclare identifiers.
func (f *goFile) inDefaultBuild() bool {
	for _, group := range f.ast.Comments {
		for _, c := range group.List {
			if expr, err := constraint.Parse(c.Text); err == nil && c.Pos() < f.ast.Package {
				return expr.Eval(func(tag string) bool {
					return tag == runtime.GOOS || tag == runtime.GOARCH || strings.HasPrefix(tag, "go1.")
				})
			}
		}
	}
	return true
}

// resolveImports makes the dependencies of dir and its subpackages available to the type checker. It does nothing if
// dir does not exist.
func (t *sourceTree) resolveImports(root, dir string) error {
	if _, err := os.Stat(root + "/" + dir); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	compiled, err := buildExportFiles(root, "./"+dir+"/...")
	if err != nil {
		return err
	}
	t.importer = compiled.importer(t.fset)
	return nil
}

// exportFiles maps import paths to the files that hold their export data.
type exportFiles map[string]string

// buildExportFiles runs the go command to compile packages and their dependencies.
func buildExportFiles(root string, packages ...string) (exportFiles, error) {
	args := []string{"list", "-export", "-deps", "-f", "{{if .Export}}{{.ImportPath}} {{.Export}}{{end}}"}
	cmd := exec.Command("go", append(args, packages...)...)
	cmd.Dir = root
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("lint: compile %v: %w\n%s", packages, err, &stderr)
	}
	files := exportFiles{}
	for line := range strings.Lines(string(out)) {
		if p, file, ok := strings.Cut(strings.TrimSpace(line), " "); ok {
			files[p] = file
		}
	}
	return files, nil
}

func (e exportFiles) importer(fset *token.FileSet) types.Importer {
	return importer.ForCompiler(fset, "gc", func(p string) (io.ReadCloser, error) {
		file, ok := e[p]
		if !ok {
			return nil, fmt.Errorf("no export data for %s", p)
		}
		return os.Open(file)
	})
}
