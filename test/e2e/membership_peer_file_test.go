//go:build e2e

package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

// peerFile is a file of peer addresses in the format read by --join file:.
type peerFile struct{ path string }

func newPeerFile(t *testing.T) peerFile {
	t.Helper()
	return peerFile{filepath.Join(t.TempDir(), "peers")}
}

// write atomically replaces the file's contents with the peer addresses of nodes.
func (f peerFile) write(t *testing.T, nodes ...*testcluster.Node) {
	t.Helper()
	var b strings.Builder
	for _, n := range nodes {
		b.WriteString(n.Peer + "\n")
	}
	next := f.path + ".next"
	if err := os.WriteFile(next, []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(next, f.path); err != nil {
		t.Fatal(err)
	}
}
