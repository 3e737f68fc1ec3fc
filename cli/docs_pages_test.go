package cli

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestPages_QuotedMessages_ExistInCode checks that every message quoted in the first column of a table in
// docs/on-call.md exists in the code.
func TestPages_QuotedMessages_ExistInCode(t *testing.T) {
	code := nonTestCode(t)
	for _, title := range []string{"By symptom", "Log messages"} {
		messages := quotedMessages(onCallSection(t, title))
		if len(messages) == 0 {
			t.Errorf("%q quotes no message", title)
		}
		for _, message := range messages {
			if !strings.Contains(code, message) {
				t.Errorf("%q: no code prints %q: correct the page", title, message)
			}
		}
	}
}

var crontabLine = regexp.MustCompile(`(?m)^ +(?:[0-9*/,-]+ ){5} *(.+)$`)

// Cron's PATH is /usr/bin:/bin, and the documentation installs the program elsewhere.
func TestPages_CrontabLines_HaveFullPath(t *testing.T) {
	pages, err := filepath.Glob("../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	texts := []string{runHelp}
	for _, page := range append(pages, "../README.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		texts = append(texts, string(text))
	}
	lines := crontabLine.FindAllStringSubmatch(strings.Join(texts, "\n"), -1)
	if len(lines) < 4 {
		t.Errorf("only %d lines for a crontab", len(lines))
	}
	for _, line := range lines {
		if strings.Contains(" "+line[1], " sidelock ") || strings.Contains(line[1], "./") {
			t.Errorf("cron does not find the program: %s", line[1])
		}
	}
}

// quotedMessages returns the messages in the first column of the tables, split at their variable parts (…).
func quotedMessages(text string) (messages []string) {
	for line := range strings.Lines(text) {
		cells := strings.Split(line, "|")
		if len(cells) < 4 {
			continue
		}
		for _, quoted := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cells[1], -1) {
			for part := range strings.SplitSeq(quoted[1], "…") {
				if part = strings.Trim(part, " ,:"); strings.Contains(part, " ") {
					messages = append(messages, part)
				}
			}
		}
	}
	return messages
}

// nonTestCode returns the module's Go source, excluding tests.
func nonTestCode(t *testing.T) string {
	t.Helper()
	var code strings.Builder
	err := filepath.WalkDir("..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		code.Write(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return code.String()
}

// readSection returns one section of a Markdown page.
func readSection(t *testing.T, page, title string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, found := strings.Cut(string(text), "\n## "+title+"\n")
	if !found {
		t.Fatalf("%s has no section %q", page, title)
	}
	body, _, _ := strings.Cut(rest, "\n## ")
	return body
}
