package recipes_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// page holds the code blocks of a documentation page.
type page struct {
	path     string
	blocks   []block
	snippets []snippet
}

// snippet is a code block that is not run in a terminal.
type snippet struct{ fence, text string }

// block is a shell session that runs in one terminal.
type block struct {
	title string // the heading above it
	at    string // page and line
	steps []step
}

func (b block) name() string { return b.title }

// step is a command and the output that the page shows before the next command.
type step struct {
	at      string // page and line
	command string
	status  string   // expected HTTP status of a curl command, if shown
	want    []string // expected lines; wrapped JSON is joined into one
}

var statusAtEnd = regexp.MustCompile(`\b\d{3}$`)

const terminalBlock = "```console live"

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", filepath.FromSlash(path)))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func readPage(t *testing.T, path string) page {
	t.Helper()
	p, err := parsePage(path, readText(t, path))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func parsePage(path, text string) (page, error) {
	p := page{path: path}
	title, inside := "", ""
	for i, line := range strings.Split(text, "\n") {
		at := fmt.Sprintf("%s:%d", path, i+1)
		switch {
		case inside != "" && line == "```":
			inside = ""
		case inside == "snippet":
			p.snippets[len(p.snippets)-1].text += line + "\n"
		case inside == "terminal":
			if err := p.blocks[len(p.blocks)-1].addLine(at, line); err != nil {
				return p, err
			}
		case line == terminalBlock:
			inside = "terminal"
			p.blocks = append(p.blocks, block{title: title, at: at})
		case strings.HasPrefix(line, "```"):
			inside = "snippet"
			p.snippets = append(p.snippets, snippet{fence: line})
		case inside == "" && strings.HasPrefix(line, "#"):
			title = strings.TrimLeft(line, "# ")
		}
	}
	return p, nil
}

// addLine parses the next line of the block.
func (b *block) addLine(at, line string) error {
	if command, ok := strings.CutPrefix(line, "$ "); ok {
		command, comment, _ := strings.Cut(command, "   # ")
		b.steps = append(b.steps, step{at: at, command: strings.TrimSpace(command), status: statusAtEnd.FindString(comment)})
		return nil
	}
	if len(b.steps) == 0 {
		return fmt.Errorf("%s: output without a command", at)
	}
	current := &b.steps[len(b.steps)-1]
	if n := len(current.want); n > 0 && isIncompleteJSON(current.want[n-1]) {
		current.want[n-1] += strings.TrimSpace(line)
		return nil
	}
	if line != "" {
		current.want = append(current.want, line)
	}
	return nil
}

// isIncompleteJSON reports whether a line opens a JSON object or array without closing it.
func isIncompleteJSON(line string) bool {
	if !strings.HasPrefix(line, "{") && !strings.HasPrefix(line, "[") && !strings.HasPrefix(line, "data: {") {
		return false
	}
	depth := 0
	for part, text := range splitQuoted(line) {
		if !text {
			depth += strings.Count(part, "{") + strings.Count(part, "[") - strings.Count(part, "}") - strings.Count(part, "]")
		}
	}
	return depth > 0
}

// splitQuoted iterates over the alternating unquoted and quoted parts of a line of JSON. Quoted parts include their
// quotation marks.
func splitQuoted(line string) func(yield func(part string, text bool) bool) {
	return func(yield func(string, bool) bool) {
		quoted := regexp.MustCompile(`"(\\.|[^"\\])*"`)
		at := 0
		for _, span := range quoted.FindAllStringIndex(line, -1) {
			if !yield(line[at:span[0]], false) || !yield(line[span[0]:span[1]], true) {
				return
			}
			at = span[1]
		}
		yield(line[at:], false)
	}
}
