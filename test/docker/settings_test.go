//go:build e2e

package docker_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// startContainer runs `docker run` in the background with frequent health checks, and returns the container's ID.
func startContainer(t *testing.T, args ...string) string {
	t.Helper()
	id := mustRun(t, "docker", append([]string{"run", "--detach", "--health-interval", "1s"}, args...)...)
	t.Cleanup(func() { mustRun(t, "docker", "rm", "--force", "--volumes", id) })
	return id
}

func createVolume(t *testing.T) string {
	t.Helper()
	volume := mustRun(t, "docker", "volume", "create")
	t.Cleanup(func() { mustRun(t, "docker", "volume", "rm", volume) })
	return volume
}

// mountFile returns the flag that mounts a new file at path.
func mountFile(t *testing.T, path, content string, mode os.FileMode) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), filepath.Base(path))
	if err := os.WriteFile(file, []byte(content), mode); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(file, mode); err != nil { // regardless of the umask
		t.Fatal(err)
	}
	return "--volume=" + file + ":" + path + ":ro"
}

// containerLog returns the standard output and standard error of a container.
func containerLog(t *testing.T, id string) string {
	t.Helper()
	out, err := exec.Command("docker", "logs", id).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

// awaitHealth waits until Docker's record of a container's health checks contains want.
func awaitHealth(t *testing.T, id, want string) {
	t.Helper()
	testcluster.EventuallyWithSlowPoll(t, testenv.Timeout, "the health check to report "+want, func() error {
		if health := mustRun(t, "docker", "inspect", "--format", "{{json .State.Health}}", id); !strings.Contains(health, want) {
			return fmt.Errorf("%s\n%s", health, containerLog(t, id))
		}
		return nil
	})
}

const healthy = `"Status":"healthy"`

// curlBeside runs curl in the network namespace of a container.
func curlBeside(t *testing.T, id string, args ...string) string {
	t.Helper()
	return mustRun(t, "docker", append([]string{"run", "--rm", "--network", "container:" + id, "--entrypoint", "curl",
		curlImage, "-sS", "--max-time", "60"}, args...)...)
}

// testConfigFile checks that a held lock survives replacing a container whose configuration file moves the data.
func testConfigFile(t *testing.T) {
	t.Parallel()
	volume := t.TempDir()
	file := mountFile(t, "/sidelock.yaml", "data-dir: /var/lib/sidelock/node\nops-addr: :9627\ncluster-state: new\n", 0o644)
	for i, want := range []string{`"state":"held"`, `"code":"lock_held"`} {
		id := startContainer(t, "--network", "none", "--user", fmt.Sprint(os.Getuid()), "--volume", volume+":/var/lib/sidelock",
			file, "--env", "SIDELOCK_CONFIG=/sidelock.yaml", image)
		awaitHealth(t, id, healthy)
		if out := curlBeside(t, id, "-d", fmt.Sprint("ttl=1h&owner=web-", i), "localhost:5625/v1/locks/migration"); !strings.Contains(out, want) {
			t.Errorf("the acquire in container %d: got %s, want %s", i, out, want)
		}
		curlBeside(t, id, "--fail", "localhost:9627/readyz")
		if log := containerLog(t, id); !strings.Contains(log, "dir=/var/lib/sidelock/node") {
			t.Errorf("the log does not name the data directory:\n%s", log)
		}
		mustRun(t, "docker", "stop", id)
	}
}

// testDerivedImage builds an image from ours that passes its own configuration file as a flag. The health check cannot
// see that file, so it uses the operations port.
func testDerivedImage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, content := range map[string]string{
		"sidelock.yaml": "data-dir: /data/own\ncluster-state: new\n",
		"Dockerfile":    "FROM " + image + "\nCOPY --chown=65532 sidelock.yaml /\n" + `CMD ["serve", "--config", "/sidelock.yaml"]`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	const tag = "sidelock:test-derived"
	if _, err := runCommand(t, "", []string{"DOCKER_BUILDKIT=0"}, "docker", "build", "--tag", tag, dir); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { mustRun(t, "docker", "image", "rm", tag) })
	id := startContainer(t, "--network", "none", tag)
	awaitHealth(t, id, healthy)
	mustRun(t, "docker", "exec", id, "sidelock", "limits", "--data-dir", "/data/own", "--max-state-mib", "2")
	wantNoFailedRequests(t, id, "localhost:5627")
}

