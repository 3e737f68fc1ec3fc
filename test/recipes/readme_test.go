//go:build e2e

package recipes_test

import (
	"strings"
	"testing"
)

// TestReadme_QuickStart_Works runs the README's curl commands in order against `sidelock dev`,
// including the failover. Like the README, it treats the node on the last port as the Raft leader.
func TestReadme_QuickStart_Works(t *testing.T) {
	t.Parallel()
	readme := readPage(t, "README.md")
	if len(readme.blocks) < 8 {
		t.Fatalf("the README has only %d blocks marked with %s", len(readme.blocks), terminalBlock)
	}
	cluster, leader := startDev(t, readPage(t, tourPage))
	term := openTerminal(t, cluster)
	term.replacer = strings.NewReplacer("kill -9 4713", "kill -9 "+leader.pid)
	term.anyStatus = true // interactive zsh would pass a comment such as "# 201" to curl
	for _, b := range readme.blocks {
		for _, s := range b.steps {
			if strings.HasPrefix(s.command, "kill ") && term.substitute(s.command) == s.command {
				t.Fatalf("%s: %q does not kill the Raft leader", s.at, s.command)
			}
			term.run(s)
		}
	}
}
