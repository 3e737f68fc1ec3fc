//go:build e2e && unix

package openapi

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testcluster"
)

func TestMain(m *testing.M) { os.Exit(testcluster.Main(m)) }

func TestGeneratedClient_WorksWithRealNode(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "openapi.yaml"), api.OpenAPI(), 0o600); err != nil {
		t.Fatal(err)
	}
	runGo(t, dir, "tool", "oapi-codegen", "-generate", "types,client", "-package", "sidelock", "-o", "client.go", "openapi.yaml")
	node := testcluster.Start(t, 1).Nodes[0]
	runGo(t, dir, "test", "-v", "-server", "http://"+node.API)
}

func runGo(t *testing.T, dir string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir = dir
	cmd.Env = testcluster.BuildEnv()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	t.Logf("%s\n%s", cmd, out)
}
