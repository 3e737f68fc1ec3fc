package lint

import (
	"go/ast"
	"go/token"
)

// leaseDir holds the replicated state machine. Every replica must compute the
// same from the same log, so nothing in it may depend on where or when it runs.
const leaseDir = "lease"

func (t *tree) leaseFiles(visit func(*goFile)) {
	t.shipped(func(f *goFile) {
		if f.in(leaseDir) {
			visit(f)
		}
	})
}

func checkLeaseConcurrency(t *tree, found report) {
	t.leaseFiles(func(f *goFile) {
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
				what = "a send"
			case *ast.UnaryExpr:
				if n.Op == token.ARROW {
					what = "a receive"
				}
			}
			if what != "" {
				found(f.at(n), "%s in the state machine: the order of its steps must follow from the log alone", what)
			}
			return true
		})
	})
}
