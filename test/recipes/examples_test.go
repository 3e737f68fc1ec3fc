package recipes_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
)

const (
	recipesPage = "docs/recipes.md"
	apiPage     = "docs/api.md"
	fencingPage = "docs/fencing.md"

	examples = "../../examples"
)

// TestRecipesDoWhatThePageShows runs every terminal of the recipes, on one group: each has names of
// its own.
func TestRecipesDoWhatThePageShows(t *testing.T) {
	t.Parallel()
	runPage(t, readPage(t, recipesPage), 9)
}

// TestHoldOfTheReadmeIsTrue runs what the README shows of a hold. (The rest is run by
// test/chaos.)
func TestHoldOfTheReadmeIsTrue(t *testing.T) {
	t.Parallel()
	runPage(t, readPage(t, "README.md"), 1)
}

// TestLateWriteIsRefusedByAnHTTPService runs what the page on fencing shows. (PostgreSQL is among
// the recipes.)
func TestLateWriteIsRefusedByAnHTTPService(t *testing.T) {
	t.Parallel()
	runPage(t, readPage(t, fencingPage), 1)
}

// TestStreamsOfTheAPIPageAreTrue runs what the page on the API shows of streams, and of the socket
// for administrators.
func TestStreamsOfTheAPIPageAreTrue(t *testing.T) {
	t.Parallel()
	runPage(t, readPage(t, apiPage), 7)
}

func runPage(t *testing.T, p page, atLeast int) {
	if len(p.blocks) < atLeast {
		t.Fatalf("%s: only %d terminals: are the blocks still marked with %s?", p.path, len(p.blocks), terminalBlock)
	}
	checkNames(t, p.blocks)
	g := chaos.Start(t, 3)
	chaos.Together(t, p.blocks, block.name, func(t *testing.T, b block) {
		var more []string
		if b.uses("psql") {
			more = startPostgres(t)
		}
		if b.uses("sidelock run") {
			more = append(more, withProgram())
		}
		open(t, g, more...).runAll(b)
	})
}

var lockURL = regexp.MustCompile(`/v1/(?:locks|values)/([\w-]+)`)

// checkNames fails if two blocks use the same lock: all blocks of a page run at the same time.
func checkNames(t *testing.T, blocks []block) {
	t.Helper()
	user := map[string]string{}
	for _, b := range blocks {
		for _, s := range b.steps {
			for _, lock := range lockURL.FindAllStringSubmatch(s.command, -1) {
				if other, used := user[lock[1]]; used && other != b.name() {
					t.Errorf("%q and %q both use the lock %s: choose another name", other, b.name(), lock[1])
				}
				user[lock[1]] = b.name()
			}
		}
	}
}

// withProgram returns a $PATH that also has the program sidelock.
func withProgram() string {
	return "PATH=" + filepath.Dir(chaos.Binary()) + string(os.PathListSeparator) + os.Getenv("PATH")
}

// uses tells whether a command names a program or a file.
func (b block) uses(name string) bool {
	return slices.ContainsFunc(b.steps, func(s step) bool { return strings.Contains(s.command, name) })
}

// readExamples returns the text of each file in examples/ by its name.
func readExamples(t *testing.T) map[string]string {
	t.Helper()
	entries, err := os.ReadDir(examples)
	if err != nil {
		t.Fatal(err)
	}
	texts := map[string]string{}
	for _, e := range entries {
		texts[e.Name()] = readText(t, "examples/"+e.Name())
	}
	return texts
}

func TestScripts_WrongArguments_PrintUsage(t *testing.T) {
	t.Parallel()
	for _, call := range []string{
		"with-lock.sh", "with-lock.sh nightly -- true", "with-lock.sh nightly 0 true", "with-lock.sh nightly 0 --",
		"hold.sh", "hold.sh -- true", "hold.sh nightly true", "history.sh", "spread.sh", "lock.sh", "lock.sh nightly", "set-total.sh", "process-order.sh 17 true",
		"resume.sh 6",
	} {
		words := strings.Fields(call)
		out, err := exec.Command(filepath.Join(examples, words[0]), words[1:]...).CombinedOutput()
		failed := new(exec.ExitError)
		if !errors.As(err, &failed) || failed.ExitCode() != 2 || !strings.HasPrefix(string(out), "usage: ") {
			t.Errorf("%s: %v, %s", call, err, out)
		}
	}
}

var nameOnPage = regexp.MustCompile(`(?:v1/(?:locks|elections)/|--lock |with-lock\.sh |sidelock elect )([a-z]+)`)

