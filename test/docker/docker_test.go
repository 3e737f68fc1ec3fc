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
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const maxImageSize = 25 << 20 // bytes

func TestMain(m *testing.M) {
	testenv.SetDefaultParallelism(4) // the tests that run containers mostly wait for health checks and TTLs
	os.Exit(m.Run())
}

// TestDocker_ImageAndCompose builds and inspects the image, then runs it as a single node and with Docker Compose.
func TestDocker_ImageAndCompose(t *testing.T) {
	if _, err := runCommand(t, "", nil, "docker", "version", "--format", "{{.Server.Version}}"); err != nil {
		testenv.Unavailable(t, "no Docker engine is running: %v", err)
	}
	source := copySource(t)
	buildImage(t, source)
	ensureCurlImage(t)
	ensurePrometheusImage(t)
	t.Run("image", testImage)
	t.Run("prebuilt", testPrebuiltImage)
	t.Run("alone", testSingleNode)
	t.Run("config-file", testConfigFile)
	t.Run("derived", testDerivedImage)
	t.Run("health", testHealthCheck)
	t.Run("shared-volume", testSharedVolume)
	t.Run("permissions", testPermissionDenied)
	t.Run("secret-variable", testSecretVariable)
	t.Run("dev", testDev)
	t.Run("readme", func(t *testing.T) { testReadme(t, source) })
	t.Run("compose", testCompose)
	t.Run("lost-volumes", testLostVolumes)
	t.Run("existing-secret", testExistingSecret)
	t.Run("scale", testScale)
}

// imageConfig is the container configuration stored in an image.
type imageConfig struct {
	User                  string
	Env, Entrypoint, Cmd  []string
	ExposedPorts, Volumes map[string]struct{}
	Labels                map[string]string
	Healthcheck           struct {
		Test                           []string
		Interval, Timeout, StartPeriod time.Duration
	}
}

// testImage compares the image's configuration with that of release images, which are not built from the Dockerfile.
func testImage(t *testing.T) {
	var found []struct {
		Size   int64
		Config imageConfig
	}
	if err := json.Unmarshal([]byte(mustRun(t, "docker", "image", "inspect", image)), &found); err != nil ||
		len(found) != 1 {
		t.Fatalf("%d images: %v", len(found), err)
	}
	built := found[0]
	t.Logf("%.1f MiB", float64(built.Size)/(1<<20))
	if built.Size > maxImageSize {
		t.Errorf("the image has %d bytes, more than %d", built.Size, maxImageSize)
	}
	template, err := os.ReadFile("../../tools/image.json")
	if err != nil {
		t.Fatal(err)
	}
	var released struct{ Config imageConfig }
	text := strings.NewReplacer("VERSION", version, "COMMIT", commit).Replace(string(template))
	if err := json.Unmarshal([]byte(text), &released); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(built.Config, released.Config) {
		t.Errorf("Dockerfile config = %+v\ntools/image.json config = %+v", built.Config, released.Config)
	}
	if out := mustRun(t, "docker", "run", "--rm", image, "version"); !strings.Contains(out, "sidelock "+version) ||
		!strings.Contains(out, commit) {
		t.Errorf("unexpected output: %q", out)
	}
	created := mustRun(t, "docker", "create", image)
	defer mustRun(t, "docker", "rm", "--volumes", created)
	for _, name := range []string{"LICENSE", "THIRD_PARTY_NOTICES"} { // the licenses require shipping these with the binary
		copied := filepath.Join(t.TempDir(), name)
		mustRun(t, "docker", "cp", created+":/"+name, copied)
		theirs, err := os.ReadFile(copied)
		ours, err2 := os.ReadFile(filepath.Join("..", "..", name))
		if err := errors.Join(err, err2); err != nil || !bytes.Equal(theirs, ours) {
			t.Errorf("%s is not that of the source: %v", name, err)
		}
	}
}