// wantNoFailedRequests runs the health check of a ready node, and checks that the node counts no failed request.
func wantNoFailedRequests(t *testing.T, id, opsAddr string) {
	t.Helper()
	mustRun(t, "docker", "exec", id, "sidelock", "status", "--ready")
	for line := range strings.Lines(curlBeside(t, id, "--fail", opsAddr+"/metrics")) {
		if strings.HasPrefix(line, "sidelock_requests_total") && !strings.Contains(line, `code="ok"`) &&
			!strings.Contains(line, `code="not_ready"`) { // the node may have started slowly
			t.Errorf("a request failed: %s", line)
		}
	}
}

// neverReady holds the flags of a node that waits for peers forever, and uses none of the default ports.
var neverReady = []string{"--api-addr=127.0.0.1:7625", "--peer-addr=127.0.0.1:7626", "--ops-addr=:7627",
	"--bootstrap-expect=3", "--join=127.0.0.1:1"}

// testHealthCheck runs three nodes in one network namespace. Each container must report the state of its own node.
func testHealthCheck(t *testing.T) {
	t.Parallel()
	first := startContainer(t, "--network", "none", image, "serve", "--cluster-state=new")
	awaitHealth(t, first, healthy)
	network := "--network=container:" + first
	waiting := startContainer(t, append([]string{network, "--env=SIDELOCK_SERVER=localhost:5625", image, "serve"}, neverReady...)...)
	moved := startContainer(t, network, "--env=SIDELOCK_SERVER=https://localhost:1", "--env=SIDELOCK_API_CA=/nonexistent", image,
		"serve", "--cluster-state=new", "--api-addr=127.0.0.1:9625", "--peer-addr=127.0.0.1:9626", "--ops-addr=:9627")
	awaitHealth(t, waiting, "not_ready")
	awaitHealth(t, moved, healthy)
	wantNoFailedRequests(t, first, "localhost:5627")
}

// testSharedVolume gives a node its data directory by flag, on a volume whose default directory has another node.
func testSharedVolume(t *testing.T) {
	t.Parallel()
	common := []string{"--network=none", "--volume=" + createVolume(t) + ":/data", image, "serve", "--cluster-state=new"}
	awaitHealth(t, startContainer(t, common...), healthy)
	second := startContainer(t, slices.Concat(common, neverReady, []string{"--data-dir=/data/second"})...)
	awaitHealth(t, second, "belongs to a node in another container")
}

// testPermissionDenied mounts files that the image's user cannot open.
func testPermissionDenied(t *testing.T) {
	t.Parallel()
	readOnlyDir := t.TempDir()
	if err := os.Chmod(readOnlyDir, 0o555); err != nil {
		t.Fatal(err)
	}
	common := []string{"run", "--rm", "--network=none", mountFile(t, "/private", "", 0), "--volume=" + readOnlyDir + ":/mnt", image,
		"serve", "--cluster-state=new"}
	for _, flag := range []string{"--data-dir=/mnt/node", "--peer-secret-file=/private", "--config=/private", "--api-auth-file=/private",
		"--audit-log=/mnt/audit.log", "--api-socket=/mnt/api.sock"} {
		_, err := runCommand(t, "", nil, "docker", append(common, flag)...)
		if text := fmt.Sprint(err); !strings.Contains(text, "UID 65532") || strings.Contains(text, "openssl") {
			t.Errorf("%s: %s", flag, text)
		}
	}
}

// testSecretVariable forms a cluster of one node with SIDELOCK_PEER_SECRET and one with a secret file.
func testSecretVariable(t *testing.T) {
	t.Parallel()
	const secret = "q3Zr8vXk1LmT0yWc5NbH7uJd2FsG9aEo4RiP6xKt"
	serve := []string{image, "serve", "--log-level=debug", "--bootstrap-expect=2", "--join=127.0.0.1:5626,127.0.0.1:9626"}
	first := startContainer(t, append([]string{"--network=none", "--env=SIDELOCK_PEER_SECRET=" + secret}, serve...)...)
	startContainer(t, slices.Concat([]string{"--network=container:" + first, mountFile(t, "/peer.secret", secret, 0o644)}, serve,
		[]string{"--node=second", "--peer-secret-file=/peer.secret", "--api-addr=127.0.0.1:9625", "--peer-addr=127.0.0.1:9626",
			"--ops-addr=:9627"})...)
	awaitHealth(t, first, "sidelock init")
	mustRun(t, "docker", "exec", first, "sidelock", "init")
	awaitHealth(t, first, healthy)
	if log := containerLog(t, first); strings.Contains(log, secret) {
		t.Errorf("the log shows the secret:\n%s", log)
	}
}
