package manifests

import (
	"fmt"
	"io"
	"strings"
	"testing"
)

// TestElector_ManifestPods_AgreeOnLeader runs the leader-elector container of each pod with the command and arguments
// from the manifest.
func TestElector_ManifestPods_AgreeOnLeader(t *testing.T) {
	t.Parallel()
	w := buildVariant(t, "elector").workloads()[0]
	var args string
	for _, c := range w.podTemplate.Spec.Containers {
		if c.Name == "leader-elector" {
			args = strings.Join(append(c.Command[1:], c.Args...), " ")
		}
	}
	var addresses []string
	var last *process
	for i, p := range newCluster(t).start(w) {
		p.awaitStarted()
		addr := freeAddress(t) // the pods share one host here, so they cannot all use port 4040
		own := fmt.Sprint(strings.Replace(args, "0.0.0.0:4040", addr, 1), " --id=web-", i)
		last = startProcess(t, strings.Fields(own), []string{"SIDELOCK_SERVER=http://" + p.api()})
		addresses = append(addresses, addr)
	}
	last.waitUntil("all name the same leader", func() bool {
		responses := map[string]bool{}
		for _, addr := range addresses {
			responses[getBody(addr)] = true
		}
		return len(responses) == 1 && !responses[""] && !responses[`{"name":""}`]
	})
}

// getBody returns the response body of a GET request to addr, or "" if the request fails.
func getBody(addr string) string {
	resp, err := httpClient.Get("http://" + addr)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // a truncated body just counts as a different response
	return string(text)
}
