package recording

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// breaksSuffix replaces the extension of a recording in the name of the file that lists its breaks.
const breaksSuffix = ".breaks.json"

// Break is a deliberate difference between one line of a recording and the behavior of the working tree.
type Break struct {
	Line      int             `json:"line"`      // starts at 1
	Changelog string          `json:"changelog"` // heading of the entry in CHANGELOG.md that has the upgrade step
	Now       json.RawMessage `json:"now"`       // replaces the line
}

// Breaks returns the breaks that are listed beside a recording, by line number.
func Breaks(t testing.TB, file string) map[int]Break {
	t.Helper()
	path := strings.TrimSuffix(file, filepath.Ext(file)) + breaksSuffix
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var list []Break
	if err == nil {
		err = json.Unmarshal(content, &list)
	}
	if err != nil {
		t.Fatalf("read %s: %v", path, err)
	}
	byLine := map[int]Break{}
	for _, b := range list {
		byLine[b.Line] = b
	}
	return byLine
}
