package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
)

// lineWidth is the column at which paragraphs and JSON examples are wrapped.
const lineWidth = 110

// markdown builds a page from blocks that are separated by blank lines.
type markdown struct {
	blocks []string
}

func (m *markdown) String() string { return strings.Join(m.blocks, "\n\n") + "\n" }

// block adds text unchanged, unless it is empty.
func (m *markdown) block(text string) {
	if text = strings.TrimSpace(text); text != "" {
		m.blocks = append(m.blocks, text)
	}
}

// heading adds a heading with an explicit anchor, because an endpoint, an error and a schema can have the same title.
func (m *markdown) heading(level int, title, anchor string) {
	m.block(anchorTag(anchor))
	m.block(strings.Repeat("#", level) + " " + title)
}

// unbreakableWord matches a word. Links and code spans count as part of one word even if they contain spaces.
var unbreakableWord = regexp.MustCompile("(?:\\[[^\\]]*\\]\\(|`[^`]*`|\\S)+")

// paragraph adds the concatenated sentences, wrapped at lineWidth. Text that has line breaks keeps its layout.
func (m *markdown) paragraph(sentences ...string) {
	text := joinNonEmpty(" ", sentences...)
	if strings.Contains(text, "\n") {
		m.block(text)
		return
	}
	var lines []string
	for _, word := range unbreakableWord.FindAllString(text, -1) {
		if last := len(lines) - 1; last >= 0 && len(lines[last])+1+len(word) <= lineWidth {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	m.block(strings.Join(lines, "\n"))
}

var cellEscaper = strings.NewReplacer("|", `\|`, "\n", " ")

// table adds a table, unless it has no rows.
func (m *markdown) table(header []string, rows [][]string) {
	if len(rows) == 0 {
		return
	}
	lines := []string{"| " + strings.Join(header, " | ") + " |", "|" + strings.Repeat("---|", len(header))}
	for _, row := range rows {
		lines = append(lines, "| "+strings.Join(mapSlice(row, cellEscaper.Replace), " | ")+" |")
	}
	m.block(strings.Join(lines, "\n"))
}

func (m *markdown) codeBlock(language, text string) {
	m.block("```" + language + "\n" + text + "\n```")
}

// jsonBlock adds a JSON value, which is indented if it does not fit on one line.
func (m *markdown) jsonBlock(value string) {
	var indented bytes.Buffer
	if len(value) > lineWidth && json.Indent(&indented, []byte(value), "", "  ") == nil {
		value = indented.String()
	}
	m.codeBlock("json", value)
}

func inlineCode(text string) string { return "`" + text + "`" }

func codeList(values []string) string { return strings.Join(mapSlice(values, inlineCode), ", ") }

func link(text, anchor string) string { return "[" + text + "](#" + anchor + ")" }

func anchorTag(anchor string) string { return fmt.Sprintf("<a id=%q></a>", anchor) }

func anchorOf(kind, name string) string {
	return kind + "-" + strings.ReplaceAll(strings.ToLower(name), " ", "-")
}

var linkTarget = regexp.MustCompile(`\]\([^)]*\)`)

// markdownText returns the Markdown text of n. Links in the specification are relative to api/, so it rewrites them to be
// relative to docs/reference/.
func markdownText(n *node) string {
	return linkTarget.ReplaceAllStringFunc(strings.TrimSpace(n.text()), func(target string) string {
		if page, ok := strings.CutPrefix(target, "](../docs/"); ok {
			return "](../" + page
		}
		if !strings.HasPrefix(target, "](https://") {
			n.recordError("a link must start with ../docs/ or https://")
		}
		return target
	})
}

func joinNonEmpty(separator string, parts ...string) string {
	var kept []string
	for _, part := range parts {
		if part != "" {
			kept = append(kept, part)
		}
	}
	return strings.Join(kept, separator)
}

func mapSlice[T, U any](items []T, f func(T) U) []U {
	mapped := make([]U, len(items))
	for i, item := range items {
		mapped[i] = f(item)
	}
	return mapped
}
