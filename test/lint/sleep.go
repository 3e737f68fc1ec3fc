package lint

import "go/ast"

func checkSleepingTests(t *sourceTree, report reportFunc) {
	fake := t.fakeTimeDirs()
	for _, f := range t.goFiles {
		if !f.isTest || fake[f.dir] {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if p, name, ok := f.pkgSelector(n); ok && p == "time" && name == "Sleep" {
				report(f.position(n),
					"a test must not call time.Sleep. To fix: wait for the condition itself, or use testing/synctest")
			}
			return true
		})
	}
}

// fakeTimeDirs returns the directories whose tests run in synctest bubbles, where sleeping takes no real time and is
// the way to advance the clock. The exemption covers the whole directory because the fixtures of such tests are in
// separate files.
func (t *sourceTree) fakeTimeDirs() map[string]bool {
	dirs := map[string]bool{}
	for _, f := range t.goFiles {
		for _, p := range f.imports {
			if f.isTest && (p == "testing/synctest" || p == modulePath+"/test/support/fakesidecar") {
				dirs[f.dir] = true
			}
		}
	}
	return dirs
}
