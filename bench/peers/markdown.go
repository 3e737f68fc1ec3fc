package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	resultsPage     = "../RESULTS.md"
	performancePage = "../../docs/internals/performance.md"
)

// table is a Markdown table. It also prints each row as it is added, to show progress.
type table struct{ strings.Builder }

// newTable returns a table whose first textColumns columns are left-aligned. The others are right-aligned.
func newTable(textColumns int, headers ...string) *table {
	t := &table{}
	t.addRow(headers...)
	rule := "|" + strings.Repeat("---|", textColumns) + strings.Repeat("--:|", len(headers)-textColumns) + "\n"
	fmt.Print(rule)
	t.WriteString(rule)
	return t
}

func (t *table) addRow(cells ...string) {
	row := "| " + strings.Join(cells, " | ") + " |\n"
	fmt.Print(row)
	t.WriteString(row)
}

// formatWithUnit formats f with about three significant digits.
func formatWithUnit(f float64, unit string) string {
	decimals := 2
	switch {
	case f >= 100:
		decimals = 0
	case f >= 10:
		decimals = 1
	}
	return strconv.FormatFloat(f, 'f', decimals, 64) + " " + unit
}

// replaceResultsBlock replaces the text between the comments "begin NAME" and "end NAME" in RESULTS.md.
func (s *suite) replaceResultsBlock(name, text string) error {
	if s.printOnly {
		return nil
	}
	begin, end := "<!-- begin "+name+" -->\n", "<!-- end "+name+" -->"
	return replaceInFile(resultsPage, "(?s)"+begin+".*?"+end, begin+"\n"+text+"\n"+end)
}

// recordReportDate notes in docs/internals/performance.md that the report for flagName was regenerated. It writes the
// current date and commit to that flag's table row.
func recordReportDate(flagName string) error {
	commit, err := exec.Command("git", "rev-parse", "--short=8", "HEAD").Output()
	if err != nil {
		return fmt.Errorf("git rev-parse: %w", err)
	}
	prefix := "| `-" + flagName + "` |"
	row := fmt.Sprintf("%s %s | %s |", prefix, time.Now().Format(time.DateOnly), strings.TrimSpace(string(commit)))
	return replaceInFile(performancePage, "(?m)^"+regexp.QuoteMeta(prefix)+".*$", row)
}

// replaceInFile replaces the matches of a regular expression in a file. It fails if there are none.
func replaceInFile(path, pattern, replacement string) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	re := regexp.MustCompile(pattern)
	if !re.Match(page) {
		return fmt.Errorf("%s contains no match for %q", path, pattern)
	}
	return os.WriteFile(path, re.ReplaceAllLiteral(page, []byte(replacement)), 0o644)
}

func etcdVersion() string {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Version}}", "go.etcd.io/etcd/server/v3").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(out))
}
