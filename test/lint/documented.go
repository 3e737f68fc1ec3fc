package lint

import (
	"bytes"
	"fmt"
	"go/build/constraint"
	"path"
	"regexp"
	"slices"
	"strings"
)

// testCommand finds a go test command in a page, and the folder that the command before it changes
// to.
var testCommand = regexp.MustCompile("(?:cd ([^ `]+) && )?go test ([^`\n]*)")

// testName finds the name of a test, or its beginning.
var testName = regexp.MustCompile(`\bTest[A-Z]\w*`)

// checkDocumentedTests finds names of tests in Markdown pages that no test has, and commands whose
// -run, -fuzz or -bench pattern matches no test: go test runs nothing then, and reports success.
func checkDocumentedTests(t *tree, found report) {
	for p, text := range t.texts {
		if !strings.HasSuffix(p, ".md") {
			continue
		}
		for n, line := range strings.Split(string(text), "\n") {
			for _, name := range testName.FindAllString(line, -1) {
				if !t.hasTest(".", []string{"./..."}, allTags, "Test", "^"+name) {
					found(fmt.Sprintf("%s:%d", p, n+1), "there is no test %s", name)
				}
			}
			for _, m := range testCommand.FindAllStringSubmatch(line, -1) {
				for _, why := range t.emptyPatterns(m[1], m[2]) {
					found(fmt.Sprintf("%s:%d", p, n+1), "%s", why)
				}
			}
		}
	}
}

// emptyPatterns says which patterns of one command, run in a folder, match nothing.
func (t *tree) emptyPatterns(dir, command string) (faults []string) {
	args := splitCommand(command)
	var packages []string
	for _, a := range args {
		if strings.HasPrefix(a, "./") || a == "." {
			packages = append(packages, a)
		}
	}
	if len(packages) == 0 {
		packages = []string{"."}
	}
	var tags []string
	if m := tagsFlag.FindStringSubmatch(strings.Join(args, " ")); m != nil {
		tags = strings.Split(m[1], ",")
	}
	if len(args) > 0 && !t.hasTest(path.Join(dir, "."), packages, tags, "Test|Example|Fuzz|Benchmark", "") {
		return []string{fmt.Sprintf("%s has no tests with the build tags %v", strings.Join(packages, " "), tags)}
	}
	kinds := map[string]string{"-run": "Test|Example|Fuzz", "-fuzz": "Fuzz", "-bench": "Benchmark"}
	for i, a := range args {
		flag, pattern, joined := strings.Cut(a, "=")
		if !joined && i+1 < len(args) {
			pattern = args[i+1]
		}
		kind := kinds[flag]
		if kind == "" || pattern == "^$" {
			continue
		}
		for _, one := range alternatives(pattern) {
			if !t.hasTest(path.Join(dir, "."), packages, tags, kind, one) {
				faults = append(faults, fmt.Sprintf("%s %s matches nothing in %s with the build tags %v: "+
					"go test would run nothing and report success", flag, one, strings.Join(packages, " "), tags))
			}
		}
	}
	return faults
}

// splitCommand splits a command into words as a shell does, up to a comment or the next command.
func splitCommand(s string) (words []string) {
	for _, m := range regexp.MustCompile(`'([^']*)'|(\S+)`).FindAllStringSubmatch(s, -1) {
		if strings.HasPrefix(m[2], "#") || m[2] == "&&" || m[2] == ";" {
			return words
		}
		words = append(words, m[1]+m[2])
	}
	return words
}

// alternatives splits the part of a pattern that names top-level tests, so that no alternative is
// dead.
func alternatives(pattern string) []string {
	top, _, _ := strings.Cut(pattern, "/")
	if strings.ContainsAny(top, "()") {
		return []string{top}
	}
	return strings.Split(top, "|")
}

// hasTest reports whether one of the packages, built with the given tags, has a test that matches
// pattern. The name of the test begins with kind, an expression such as "Test|Example".
func (t *tree) hasTest(dir string, packages, tags []string, kind, pattern string) bool {
	re, err := regexp.Compile(pattern)
	if err != nil {
		return false
	}
	ofKind := regexp.MustCompile("^(?:" + kind + ")")
	for p, f := range t.tests {
		if inPackages(path.Dir(p), dir, packages) && f.builtWith(tags) && slices.ContainsFunc(f.names, func(name string) bool {
			return ofKind.MatchString(name) && re.MatchString(name)
		}) {
			return true
		}
	}
	return false
}

// declaredTest matches the declaration of a test, example, fuzz test or benchmark.
var declaredTest = regexp.MustCompile(`(?m)^func ((?:Test|Example|Fuzz|Benchmark)\w*)\(`)

// allTags are the build tags that enable tests.
var allTags = []string{"e2e", "long", "knownfault", "nextrelease"}

// tagsFlag finds the build tags of a go test command.
var tagsFlag = regexp.MustCompile(`-tags[= ](\S+)`)

// testFile describes a _test.go file.
type testFile struct {
	names      []string        // the tests that it declares
	constraint constraint.Expr // its //go:build line; nil if it has none
}

func parseTestFile(src []byte) (f testFile) {
	for _, m := range declaredTest.FindAllSubmatch(src, -1) {
		f.names = append(f.names, string(m[1]))
	}
	first, _, _ := bytes.Cut(src, []byte("\n"))
	f.constraint, _ = constraint.Parse(string(first)) // nil for any other line
	return f
}

// builtWith reports whether the file is compiled on Linux with the given build tags.
func (f testFile) builtWith(tags []string) bool {
	return f.constraint == nil || f.constraint.Eval(func(tag string) bool {
		return tag == "linux" || tag == "unix" || slices.Contains(tags, tag)
	})
}

func inPackages(have, dir string, packages []string) bool {
	for _, one := range packages {
		base, deep := strings.CutSuffix(one, "...")
		want := path.Join(dir, base)
		if have == want || deep && (want == "." || strings.HasPrefix(have, want+"/")) {
			return true
		}
	}
	return false
}
