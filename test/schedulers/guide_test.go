//go:build e2e

package schedulers

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestGuide_Examples_RunAndAppearAsJobs(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/guides/python-schedulers.md")
	if err != nil {
		t.Fatal(err)
	}
	examples := regexp.MustCompile("(?s)```python\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(examples) == 0 {
		t.Fatal("the guide has no examples")
	}
	command := regexp.MustCompile("celery -A shop worker (--beat.*)").FindStringSubmatch(string(page))
	if command == nil {
		t.Fatal("the guide has no command that starts a worker with beat")
	}
	node := testcluster.Start(t, 1).Leader()
	for _, example := range examples {
		prefix := regexp.MustCompile(`prefix ?= ?"(\w+)"`).FindStringSubmatch(example[1])[1]
		t.Run(prefix, func(t *testing.T) {
			t.Parallel()
			runExample(t, node, prefix, example[1], strings.Fields(command[1]))
		})
	}
}

func runExample(t *testing.T, node *testcluster.Node, prefix, source string, beatFlags []string) {
	w := newWorkspace(t)
	args := []string{prefix + ".py"}
	if strings.Contains(source, "celery") {
		w.startBroker()
		args = append(celeryWorkerArgs(prefix), beatFlags...)
		// Django's settings are loaded with a namespace, which takes precedence over assignments to app.conf.
		source += `app.config_from_object({"CELERY_BEAT_SCHEDULER": "celery.beat:Scheduler"}, namespace="CELERY")`
	}
	w.writeFile(prefix+".py", source)
	replica := w.start(serverEnv(node), *python, args...)
	printed := regexp.MustCompile(`(?s)orders up to.*:\d\d\+00:00`)
	testenv.Eventually(t, "the job prints its tick", func() bool { return printed.MatchString(replica.output()) })
	testenv.Eventually(t, "the round is recorded", func() bool {
		var lock struct{ Round api.Round }
		err := json.Unmarshal([]byte(node.Get("/v1/locks/"+prefix+"%2Fpoll").RawBody), &lock)
		return err == nil && lock.Round.LastSuccessAt != nil && lock.Round.OverdueAt != nil
	})
	if err := replica.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "the replica exits", replica.exited)
	if !replica.cmd.ProcessState.Success() {
		t.Error(replica.cmd.ProcessState)
	}
	jobs := node.Run("jobs", "--server", node.API)
	if !strings.Contains(jobs.Stdout, prefix+"/poll") {
		t.Errorf("sidelock jobs does not list the job: %+v", jobs)
	}
}
