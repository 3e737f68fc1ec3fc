//go:build e2e

package docker_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/chaos"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const maxImage = 25 << 20 // bytes

// TestImageAndGroup builds the image, looks at it, and runs it: alone, and as the group of
// compose.yaml.
func TestImageAndGroup(t *testing.T) {
	if _, err := command(t, "", nil, "docker", "version", "--format", "{{.Server.Version}}"); err != nil {
		testenv.Unavailable(t, "no Docker engine is running: %v", err)
	}
	build(t)
	t.Run("image", testImage)
	t.Run("alone", testAlone)
	t.Run("dev", testDev)
	t.Run("compose", testCompose)
	t.Run("scale", testScale)
}

// settings are what an image says of its containers.
type settings struct {
	User                  string
	Env, Entrypoint, Cmd  []string
	ExposedPorts, Volumes map[string]struct{}
	Labels                map[string]string
	Healthcheck           struct {
		Test                           []string
		Interval, Timeout, StartPeriod time.Duration
	}
}

// testImage compares the image with that of a release, which is not built with the Dockerfile.
func testImage(t *testing.T) {
	var found []struct {
		Size   int64
		Config settings
	}
	if err := json.Unmarshal([]byte(must(t, "docker", "image", "inspect", *image)), &found); err != nil ||
		len(found) != 1 {
		t.Fatalf("%d images: %v", len(found), err)
	}
	one := found[0]
	t.Logf("%.1f MiB", float64(one.Size)/(1<<20))
	if one.Size > maxImage {
		t.Errorf("the image has %d bytes, more than %d", one.Size, maxImage)
	}
	template, err := os.ReadFile("../../tools/image.json")
	if err != nil {
		t.Fatal(err)
	}
	var released struct{ Config settings }
	text := strings.NewReplacer("VERSION", version, "COMMIT", commit).Replace(string(template))
	if err := json.Unmarshal([]byte(text), &released); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(one.Config, released.Config) {
		t.Errorf("the Dockerfile says %+v\ntools/image.json says %+v", one.Config, released.Config)
	}
	if out := must(t, "docker", "run", "--rm", *image, "version"); !strings.Contains(out, "sidelock "+version) ||
		!strings.Contains(out, commit) {
		t.Errorf("it says %q", out)
	}
	created := must(t, "docker", "create", *image)
	defer must(t, "docker", "rm", created)
	for _, name := range []string{"LICENSE", "THIRD_PARTY_NOTICES"} { // they ask to be handed on with the program
		copied := filepath.Join(t.TempDir(), name)
		must(t, "docker", "cp", created+":/"+name, copied)
		theirs, err := os.ReadFile(copied)
		ours, err2 := os.ReadFile(filepath.Join("..", "..", name))
		if err := errors.Join(err, err2); err != nil || !bytes.Equal(theirs, ours) {
			t.Errorf("%s is not that of the source: %v", name, err)
		}
	}
}

// testAlone runs a group of one as tightly as can be, and keeps its data over a new container.
func testAlone(t *testing.T) {
	volume := must(t, "docker", "volume", "create")
	defer must(t, "docker", "volume", "rm", volume)
	start := func() string {
		id := must(t, "docker", "run", "--detach", "--network", "none", "--read-only", "--cap-drop", "ALL", "--security-opt",
			"no-new-privileges", "--volume", volume+":/data", "--env", "SIDELOCK_CLUSTER_SIZE=1", *image)
		chaos.Until(t, time.Minute, "the container to be healthy", func() error {
			if state := must(t, "docker", "inspect", "--format", "{{.State.Health.Status}}", id); state != "healthy" {
				return fmt.Errorf("it is %s", state)
			}
			return nil
		})
		return id
	}
	end := func(id string) {
		must(t, "docker", "stop", "--time", "45", id)
		if code := must(t, "docker", "inspect", "--format", "{{.State.ExitCode}}", id); code != "0" {
			t.Errorf("it ended with %s:\n%s", code, must(t, "docker", "logs", id))
		}
		must(t, "docker", "rm", id)
	}
	first := start()
	must(t, "docker", "exec", first, "/sidelock", "run", "--lock", "nightly", "--", "/sidelock", "version")
	for line := range strings.Lines(must(t, "docker", "exec", first, "/sidelock", "doctor")) {
		// the disk may be busy
		if check := strings.Fields(line); len(check) > 1 && (check[0] == "fail" || check[0] == "warn" && check[1] != "disk") {
			t.Errorf("the doctor, in the container: %s", line)
		}
	}
	end(first)
	second := start()
	if out := must(t, "docker", "exec", second, "/sidelock", "show", "nightly"); !strings.Contains(out, "released") {
		t.Errorf("a new container on the volume knows %q", out)
	}
	end(second)
}

