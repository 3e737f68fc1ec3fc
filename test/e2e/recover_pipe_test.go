//go:build e2e

package e2e_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// This simulates `sidelock recover --yes | head -1`.
func TestRecover_StdoutClosed_Completes(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	n := g.Nodes[0]
	for _, n := range g.Nodes {
		n.Kill()
	}
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	reader.Close()
	defer writer.Close()
	cmd := exec.Command(testcluster.Binary(), "recover", "--yes", "--data-dir", n.Dir)
	cmd.Stdout = writer
	if err := cmd.Run(); err != nil {
		t.Errorf("recover: %v", err)
	}
	if r := n.Run("recover", "--show", "--data-dir", n.Dir); !strings.Contains(r.Stdout, "does not need recovery") {
		t.Errorf("nothing was recovered:\n%s%s", r.Stdout, r.Stderr)
	}
}