// A reader tries one page after the other on one group. A lock of the page before may be taken yet.
func TestPages_ReadInTurn_HaveNamesOfTheirOwn(t *testing.T) {
	t.Parallel()
	usedBy := map[string]string{}
	for _, page := range []string{"README.md", tourPage, recipesPage} {
		names := nameOnPage.FindAllStringSubmatch(readText(t, page), -1)
		if len(names) < 5 {
			t.Errorf("%s: only %d names", page, len(names))
		}
		for _, name := range names {
			if other := usedBy[name[1]]; other != "" && other != page {
				t.Errorf("%s and %s both use %s", other, page, name[1])
			}
			usedBy[name[1]] = page
		}
	}
}

// TestExamples_EachFile_IsRun also demands the two lines that say what an example does and how to
// run it.
func TestExamples_EachFile_IsRun(t *testing.T) {
	blocks := slices.Concat(readPage(t, recipesPage).blocks, readPage(t, fencingPage).blocks)
	for name, text := range readExamples(t) {
		if !slices.ContainsFunc(blocks, func(b block) bool { return b.uses(name) }) &&
			!strings.HasPrefix(strings.ToLower(name), "shop.") && name != "lock.sh" && name != "spread.sh" {
			t.Errorf("no test runs %s", name)
		}
		if !header.MatchString(text) {
			t.Errorf("%s does not begin with a line that says what it does, and a line that begins with Run:", name)
		}
	}
}

var header = regexp.MustCompile(`^(#!.*\n)?(#|//|--) [A-Z].*\.\n(#|//|--) Run: .*\n`)

var indent = regexp.MustCompile(`(?m)^ +`)

// TestPages_Snippet_IsPartOfAnExample finds code that no test runs. test/chaos runs the other
// terminals of the page on the API, and httpapi/keys reads its file of keys.
func TestPages_Snippet_IsPartOfAnExample(t *testing.T) {
	texts := slices.Collect(maps.Values(readExamples(t)))
	for path, elsewhere := range map[string][]string{
		recipesPage: nil, languagesPage: nil, tourPage: {devBlock}, fencingPage: nil, apiPage: {"```console", "```yaml"},
	} {
		for _, s := range readPage(t, path).snippets {
			part := func(text string) bool {
				return strings.Contains(indent.ReplaceAllString(text, ""), indent.ReplaceAllString(strings.TrimSpace(s.text), ""))
			}
			if !slices.Contains(elsewhere, s.first) && !slices.ContainsFunc(texts, part) {
				t.Errorf("%s: no file in examples/ contains\n%s", path, s.text)
			}
		}
	}
}

// TestScriptsAskTheUsualPort looks at what the other tests cannot see, for they give each script
// its sidecar's address.
func TestScriptsAskTheUsualPort(t *testing.T) {
	usual := regexp.MustCompile(
		`SIDELOCK_SERVER"?\)?(:-|, | \?\? )"?http://localhost:5625[}"]|client.New\(""`)
	for name, text := range readExamples(t) {
		if strings.Contains(text, "[SIDELOCK_SERVER=URL]") && !usual.MatchString(text) {
			t.Errorf("%s: http://localhost:5625 is not what it asks where SIDELOCK_SERVER is not set", name)
		}
	}
}

// TestFencingPage_Fence_IsTheExample compares the page with the file that the recipe runs.
func TestFencingPage_Fence_IsTheExample(t *testing.T) {
	_, after, _ := strings.Cut(readText(t, "docs/fencing.md"), "```sql\n")
	page, _, _ := strings.Cut(after, "```")
	if example := readText(t, "examples/fence.sql"); page == "" || !strings.HasSuffix(example, page) {
		t.Errorf("the page has\n%s\nand examples/fence.sql has\n%s", page, example)
	}
}

// TestCrontabsOfTheChangeOverExcludeOneAnother runs what crontabs have before it, during it and
// after it: the last one comes late, on a machine that has never known the old lock.
func TestCrontabsOfTheChangeOverExcludeOneAnother(t *testing.T) {
	t.Parallel()
	chaos.Need(t, "flock")
	g := chaos.Start(t, 1)
	x := open(t, g, withProgram())
	const job = "/opt/report/nightly.sh"
	lines := regexp.MustCompile(`(?m)^    0 3 \* \* \*  (.*`+job+`) +# `).FindAllStringSubmatch(
		readText(t, "docs/migration.md"), -1)
	if len(lines) != 3 {
		t.Fatalf("%d lines for a crontab, not one before, one during and one after it", len(lines))
	}
	far := fmt.Sprintf("'0 %d * * *'", (time.Now().Hour()+12)%24) // just before its time, a run warns
	here := strings.NewReplacer("/run/lock/", "./", "/usr/local/bin/", "", job, "echo reporting", "'0 3 * * *'", far)
	for _, line := range lines[:2] {
		x.do(here.Replace(line[1]), "reporting")
	}
	x.do(here.Replace(lines[2][1]), "sidelock run: nightly: … is done (…)")
	x.do("echo $?", "0")
}
