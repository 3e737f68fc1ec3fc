//go:build e2e

package chaos_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sidelock/sidelock/test/chaos"
)

const apiPage = "docs/api.md"

// pages are those whose transcripts are run, and how many commands each has at least.
var pages = map[string]int{apiPage: 30}

func readPage(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", filepath.FromSlash(page)))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestTranscriptsInTheDocsAreTrue runs every command that a page shows, with curl, in order,
// against a group of three, and compares what comes with what the page says.
func TestTranscriptsInTheDocsAreTrue(t *testing.T) {
	t.Parallel()
	for page, atLeast := range pages {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			steps := transcripts(page, readPage(t, page))
			if len(steps) < atLeast {
				t.Errorf("only %d commands on the page: are its blocks still marked as console?", len(steps))
			}
			shell := newShell(t, chaos.Start(t, 3, "--cluster-name", "web"))
			for _, s := range steps {
				shell.run(s)
			}
			shell.end()
		})
	}
}
