//go:build e2e

package recipes_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestRecipesDoWhatThePageShows runs every terminal of the recipes, on one group: each has names of
// its own.
func TestRecipesDoWhatThePageShows(t *testing.T) {
	t.Parallel()
	runPage(t, readPage(t, recipesPage), 9)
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

// TestCrontabsOfTheChangeOverExcludeOneAnother runs what crontabs have before it, during it and
// after it: the last one comes late, on a machine that has never known the old lock.
func TestCrontabsOfTheChangeOverExcludeOneAnother(t *testing.T) {
	t.Parallel()
	testenv.Require(t, "flock")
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