// testDev runs the command of the README for systems other than Linux, and calls its sidecars from outside.
func testDev(t *testing.T) {
	id := must(t, "docker", "run", "--detach", "--publish", "127.0.0.1::5625", "--publish", "127.0.0.1::5635", *image, "dev")
	defer func() { must(t, "docker", "rm", "--force", "--volumes", id) }()
	chaos.Until(t, time.Minute, "a group of three", func() error {
		if out := must(t, "docker", "logs", id); !strings.Contains(out, "A group of 3") || !strings.Contains(out, "--pid host") {
			return fmt.Errorf("it says %q", out)
		}
		return nil
	})
	call := func(port string, args ...string) string {
		return must(t, "curl", append([]string{"-sS", "--max-time", "10", must(t, "docker", "port", id, port) + "/v1/locks/nightly"},
			args...)...)
	}
	if out := call("5625", "-d", "owner=web-0"); !strings.Contains(out, `"state":"held"`) {
		t.Errorf("a lock through a published port: %s", out)
	}
	if out := call("5635"); !strings.Contains(out, `"owner":"web-0"`) {
		t.Errorf("the lock, through another sidecar: %s", out)
	}
}

// group is what compose.yaml or another file makes.
type group struct {
	t       *testing.T
	command []string
	project string
	files   []string
}

func (g *group) compose(args ...string) (string, error) {
	g.t.Helper()
	all := append(slices.Clone(g.command[1:]), "--project-name", g.project)
	for _, file := range g.files {
		all = append(all, "--file", file)
	}
	return command(g.t, "../../deploy", []string{"SIDELOCK_IMAGE=" + *image, "PROMETHEUS_PORT=0", "UI_PORT=0"}, g.command[0],
		append(all, args...)...)
}

func (g *group) must(args ...string) string {
	g.t.Helper()
	out, err := g.compose(args...)
	if err != nil {
		g.t.Fatal(err)
	}
	return out
}

// curl runs curl in the container of an application, as the application would.
func (g *group) curl(app string, args ...string) (string, error) {
	g.t.Helper()
	return g.compose(append([]string{"exec", "-T", app, "curl", "-s", "--max-time", "10"}, args...)...)
}

