//go:build e2e

package conformance

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// TestPython_StrictTypeCheck_Passes runs mypy with the settings in the package's pyproject.toml.
func TestPython_StrictTypeCheck_Passes(t *testing.T) {
	t.Parallel()
	requireLanguage(t, "python", "mypy")
	mypy := exec.Command("mypy", "--cache-dir", t.TempDir())
	mypy.Dir = filepath.Join("..", "..", "sdk", "python")
	if out, err := mypy.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
