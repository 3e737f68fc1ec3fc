package lint

import (
	"fmt"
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
				if !t.hasTest(".", []string{"./..."}, "Test", "^"+name) {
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
			if !t.hasTest(path.Join(dir, "."), packages, kind, one) {
				faults = append(faults, fmt.Sprintf("%s %s matches nothing in %s: go test would run nothing and report success",
					flag, one, strings.Join(packages, " ")))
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

// hasTest reports whether a test of one of the packages matches pattern. The name of the test
// begins with kind, an expression such as "Test|Example".
func (t *tree) hasTest(dir string, packages []string, kind, pattern string) bool {
	re, err := regexp.Compile(pattern)
	if err != nil {
		return false
	}
	ofKind := regexp.MustCompile("^(?:" + kind + ")")
	for p, names := range t.tests {
		if inPackages(path.Dir(p), dir, packages) && slices.ContainsFunc(names, func(name string) bool {
			return ofKind.MatchString(name) && re.MatchString(name)
		}) {
			return true
		}
	}
	return false
}

// declaredTest matches the declaration of a test, example, fuzz test or benchmark.
var declaredTest = regexp.MustCompile(`(?m)^func ((?:Test|Example|Fuzz|Benchmark)\w*)\(`)

// testNames returns the names of the tests that a file declares.
func testNames(src []byte) (names []string) {
	for _, m := range declaredTest.FindAllSubmatch(src, -1) {
		names = append(names, string(m[1]))
	}
	return names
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
