//go:build e2e

package recipes_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// systemPython is the interpreter that sees Debian's Python packages.
const systemPython = "/usr/bin/python3"

func TestCeleryBeatRecipe_Failover_OnlyLeaderSchedules(t *testing.T) {
	t.Parallel()
	requirePythonModule(t, "celery")
	const app = `
from celery import Celery

app = Celery(broker="memory://")
app.conf.beat_schedule = {"poll": {"task": "shop.poll", "schedule": 2}}
`
	// Debian's python3-celery has no executable.
	command := strings.Replace(scheduledJobsSnippet(t, "elect beat"), " celery ", " "+systemPython+" -m celery ", 1)
	testSchedulerFailover(t, schedulerRecipe{election: "beat", source: app, command: command, tick: "Sending due task"})
}

func TestAPSchedulerRecipe_Failover_OnlyLeaderSchedules(t *testing.T) {
	t.Parallel()
	requirePythonModule(t, "apscheduler")
	testSchedulerFailover(t, schedulerRecipe{
		election: "scheduler",
		source:   scheduledJobsSnippet(t, "BackgroundScheduler"),
		command:  systemPython + " shop.py",
		tick:     "polling with token",
	})
}

// schedulerRecipe is an application that schedules a job named poll.
type schedulerRecipe struct {
	election string
	source   string // the content of shop.py
	command  string
	tick     string // printed once for each tick
}

// testSchedulerFailover isolates the sidecar of the leading replica, and then has the same process reelected.
func testSchedulerFailover(t *testing.T, recipe schedulerRecipe) {
	cluster := testcluster.StartWithLinks(t, 3)
	node := cluster.Leader()
	isolated := cluster.NodesExcept(node)[0]
	first := recipe.start(t, cluster, isolated.API)
	first.awaitTicks(1)
	second := recipe.start(t, cluster, node.API)
	testenv.Eventually(t, "the second replica is a standby", func() bool {
		var election struct{ Standbys []any }
		err := json.Unmarshal([]byte(node.Get("/v1/elections/"+recipe.election).RawBody), &election)
		return err == nil && len(election.Standbys) == 1
	})
	checkOnlyLeaderSchedules(t, first, second)

	cluster.Links.Isolate(isolated.Name)
	second.awaitTicks(1)
	checkOnlyLeaderSchedules(t, second, first)

	cluster.Links.HealAll()
	second.term.do("kill $!; wait")
	first.awaitTicks(2)
}

// checkOnlyLeaderSchedules counts the job's name instead of ticks, to include a job that starts and then fails.
func checkOnlyLeaderSchedules(t *testing.T, leader, standby schedulerReplica) {
	t.Helper()
	before := strings.Count(standby.output(), "poll")
	leader.awaitTicks(2)
	if strings.Count(standby.output(), "poll") != before {
		t.Fatal("a replica that is not the leader scheduled the job")
	}
}

type schedulerReplica struct {
	term *terminal
	tick string
}

func (recipe schedulerRecipe) start(t *testing.T, cluster *testcluster.Cluster, addr string) schedulerReplica {
	t.Helper()
	r := schedulerReplica{term: openPythonTerminal(t, cluster, recipe.source), tick: recipe.tick}
	r.term.do("SIDELOCK_SERVER=http://" + addr + " " + recipe.command + " >log 2>&1 &")
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("output of the replica that uses %s:\n%s", addr, r.output())
		}
		r.term.do("kill $(jobs -p) 2>/dev/null; wait")
	})
	return r
}

func (r schedulerReplica) output() string {
	text, _ := os.ReadFile(filepath.Join(r.term.dir, "log")) // the shell may not have created it yet
	return string(text)
}

// awaitTicks waits for n more ticks.
func (r schedulerReplica) awaitTicks(n int) {
	r.term.t.Helper()
	want := strings.Count(r.output(), r.tick) + n
	testenv.Eventually(r.term.t, "the replica ticks", func() bool { return strings.Count(r.output(), r.tick) >= want })
}

