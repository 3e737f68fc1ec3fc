package compat

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestDocs_Declarations_MatchCode checks that the Go declarations in docs/guides/migration.md appear
// verbatim in this package.
func TestDocs_Declarations_MatchCode(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/guides/migration.md")
	if err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	var code strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		code.Write(text)
	}
	declaration := regexp.MustCompile("(?s)```go\n((?:func|type) .*?)```")
	declarations := declaration.FindAllStringSubmatch(string(page), -1)
	if len(declarations) < 3 {
		t.Errorf("%d declarations on the page, want at least 3", len(declarations))
	}
	for _, d := range declarations {
		if !strings.Contains(code.String(), d[1]) {
			t.Errorf("the page differs from the code in test/compat/:\n%s", d[1])
		}
	}
}
