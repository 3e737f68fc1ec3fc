package lint

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	markdownLink = regexp.MustCompile(`\]\(([^)\s]*)\)`)
	heading      = regexp.MustCompile(`(?m)^#{1,6} (.*)$`)
	namedAnchor  = regexp.MustCompile(`\bid="([^"]+)"`)
	notInAnchor  = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// checkLinks finds links in Markdown pages whose file or heading does not exist.
func checkLinks(t *tree, found report) {
	for p, text := range t.texts {
		if !strings.HasSuffix(p, ".md") {
			continue
		}
		for n, line := range strings.Split(string(text), "\n") {
			for _, m := range markdownLink.FindAllStringSubmatch(line, -1) {
				if why := t.deadLink(p, m[1]); why != "" {
					found(fmt.Sprintf("%s:%d", p, n+1), "the link %s leads nowhere: %s", m[1], why)
				}
			}
		}
	}
}

// deadLink says what is wrong with a link in page; it returns "" for a good link and for a URL.
func (t *tree) deadLink(page, link string) string {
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
	if anchor != "" && strings.HasSuffix(to, ".md") && !slices.Contains(anchors(string(t.texts[to])), anchor) {
		return to + " has no such heading"
	}
	return ""
}

// anchors lists what a link to a Markdown page can name after its #, as GitHub makes it from
// headings.
func anchors(text string) (all []string) {
	for _, m := range namedAnchor.FindAllStringSubmatch(text, -1) {
		all = append(all, m[1])
	}
	times := map[string]int{}
	for _, m := range heading.FindAllStringSubmatch(text, -1) {
		title := markdownLink.ReplaceAllString(m[1], "")
		a := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(strings.TrimSpace(title)), ""), " ", "-")
		if times[a]++; times[a] > 1 {
			a = fmt.Sprintf("%s-%d", a, times[a]-1)
		}
		all = append(all, a)
	}
	return all
}
