package lint

import (
	"go/ast"
	"go/token"
	"strings"
)

// stateMachineDir contains the replicated state machine. Every replica must compute the same state from the same log, so
// nothing in it may depend on where or when it runs.
const stateMachineDir = "lease"

func (t *sourceTree) forEachStateMachineFile(visit func(*goFile)) {
	for _, f := range t.goFiles {
		if !f.isTest && strings.HasPrefix(f.path, stateMachineDir+"/") {
			visit(f)
		}
	}
}

func checkStateMachineConcurrency(t *sourceTree, report reportFunc) {
	t.forEachStateMachineFile(func(f *goFile) {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			var what string
			switch n := n.(type) {
			case *ast.GoStmt:
				what = "a goroutine"
			case *ast.SelectStmt:
				what = "select"
			case *ast.ChanType:
				what = "a channel"
			case *ast.SendStmt:
				what = "a channel send"
			case *ast.UnaryExpr:
				if n.Op == token.ARROW {
					what = "a channel receive"
				}
			}
			if what != "" {
				report(f.position(n), "%s in the state machine: it must be deterministic, so it must not use concurrency", what)
			}
			return true
		})
	})
}
