//go:build e2e

package e2e_test

import (
	"bytes"
	"os"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// TestProgram_UnusedMethods_AreNotLinked looks for two methods of gin by name. The program calls the
// first one, and not the second. The linker keeps all exported methods if any code in the program
// calls Method or MethodByName of package reflect with a name that is not constant. text/template
// does, and the program was 11 MB larger.
func TestProgram_UnusedMethods_AreNotLinked(t *testing.T) {
	program, err := os.ReadFile(testcluster.Binary())
	if err != nil {
		t.Fatal(err)
	}
	for method, want := range map[string]bool{"Next": true, "GetFloat32Slice": false} {
		if linked := bytes.Contains(program, []byte("gin.(*Context)."+method)); linked != want {
			t.Errorf("gin.(*Context).%s is in the program: %v, want %v; github.com/aarzilli/whydeadcode finds the cause",
				method, linked, want)
		}
	}
}