// testPrebuiltImage builds the Dockerfile's target "prebuilt" from a directory that has no source code.
func testPrebuiltImage(t *testing.T) {
	dir := t.TempDir()
	created := mustRun(t, "docker", "create", image)
	defer mustRun(t, "docker", "rm", "--volumes", created)
	for _, name := range []string{"sidelock", "LICENSE", "THIRD_PARTY_NOTICES"} {
		mustRun(t, "docker", "cp", created+":/"+name, filepath.Join(dir, name))
	}
	const tag = "sidelock:test-prebuilt"
	if _, err := runCommand(t, "", []string{"DOCKER_BUILDKIT=0"}, "docker", "build", "--target", "prebuilt", "--tag", tag,
		"--build-arg", "VERSION="+version, "--build-arg", "COMMIT="+commit, // reuses the first stages of buildImage
		"--file", "../../Dockerfile", dir); err != nil {
		t.Fatal(err)
	}
	defer mustRun(t, "docker", "image", "rm", tag)
	if out := mustRun(t, "docker", "run", "--rm", tag, "version"); !strings.Contains(out, "sidelock "+version) {
		t.Errorf("unexpected output: %q", out)
	}
}

func TestDocker_PrebuiltWithoutBinary_FailsToBuild(t *testing.T) {
	if _, err := runCommand(t, "", nil, "docker", "version", "--format", "{{.Server.Version}}"); err != nil {
		testenv.Unavailable(t, "no Docker engine is running: %v", err)
	}
	dir := t.TempDir()
	for _, name := range []string{"LICENSE", "THIRD_PARTY_NOTICES"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	const tag = "sidelock:test-no-binary"
	_, err := runCommand(t, "", []string{"DOCKER_BUILDKIT=0"}, "docker", "build", "--target", "prebuilt", "--tag", tag,
		"--force-rm", "--file", "../../Dockerfile", dir)
	if err == nil {
		mustRun(t, "docker", "image", "rm", tag)
		t.Fatal("an image was built without a binary")
	}
	if !strings.Contains(err.Error(), "no source files were specified") {
		t.Errorf("the build failed for another reason: %v", err)
	}
}

// testSingleNode runs a single-node cluster with minimal privileges, and checks that its data survives replacing the
// container.
func testSingleNode(t *testing.T) {
	t.Parallel()
	volume := createVolume(t)
	start := func(health string) string {
		id := mustRun(t, "docker", "run", "--detach", "--network", "none", "--read-only", "--cap-drop", "ALL", "--security-opt",
			"no-new-privileges", "--volume", volume+":/data", "--env", "SIDELOCK_BOOTSTRAP_EXPECT=1",
			"--health-interval", "1s", image)
		t.Cleanup(func() { mustRun(t, "docker", "rm", "--force", id) })
		awaitHealth(t, id, health)
		return id
	}
	stop := func(id string) {
		mustRun(t, "docker", "stop", "--time", "45", id)
		if code := mustRun(t, "docker", "inspect", "--format", "{{.State.ExitCode}}", id); code != "0" {
			t.Errorf("exit code = %s, want 0:\n%s", code, mustRun(t, "docker", "logs", id))
		}
	}
	if _, err := runCommand(t, "", nil, "docker", "run", "--rm", "--network", "none", image); !strings.Contains(fmt.Sprint(err), "sidelock dev") {
		t.Errorf("without settings, the image exits with: %v", err)
	}
	first := start("sidelock init")
	mustRun(t, "docker", "exec", first, "/sidelock", "init")
	awaitHealth(t, first, healthy)
	mustRun(t, "docker", "exec", first, "/sidelock", "run", "nightly", "--", "/sidelock", "version")
	for line := range strings.Lines(mustRun(t, "docker", "exec", first, "/sidelock", "doctor")) {
		// Tolerate a disk warning, because the disk may be busy.
		if check := strings.Fields(line); len(check) > 1 && (check[0] == "fail" || check[0] == "warn" && check[1] != "disk") {
			t.Errorf("the doctor, in the container: %s", line)
		}
	}
	stop(first)
	second := start(healthy)
	if out := mustRun(t, "docker", "exec", second, "/sidelock", "show", "nightly"); !strings.Contains(out, "released") {
		t.Errorf("a new container on the volume knows %q", out)
	}
	stop(second)
}

// testDev runs the documented command for systems other than Linux, and sends requests to its sidecars from outside the
// container.
func testDev(t *testing.T) {
	t.Parallel()
	id := mustRun(t, "docker", "run", "--detach", "--publish", "127.0.0.1::5625", "--publish", "127.0.0.1::5635", image, "dev")
	defer func() { mustRun(t, "docker", "rm", "--force", "--volumes", id) }()
	testcluster.EventuallyWithSlowPoll(t, testenv.Timeout, "a three-node cluster", func() error {
		if out := mustRun(t, "docker", "logs", id); !strings.Contains(out, "Started a 3-node cluster") || !strings.Contains(out, "--pid host") {
			return fmt.Errorf("unexpected output: %q", out)
		}
		return nil
	})
	call := func(port string, args ...string) string {
		return mustRun(t, "curl", append([]string{"-sS", "--max-time", "60", mustRun(t, "docker", "port", id, port) + "/v1/locks/nightly"},
			args...)...)
	}
	if out := call("5625", "-d", "owner=web-0"); !strings.Contains(out, `"state":"held"`) {
		t.Errorf("a lock through a published port: %s", out)
	}
	if out := call("5635"); !strings.Contains(out, `"owner":"web-0"`) {
		t.Errorf("the lock, through another sidecar: %s", out)
	}
}

// composeTimeout is how long a test waits for containers, which may first have to wait for a TTL and a backoff.
const composeTimeout = 2 * testenv.Timeout

// composeProject is a Docker Compose project.
type composeProject struct {
	t       *testing.T
	command []string
	project string
	files   []string
}

func (p *composeProject) compose(args ...string) (string, error) {
	p.t.Helper()
	all := append(slices.Clone(p.command[1:]), "--project-name", p.project)
	for _, file := range p.files {
		all = append(all, "--file", file)
	}
	return runCommand(p.t, "../../deploy", []string{"SIDELOCK_IMAGE=" + image, "PROMETHEUS_PORT=0", "UI_PORT=0"}, p.command[0],
		append(all, args...)...)
}

func (p *composeProject) mustCompose(args ...string) string {
	p.t.Helper()
	out, err := p.compose(args...)
	if err != nil {
		p.t.Fatal(err)
	}
	return out
}

// containers returns the IDs of a service's containers. The methods that are polled use it to call docker directly,
// because each start of Compose 1 takes about half a second of CPU time.
func (p *composeProject) containers(service string) []string {
	p.t.Helper()
	ids := strings.Fields(mustRun(p.t, "docker", "ps", "--all", "--quiet",
		"--filter", "label=com.docker.compose.project="+p.project,
		"--filter", "label=com.docker.compose.service="+service))
	if len(ids) == 0 {
		p.t.Fatalf("the service %s has no container", service)
	}
	return ids
}

// logs returns the standard output of all containers of a service.
func (p *composeProject) logs(service string) string {
	p.t.Helper()
	var logs []string
	for _, id := range p.containers(service) {
		logs = append(logs, mustRun(p.t, "docker", "logs", id))
	}
	return strings.Join(logs, "\n")
}

// curl runs curl in an application's container, as the application would.
func (p *composeProject) curl(app string, args ...string) (string, error) {
	p.t.Helper()
	command := []string{"exec", p.containers(app)[0], "curl", "-s", "--max-time", "60"}
	return runCommand(p.t, "", nil, "docker", append(command, args...)...)
}

// awaitHealthy waits until every application's sidecar reports three healthy voters and a Raft leader.
func (p *composeProject) awaitHealthy() {
	p.t.Helper()
	for _, app := range []string{"app-1", "app-2", "app-3"} {
		testcluster.EventuallyWithSlowPoll(p.t, composeTimeout, app+" to report three healthy voters", func() error {
			out, err := p.curl(app, "localhost:5625/v1/cluster")
			if err != nil {
				return err
			}
			var c api.Cluster
			if err := json.Unmarshal([]byte(out), &c); err != nil {
				return fmt.Errorf("%s: %w", out, err)
			}
			healthy := 0
			for _, m := range c.Members {
				if m.IsHealthy() && m.Role == "voter" {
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

// awaitLeader waits until the application via sees an election leader other than except, and returns its name.
func (p *composeProject) awaitLeader(via, except string) (name string) {
	p.t.Helper()
	testcluster.EventuallyWithSlowPoll(p.t, composeTimeout, "an application to be in charge", func() error {
		out, err := p.curl(via, "localhost:5625/v1/elections/scheduler")
		var e struct{ Leader *struct{ Value string } }
		if err == nil {
			err = json.Unmarshal([]byte(out), &e)
		}
		if err == nil && (e.Leader == nil || e.Leader.Value == except) {
			err = fmt.Errorf("%s", out)
		}
		if err == nil {
			name = e.Leader.Value
		}
		return err
	})
	return name
}

// awaitLog waits until an application's log contains what.
func (p *composeProject) awaitLog(app, what string) {
	p.t.Helper()
	testcluster.EventuallyWithSlowPoll(p.t, composeTimeout, app+" to say "+what, func() error {
		if out := p.logs(app); !strings.Contains(out, what) {
			return fmt.Errorf("unexpected output: %s", out)
		}
		return nil
	})
}

// awaitQueryResult waits until the project's Prometheus returns want for a query.
func (p *composeProject) awaitQueryResult(query, want string) {
	p.t.Helper()
	testcluster.EventuallyWithSlowPoll(p.t, composeTimeout, query+" to be "+want, func() error {
		out, err := p.curl("app-1", "--get", "--data-urlencode", "query="+query, "prometheus:9090/api/v1/query")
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

// wantNoLeaseInArguments checks the process list of a campaigning application, which every user of the machine can read.
func (p *composeProject) wantNoLeaseInArguments(app string) {
	p.t.Helper()
	processes := mustRun(p.t, "docker", "top", p.containers(app)[0], "-ww", "-o", "pid,args")
	if !strings.Contains(processes, "/hold") || uuidRE.MatchString(processes) {
		p.t.Errorf("want a campaign without a lease ID in its arguments, got:\n%s", processes)
	}
}

var uuidRE = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)

// composeCommand returns the command that runs Docker Compose on this machine.
func composeCommand(t *testing.T) []string {
	t.Helper()
	if _, err := runCommand(t, "", nil, "docker", "compose", "version"); err == nil {
		return []string{"docker", "compose"}
	}
	testenv.Require(t, "docker-compose")
	return []string{"docker-compose"}
}

// testScale runs three replicas of an application that share one sidecar, and replaces the sidecar.
func testScale(t *testing.T) {
	t.Parallel()
	p := &composeProject{t, composeCommand(t), fmt.Sprintf("sidelockscale%d", os.Getpid()), []string{"compose/scale.yaml"}}
	defer func() { p.mustCompose("down", "--volumes", "--timeout", "5") }()
	p.mustCompose("up", "--detach", "--no-build", "--scale", "app=3")
	p.awaitLog("app", "is the leader")
	leader := func() string {
		out, err := p.curl("app", "http://sidelock:5625/v1/elections/scheduler?consistency=local")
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
	p.mustCompose("up", "--detach", "--no-build", "--no-deps", "--force-recreate", "sidelock")
	p.awaitLog("app", "is disconnected from the sidecar")
	testcluster.EventuallyWithSlowPoll(t, testenv.Timeout, "a leader again", func() error {
		out := p.logs("app")
		if strings.Count(out, "is the leader") < 2 {
			return errors.New(out)
		}
		return nil
	})
	if after := leader(); after != before {
		t.Errorf("the leader with token %s lost its election when the sidecar was replaced: now %s", before, after)
	}
	if permit := p.mustCompose("run", "--rm", "--no-deps", "-T", "ready", "head", "/secret/init-permit"); strings.Contains(permit, "Z") {
		t.Errorf("the permit is still %s, so a lost volume would create another cluster", permit)
	}
}

// testCompose runs the cluster of compose.yaml, kills one sidecar, and then disconnects another from the network.
func testCompose(t *testing.T) {
	t.Parallel()
	p := &composeProject{t, composeCommand(t), fmt.Sprintf("sidelocktest%d", os.Getpid()), []string{"compose.yaml", "compose/ui.yaml"}}
	defer func() {
		if t.Failed() {
			out, err := p.compose("logs", "--no-color", "--tail", "30")
			t.Logf("%s %v", out, err)
		}
		p.mustCompose("down", "--volumes", "--timeout", "5")
	}()
	p.mustCompose("up", "--detach", "--no-build")
	p.awaitHealthy()
	out, err := p.curl("app-1", "-d", "ttl=5m", "localhost:5625/v1/locks/nightly")
	if err != nil || !strings.Contains(out, `"state":"held"`) {
		t.Fatalf("the first curl: %s %v", out, err)
	}
	page := "http://" + strings.TrimSpace(p.mustCompose("port", "pod-1", "5625")) + "/ui"
	if out := mustRun(t, "curl", "-s", "--max-time", "60", page); !strings.Contains(out, "<html") {
		t.Errorf("%s, from this machine: %s", page, out)
	}
	p.awaitQueryResult(`sum(up{job="sidelock"})`, "3")
	if out, err := p.curl("app-1", "prometheus:9090/api/v1/rules"); err != nil ||
		!strings.Contains(out, `"SidelockNoLeader"`) {
		t.Errorf("the alerts: %s %v", out, err)
	}

	// Kill the sidecar of the leading application.
	first := p.awaitLeader("app-1", "")
	n := strings.TrimPrefix(first, "web-")
	witness := "app-" + map[string]string{"1": "2", "2": "3", "3": "1"}[n]
	p.awaitLog("app-"+n, first+" is the leader")
	p.wantNoLeaseInArguments("app-" + n)
	p.mustCompose("kill", "sidecar-"+n)
	p.awaitLog("app-"+n, first+" is disconnected from the sidecar and is not leading")
	second := p.awaitLeader(witness, first)
	t.Logf("%s was in charge, then %s", first, second)
	if out, err := p.curl(witness, "localhost:5625/v1/locks/nightly"); err != nil ||
		!strings.Contains(out, `"holders":[{`) {
		t.Errorf("the lock after that: %s %v", out, err)
	}
	p.mustCompose("start", "sidecar-"+n)
	p.awaitHealthy() // the application reconnects without being restarted

	// Partition the new leader, then heal the partition.
	n = strings.TrimPrefix(second, "web-")
	witness = "app-" + map[string]string{"1": "2", "2": "3", "3": "1"}[n]
	container, network := p.containers("pod-" + n)[0], p.project+"_default"
	mustRun(t, "docker", "network", "disconnect", network, container)
	third := p.awaitLeader(witness, second)
	t.Logf("then %s", third)
	p.awaitLog("app-"+n, `received: {"event":"lost"`)
	mustRun(t, "docker", "network", "connect", "--alias", "pod-"+n, network, container)
	p.awaitHealthy()

	// Restarting an application does not affect its sidecar.
	p.mustCompose("restart", "--timeout", "1", "app-1")
	p.awaitHealthy()
	p.awaitQueryResult(`sum(up{job="sidelock"})`, "3")
}
