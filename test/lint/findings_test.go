package lint

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the table of findings/README.md")

// TestFindingsPage_ListsEveryScript compares the table with the headers of the scripts. After a change, run:
// go test ./test/lint -run TestFindingsPage -update
func TestFindingsPage_ListsEveryScript(t *testing.T) {
	const name = root + "/findings/README.md"
	const head = "| software | what most people expect | what happens |\n|---|---|---|\n"
	page, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	before, old, ok := strings.Cut(string(page), head)
	if !ok {
		t.Fatalf("%s has no table", name)
	}
	scripts, err := filepath.Glob(root + "/findings/*.sh")
	if err != nil || len(scripts) == 0 {
		t.Fatalf("%d scripts: %v", len(scripts), err)
	}
	table := ""
	for _, script := range scripts {
		row, err := findingRow(script)
		if err != nil {
			t.Error(err)
		}
		table += row
	}
	if table == old {
		return
	}
	if !*update {
		t.Fatalf("the table of %s differs from the scripts: run this test with -update", name)
	}
	if err := os.WriteFile(name, []byte(before+head+table), 0o644); err != nil {
		t.Fatal(err)
	}
}

var firstSentence = regexp.MustCompile(`^.*?[^.]\.( |$)`)

// findingRow returns the table row for a script, whose header must start with "SOFTWARE: what happens." and "Expected
// by most people: …".
func findingRow(script string) (string, error) {
	text, err := os.ReadFile(script)
	if err != nil {
		return "", err
	}
	var header []string
	for _, line := range strings.Split(string(text), "\n")[1:] {
		if !strings.HasPrefix(line, "#") {
			break
		}
		header = append(header, strings.TrimSpace(line[1:]))
	}
	first, rest, _ := strings.Cut(strings.Join(header, " "), "  ") // an empty line ends the first paragraph
	software, happens, ok := strings.Cut(first, ": ")
	expected, ok2 := strings.CutPrefix(rest, "Expected by most people: ")
	if !ok || !ok2 {
		return "", fmt.Errorf("%s does not begin with the software, what happens, and what most people expect", script)
	}
	return fmt.Sprintf("| [%s](%s) | %s | %s |\n", software, filepath.Base(script),
		strings.TrimSpace(firstSentence.FindString(expected)), happens), nil
}
