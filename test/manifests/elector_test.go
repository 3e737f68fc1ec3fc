package manifests

import (
	"fmt"
	"io"
	"strings"
	"testing"
)

// TestElector_PodsOfManifest_AgreeOnLeader runs the leader-elector container of each pod, with the
// command and the arguments of the manifest.
func TestElector_PodsOfManifest_AgreeOnLeader(t *testing.T) {
	t.Parallel()
	w := variantOf(t, "elector").workloads()[0]
	var args string
	for _, c := range w.pod.Spec.Containers {
		if c.Name == "leader-elector" {
			args = strings.Join(append(c.Command[1:], c.Args...), " ")
		}
	}
	var addresses []string
	var last *process
	for i, p := range newCluster(t).start(w) {
		p.awaitStarted()
		addr := freeAddress(t) // the pods have port 4040 each, and share one machine here
		own := fmt.Sprint(strings.Replace(args, "0.0.0.0:4040", addr, 1), " --id=web-", i)
		last = launch(t, strings.Fields(own), []string{"SIDELOCK_SERVER=http://" + p.api()})
		addresses = append(addresses, addr)
	}
	last.until("all name the same leader", func() bool {
		answers := map[string]bool{}
		for _, addr := range addresses {
			answers[body(addr)] = true
		}
		return len(answers) == 1 && !answers[""] && !answers[`{"name":""}`]
	})
}

// body is the body of an answer; "" if nobody answers.
func body(addr string) string {
	answer, err := asker.Get("http://" + addr)
	if err != nil {
		return ""
	}
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body) // a part of it is another answer
	return string(text)
}