// whole waits until each application hears of three healthy voters.
func (g *group) whole() {
	g.t.Helper()
	for _, app := range []string{"app-1", "app-2", "app-3"} {
		chaos.Until(g.t, 90*time.Second, app+" to hear of three healthy voters", func() error {
			out, err := g.curl(app, "localhost:5625/v1/cluster")
			if err != nil {
				return err
			}
			var c api.Cluster
			if err := json.Unmarshal([]byte(out), &c); err != nil {
				return fmt.Errorf("%s: %w", out, err)
			}
			healthy := 0
			for _, m := range c.Members {
				if m.Healthy && m.Role == "voter" {
					healthy++
				}
			}
			if healthy != 3 || c.RaftLeader == nil {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
	}
}

// inCharge waits until an application other than one is in charge, as another hears it.
func (g *group) inCharge(asked, not string) (name string) {
	g.t.Helper()
	chaos.Until(g.t, 60*time.Second, "an application to be in charge", func() error {
		out, err := g.curl(asked, "localhost:5625/v1/elections/scheduler")
		var e struct{ Leader *struct{ Value string } }
		if err == nil {
			err = json.Unmarshal([]byte(out), &e)
		}
		if err == nil && (e.Leader == nil || e.Leader.Value == not) {
			err = fmt.Errorf("%s", out)
		}
		if err == nil {
			name = e.Leader.Value
		}
		return err
	})
	return name
}

// says waits until an application has printed something.
func (g *group) says(app, what string) {
	g.t.Helper()
	chaos.Until(g.t, 30*time.Second, app+" to say "+what, func() error {
		if out := g.must("logs", "--no-color", app); !strings.Contains(out, what) {
			return fmt.Errorf("it says %s", out)
		}
		return nil
	})
}

// asks the Prometheus beside the group.
func (g *group) prometheus(query, want string) {
	g.t.Helper()
	chaos.Until(g.t, 60*time.Second, query+" to be "+want, func() error {
		out, err := g.curl("app-1", "--get", "--data-urlencode", "query="+query, "prometheus:9090/api/v1/query")
		if err != nil {
			return err
		}
		var a struct {
			Data struct {
				Result []struct{ Value [2]any }
			}
		}
		if err := json.Unmarshal([]byte(out), &a); err != nil || len(a.Data.Result) != 1 ||
			fmt.Sprint(a.Data.Result[0].Value[1]) != want {
			return fmt.Errorf("%s (%v)", out, err)
		}
		return nil
	})
}

// composeCommand returns the command that runs Docker Compose on this machine.
func composeCommand(t *testing.T) []string {
	t.Helper()
	if _, err := command(t, "", nil, "docker", "compose", "version"); err == nil {
		return []string{"docker", "compose"}
	}
	testenv.Require(t, "docker-compose")
	return []string{"docker-compose"}
}

// testScale runs three copies of an application with one sidecar, and replaces the sidecar.
func testScale(t *testing.T) {
	g := &group{t, composeCommand(t), fmt.Sprintf("sidelockscale%d", os.Getpid()), []string{"compose/scale.yaml"}}
	curlImage(t)
	defer func() { g.must("down", "--volumes", "--timeout", "5") }()
	g.must("up", "--detach", "--no-build", "--scale", "app=3")
	g.says("app", "is in charge")
	leader := func() string {
		out, err := g.curl("app", "sidelock:5625/v1/elections/scheduler?consistency=local")
		var e struct{ Leader struct{ Token json.Number } }
		if err == nil {
			err = json.Unmarshal([]byte(out), &e)
		}
		if err != nil {
			t.Errorf("%s: %v", out, err)
		}
		return e.Leader.Token.String()
	}
	before := leader()
	g.must("up", "--detach", "--no-build", "--no-deps", "--force-recreate", "sidelock")
	g.says("app", "is connected to no sidecar")
	chaos.Until(t, 30*time.Second, "a leader again", func() error {
		out := g.must("logs", "--no-color", "app")
		if strings.Count(out, "is in charge") < 2 {
			return errors.New(out)
		}
		return nil
	})
	if after := leader(); after != before {
		t.Errorf("the leader with token %s lost its election when the sidecar was replaced: now %s", before, after)
	}
}

// testCompose runs the group of compose.yaml, kills a sidecar, and then cuts another one off its
// network.
func testCompose(t *testing.T) {
	g := &group{t, composeCommand(t), fmt.Sprintf("sidelocktest%d", os.Getpid()), []string{"compose.yaml", "compose/ui.yaml"}}
	curlImage(t)
	prometheusImage(t)
	defer func() {
		if t.Failed() {
			out, err := g.compose("logs", "--no-color", "--tail", "30")
			t.Logf("%s %v", out, err)
		}
		g.must("down", "--volumes", "--timeout", "5")
	}()
	g.must("up", "--detach", "--no-build")
	g.whole()
	out, err := g.curl("app-1", "-d", "ttl=5m", "localhost:5625/v1/locks/nightly")
	if err != nil || !strings.Contains(out, `"state":"held"`) {
		t.Fatalf("the first curl: %s %v", out, err)
	}
	page := "http://" + strings.TrimSpace(g.must("port", "pod-1", "5625")) + "/ui"
	if out := must(t, "curl", "-s", "--max-time", "10", page); !strings.Contains(out, "<html") {
		t.Errorf("%s, from this machine: %s", page, out)
	}
	g.prometheus(`sum(up{job="sidelock"})`, "3")
	if out, err := g.curl("app-1", "prometheus:9090/api/v1/rules"); err != nil ||
		!strings.Contains(out, `"SidelockNoLeader"`) {
		t.Errorf("the alerts: %s %v", out, err)
	}

	// The application that is in charge loses its sidecar.
	first := g.inCharge("app-1", "")
	n := strings.TrimPrefix(first, "web-")
	witness := "app-" + map[string]string{"1": "2", "2": "3", "3": "1"}[n]
	g.says("app-"+n, first+" is in charge")
	g.must("kill", "sidecar-"+n)
	g.says("app-"+n, first+" is connected to no sidecar, and not in charge")
	second := g.inCharge(witness, first)
	t.Logf("%s was in charge, then %s", first, second)
	if out, err := g.curl(witness, "localhost:5625/v1/locks/nightly"); err != nil ||
		!strings.Contains(out, `"holders":[{`) {
		t.Errorf("the lock after that: %s %v", out, err)
	}
	g.must("start", "sidecar-"+n)
	g.whole() // the application asks its new sidecar, though nobody has restarted it

	// One is cut off, and comes back.
	n = strings.TrimPrefix(second, "web-")
	witness = "app-" + map[string]string{"1": "2", "2": "3", "3": "1"}[n]
	container, network := strings.TrimSpace(g.must("ps", "--quiet", "pod-"+n)), g.project+"_default"
	must(t, "docker", "network", "disconnect", network, container)
	third := g.inCharge(witness, second)
	t.Logf("then %s", third)
	g.says("app-"+n, `hears: {"event":"lost"`)
	must(t, "docker", "network", "connect", "--alias", "pod-"+n, network, container)
	g.whole()

	// An application restarts, and its sidecar does not notice.
	g.must("restart", "--timeout", "1", "app-1")
	g.whole()
	g.prometheus(`sum(up{job="sidelock"})`, "3")
}
