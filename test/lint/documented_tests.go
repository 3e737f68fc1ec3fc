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

// goTestCommandPattern matches a go test command, and the directory of a preceding cd command.
var goTestCommandPattern = regexp.MustCompile("(?:cd ([^ `]+) && )?go test ([^`\n]*)")

// testNamePattern matches a test name or a prefix of one.
var testNamePattern = regexp.MustCompile(`\bTest[A-Z]\w*`)

// checkDocumentedTests reports Markdown pages that mention a test that does not exist. It also reports go test commands
// whose -run, -fuzz or -bench pattern matches no test. Such a command would run nothing and still report success.
func checkDocumentedTests(t *sourceTree, report reportFunc) {
	declared := t.sortedTestNames()
	for p, text := range t.pages {
		for n, line := range strings.Split(string(text), "\n") {
			for _, name := range testNamePattern.FindAllString(line, -1) {
				if i, _ := slices.BinarySearch(declared, name); i == len(declared) || !strings.HasPrefix(declared[i], name) {
					report(fmt.Sprintf("%s:%d", p, n+1), "there is no test %s", name)
				}
			}
			for _, m := range goTestCommandPattern.FindAllStringSubmatch(line, -1) {
				for _, problem := range t.unmatchedTestPatterns(m[1], m[2]) {
					report(fmt.Sprintf("%s:%d", p, n+1), "%s", problem)
				}
			}
		}
	}
}

// sortedTestNames returns the names of the tests that some suite runs.
func (t *sourceTree) sortedTestNames() (names []string) {
	for _, f := range t.tests {
		if f.builtWith(testBuildTags) {
			names = append(names, f.names...)
		}
	}
	slices.Sort(names)
	return names
}

// unmatchedTestPatterns checks the test patterns of a go test command that is run in dir. It returns a message for each
// pattern that matches no test.
func (t *sourceTree) unmatchedTestPatterns(dir, command string) (problems []string) {
	args := splitShellWords(command)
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
	if m := tagsFlagPattern.FindStringSubmatch(strings.Join(args, " ")); m != nil {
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
		for _, alt := range splitAlternatives(pattern) {
			if !t.hasTest(path.Join(dir, "."), packages, tags, kind, alt) {
				problems = append(problems, fmt.Sprintf("%s %s matches nothing in %s with the build tags %v: "+
					"go test would run nothing and report success", flag, alt, strings.Join(packages, " "), tags))
			}
		}
	}
	return problems
}

// splitShellWords splits a command into words as a shell does, up to a comment or the next command.
func splitShellWords(s string) (words []string) {
	for _, m := range regexp.MustCompile(`'([^']*)'|(\S+)`).FindAllStringSubmatch(s, -1) {
		if strings.HasPrefix(m[2], "#") || m[2] == "&&" || m[2] == ";" {
			return words
		}
		words = append(words, m[1]+m[2])
	}
	return words
}

// splitAlternatives splits the top-level part of a test pattern at "|", so that each alternative can be checked
// separately.
func splitAlternatives(pattern string) []string {
	top, _, _ := strings.Cut(pattern, "/")
	if strings.ContainsAny(top, "()") {
		return []string{top}
	}
	return strings.Split(top, "|")
}

// hasTest reports whether one of the packages, built with the given tags, has a test that matches pattern. The test's
// name must start with kind, a regular expression such as "Test|Example".
func (t *sourceTree) hasTest(dir string, packages, tags []string, kind, pattern string) bool {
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

// testDeclPattern matches the declaration of a test, example, fuzz test or benchmark.
var testDeclPattern = regexp.MustCompile(`^func ((?:Test|Example|Fuzz|Benchmark)\w*)\(`)

// testBuildTags are the build tags that enable tests.
var testBuildTags = []string{"e2e", "long", "knownfault", "nextrelease"}

// tagsFlagPattern finds the build tags of a go test command.
var tagsFlagPattern = regexp.MustCompile(`-tags[= ](\S+)`)

// testFile describes a _test.go file.
type testFile struct {
	names      []string        // the tests that it declares
	constraint constraint.Expr // its //go:build line; nil if it has none
}

func parseTestFile(src []byte) (f testFile) {
	for line := range bytes.Lines(src) {
		if m := testDeclPattern.FindSubmatch(line); m != nil {
			f.names = append(f.names, string(m[1]))
		}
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
	for _, pkg := range packages {
		base, deep := strings.CutSuffix(pkg, "...")
		want := path.Join(dir, base)
		if have == want || deep && (want == "." || strings.HasPrefix(have, want+"/")) {
			return true
		}
	}
	return false
}
