package lint

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	markdownLink   = regexp.MustCompile(`\]\(([^)\s]*)\)`)
	headingPattern = regexp.MustCompile(`(?m)^#{1,6} (.*)$`)
	namedAnchor    = regexp.MustCompile(`\bid="([^"]+)"`)
	nonAnchorChars = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// checkMarkdownLinks reports Markdown links to files or headings that do not exist.
func checkMarkdownLinks(t *sourceTree, report reportFunc) {
	for p, text := range t.pages {
		for n, line := range strings.Split(string(text), "\n") {
			for _, m := range markdownLink.FindAllStringSubmatch(line, -1) {
				if problem := t.linkProblem(p, m[1]); problem != "" {
					report(fmt.Sprintf("%s:%d", p, n+1), "broken link %s: %s", m[1], problem)
				}
			}
		}
	}
}

// linkProblem describes what is wrong with a link in page. It returns "" for a valid link and for a URL.
func (t *sourceTree) linkProblem(page, link string) string {
	if strings.Contains(link, ":") {
		return ""
	}
	file, anchor, _ := strings.Cut(link, "#")
	to := page
	if file != "" {
		to = path.Join(path.Dir(page), file)
	}
	if !t.paths[to] {
		return "there is no " + to
	}
	if anchor != "" && strings.HasSuffix(to, ".md") && !slices.Contains(t.anchorsOf(to), anchor) {
		return to + " has no such heading"
	}
	return ""
}

// anchorsOf returns the valid link fragments of a page in the tree. It parses each page only once, because the longest
// pages are the target of hundreds of links.
func (t *sourceTree) anchorsOf(page string) []string {
	ids, ok := t.anchors[page]
	if !ok {
		ids = pageAnchors(string(t.pages[page]))
		t.anchors[page] = ids
	}
	return ids
}

// pageAnchors returns the valid link fragments of a Markdown page: its explicit IDs and those that GitHub derives from
// its headings.
func pageAnchors(text string) (ids []string) {
	for _, m := range namedAnchor.FindAllStringSubmatch(text, -1) {
		ids = append(ids, m[1])
	}
	seen := map[string]int{}
	for _, m := range headingPattern.FindAllStringSubmatch(text, -1) {
		title := markdownLink.ReplaceAllString(m[1], "")
		a := strings.ReplaceAll(nonAnchorChars.ReplaceAllString(strings.ToLower(strings.TrimSpace(title)), ""), " ", "-")
		if seen[a]++; seen[a] > 1 {
			a = fmt.Sprintf("%s-%d", a, seen[a]-1)
		}
		ids = append(ids, a)
	}
	return ids
}
