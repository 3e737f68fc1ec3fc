//go:build e2e

package docker_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
)

var sidecars = []string{"sidecar-1", "sidecar-2", "sidecar-3"}

// newDemo returns a project for compose.yaml that is removed when the test ends.
func newDemo(t *testing.T, name string) *composeProject {
	t.Helper()
	p := &composeProject{t, composeCommand(t), fmt.Sprint("sidelock", name, os.Getpid()), []string{"compose.yaml"}}
	t.Cleanup(func() {
		if t.Failed() {
			out, err := p.compose("logs", "--no-color", "--tail", "30")
			t.Logf("%s %v", out, err)
		}
		p.mustCompose("down", "--volumes", "--timeout", "5")
	})
	return p
}

// testLostVolumes deletes the data of all voters while a lock is held, within the lifetime of the first start's permit.
func testLostVolumes(t *testing.T) {
	t.Parallel()
	p := newDemo(t, "lost")
	p.mustCompose("up", "--detach", "--no-build")
	if out := p.acquire("pod-1"); !strings.Contains(out, `"state":"held"`) {
		t.Fatalf("the acquire after the first start: %s", out)
	}
	p.mustCompose("down", "--timeout", "1")
	mustRun(t, "docker", "volume", "rm", p.project+"_data-1", p.project+"_data-2", p.project+"_data-3")
	p.wantNoGrantUntilInit()
}

// testExistingSecret starts with the volume of a deployment that has a secret, but has never had a permit.
func testExistingSecret(t *testing.T) {
	t.Parallel()
	p := newDemo(t, "existing")
	p.mustCompose("run", "--rm", "-T", "secret", "sh", "-c", "head -c 32 /dev/urandom | base64 >/secret/peer.secret")
	p.wantNoGrantUntilInit()
}

// wantNoGrantUntilInit runs "up" on empty data volumes. The sidecars must wait, and "up" must succeed after "init".
func (p *composeProject) wantNoGrantUntilInit() {
	p.t.Helper()
	var upErr error
	upDone := make(chan struct{})
	go func() {
		defer close(upDone)
		_, upErr = p.compose("up", "--detach", "--no-build") // it waits until the sidecars are ready
	}()
	defer func() { <-upDone }()

	for _, sidecar := range sidecars {
		p.awaitRunning(sidecar)
	}
	for _, pod := range []string{"pod-1", "pod-2", "pod-3"} {
		testcluster.EventuallyWithSlowPoll(p.t, composeTimeout, pod+" to ask for init", func() error {
			if out, err := p.curl(pod, "localhost:5627/readyz"); !strings.Contains(out, "sidelock init") {
				return fmt.Errorf("%s (%v)", out, err)
			}
			return nil
		})
	}
	// A cluster that could form would do so while these requests wait.
	for _, pod := range []string{"pod-1", "pod-2", "pod-3"} {
		if out := p.acquire(pod); !strings.Contains(out, `"code":"not_ready"`) {
			p.t.Fatalf("the acquire on empty volumes: %s", out)
		}
	}

	p.mustCompose("exec", "-T", "sidecar-1", "sidelock", "init")
	if out := p.acquire("pod-1"); !strings.Contains(out, `"state":"held"`) {
		p.t.Errorf("the acquire after init: %s", out)
	}
	if <-upDone; upErr != nil {
		p.t.Fatal(upErr)
	}
	p.awaitHealthy()
}

// acquire requests a lock through the sidecar of a pod, and returns the last response. It retries a 503 three times.
func (p *composeProject) acquire(pod string) string {
	p.t.Helper()
	out, err := p.curl(pod, "--retry", "3", "--retry-delay", "1", "-d", "ttl=1h", "localhost:5625/v1/locks/migration")
	if err != nil {
		p.t.Fatal(err)
	}
	responses := strings.Split(strings.TrimSpace(out), "\n")
	return responses[len(responses)-1]
}

func (p *composeProject) awaitRunning(service string) {
	p.t.Helper()
	testcluster.EventuallyWithSlowPoll(p.t, composeTimeout, service+" to run", func() error {
		if mustRun(p.t, "docker", "ps", "--quiet", "--filter", "label=com.docker.compose.project="+p.project,
			"--filter", "label=com.docker.compose.service="+service) == "" {
			return fmt.Errorf("%s has no running container", service)
		}
		return nil
	})
}
