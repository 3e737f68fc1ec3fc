//go:build e2e

package lint

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

// If the B-tree types are reachable from an exported type of the state machine, each package that uses that type
// compiles their methods again. The test looks for those methods among the symbols of the compiled packages.
func TestBuild_BTrees_AreCompiledOnlyInStateMachine(t *testing.T) {
	const methodPrefix = "github.com/tidwall/btree.(*"
	archives, err := buildExportFiles(root, ".")
	if err != nil {
		t.Fatal(err)
	}
	for pkg, path := range archives {
		dir, ok := strings.CutPrefix(pkg, modulePath+"/")
		if !ok {
			continue
		}
		archive, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		switch found := bytes.Contains(archive, []byte(methodPrefix)); {
		case dir == stateMachineDir && !found:
			t.Errorf("%s has no symbol that starts with %q, so this test detects nothing", dir, methodPrefix)
		case dir != stateMachineDir && found:
			t.Errorf("%s compiles the B-trees again, which slows down the build; see lease/ordered.go", dir)
		}
	}
}
