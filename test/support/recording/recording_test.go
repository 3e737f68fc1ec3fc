package recording

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	repositoryRoot   = "../../.."
	conversationRoot = "test/e2e/testdata/conversations"
)

var roots = []string{"raftnode/testdata/data", "test/e2e/testdata/backups", conversationRoot}

// releasedChecksums returns a line in the format of sha256sum for each released recording.
func releasedChecksums(t *testing.T) (lines []string) {
	t.Helper()
	for _, root := range roots {
		err := fs.WalkDir(os.DirFS(repositoryRoot), root, func(name string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case name == path.Join(root, unreleased):
				return fs.SkipDir
			case !d.IsDir() && !strings.HasSuffix(name, breaksSuffix):
				lines = append(lines, fmt.Sprintf("%x  %s", sha256.Sum256(Read(t, path.Join(repositoryRoot, name))), name))
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return lines
}

func readLines(t *testing.T, file string) []string {
	t.Helper()
	return strings.Split(strings.TrimSpace(string(Read(t, file))), "\n")
}

func TestRecordings_Released_MatchPinnedChecksums(t *testing.T) {
	pinned, actual := readLines(t, "testdata/SHA256SUMS"), releasedChecksums(t)
	for _, line := range pinned {
		if !slices.Contains(actual, line) {
			t.Errorf("a released recording was changed or removed; restore it:\n%s", line)
		}
	}
	if t.Failed() {
		return
	}
	for _, line := range actual {
		if !slices.Contains(pinned, line) {
			t.Errorf("a recording is not pinned; append this line to testdata/SHA256SUMS:\n%s", line)
		}
	}
}

func TestBreaks_EachListed_HasChangelogEntry(t *testing.T) {
	var entries []string
	section := ""
	for _, line := range readLines(t, filepath.Join(repositoryRoot, "CHANGELOG.md")) {
		switch level, title, _ := strings.Cut(line, " "); {
		case level == "##", level == "###":
			section = title
		case level == "####" && section == "Breaking changes":
			entries = append(entries, title)
		}
	}
	ForEach(t, filepath.Join(repositoryRoot, conversationRoot), "*.txt", func(t *testing.T, file string) {
		for line, b := range Breaks(t, file) {
			if !slices.Contains(entries, b.Changelog) {
				t.Errorf("line %d: CHANGELOG.md has no breaking change with the heading %q", line, b.Changelog)
			}
		}
	})
}