func TestRoundRecipe_RepeatedTask_RunsAtMostOncePerHour(t *testing.T) {
	t.Parallel()
	// The arguments are the time on the worker's clock, and a command that stands for the report.
	const worker = `
import subprocess, sys

def send_report():
    if subprocess.call(sys.argv[2:]):
        sys.exit("failed")

time.time = lambda: int(sys.argv[1])
try:
    hourly_report()
    print("returned")
except sidelock.SidelockError as error:
    print(type(error).__name__)
`
	term := openPythonTerminal(t, testcluster.Start(t, 1), scheduledJobsSnippet(t, "hourly_report")+worker)
	term.do("python3 shop.py 0 echo sent", "sent", "returned")
	term.do("python3 shop.py 3599 echo repeated", "returned")
	term.do("python3 shop.py 3600 false", "failed")
	term.do("python3 shop.py 3601 echo retried", "RoundFailedError")
	// The duplicate does not wait out its minute, because the report that it overlaps is waiting for it.
	term.do("sed s/wait=60/wait=0.1/ shop.py >duplicate.py")
	term.do("python3 shop.py 7200 python3 duplicate.py 7201 echo overlapped", "LockHeldError", "returned")
}

func TestRoundRecipe_CeleryRetryOrDuplicate_SucceedsOnlyIfRoundIsDone(t *testing.T) {
	t.Parallel()
	requirePythonModule(t, "celery")
	recipe := scheduledJobsSnippet(t, "hourly_report")
	for _, c := range []struct{ name, options, scenario, want string }{
		{"retry", "", "retry", "FAILURE RoundFailedError after 1 attempts"},
		{"retry with max_attempts", ", max_attempts=2", "retry", "SUCCESS NoneType after 2 attempts"},
		{"duplicate of a success", "", "duplicate 0", "SUCCESS NoneType after 0 attempts"},
		{"duplicate of a failure", "", "duplicate 1", "FAILURE RoundFailedError after 0 attempts"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			source := strings.Replace(recipe, "round=hour", "round=hour"+c.options, 1)
			term := openPythonTerminal(t, testcluster.Start(t, 1), fillTemplate(t, "celery_round.py", source))
			term.do(systemPython+" shop.py "+c.scenario, c.want)
		})
	}
}

// scheduledJobsSnippet returns the first code block of the guide that contains text.
func scheduledJobsSnippet(t *testing.T, text string) string {
	t.Helper()
	return findSnippet(t, "docs/guides/scheduled-jobs.md", text)
}

// findSnippet returns the first code block of a page that contains text.
func findSnippet(t *testing.T, path, text string) string {
	t.Helper()
	p := readPage(t, path)
	for _, s := range p.snippets {
		if strings.Contains(s.text, text) {
			return strings.TrimSpace(s.text)
		}
	}
	t.Fatalf("%s has no code block with %q", p.path, text)
	return ""
}

// fillTemplate returns a program from testdata, with recipe in place of its RECIPE comment.
func fillTemplate(t *testing.T, name, recipe string) string {
	t.Helper()
	template := readText(t, "test/recipes/testdata/"+name)
	return regexp.MustCompile(`(?m)(#|//) RECIPE$`).ReplaceAllLiteralString(template, recipe)
}

// openPythonTerminal opens a terminal that has the CLI, the Python client, and source in the file shop.py.
func openPythonTerminal(t *testing.T, cluster *testcluster.Cluster, source string) *terminal {
	t.Helper()
	sdk, err := filepath.Abs("../../sdk/python/src")
	if err != nil {
		t.Fatal(err)
	}
	term := openTerminal(t, cluster, testcluster.PathWithSidelock(t), "PYTHONPATH="+sdk, "PYTHONUNBUFFERED=1")
	if err := os.WriteFile(filepath.Join(term.dir, "shop.py"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	return term
}

func requirePythonModule(t *testing.T, name string) {
	t.Helper()
	if exec.CommandContext(t.Context(), systemPython, "-c", "import "+name).Run() != nil {
		testenv.Unavailable(t, "python3-%s is not installed", name)
	}
}
