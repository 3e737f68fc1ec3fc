//go:build e2e

package conformance

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/testca"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestClient_TLSAndAPIKey_Authenticates covers a key in a file, a key in the environment, and an invalid key.
func TestClient_TLSAndAPIKey_Authenticates(t *testing.T) {
	t.Parallel()
	const key = tlsNodeAPIKey
	n := startTLSNode(t)
	env := []string{n.caEnv, "SIDELOCK_API_KEY="}
	inFile := append(env, "SIDELOCK_API_KEY_FILE="+testca.WriteFile(t, []byte(key+"\n")))
	for _, p := range append(startAll(t, n.API, inFile...), // the CA implies https://
		startAll(t, "https://"+n.API, append(env, "SIDELOCK_API_KEY="+key+"\n")...)...) {
		p.acquire("a", p.lockName("secured"), longTTL)
		p.send("finish", "a")
		p.await("a", "done")
	}
	for _, p := range startAll(t, "https://"+n.API, append(env, "SIDELOCK_API_KEY=wrong-"+key)...) {
		p.send("lock", "a", p.lockName("secured"), "-", ttl)
		p.await("a", "forbidden")
	}
}

// 0.0.0.0 stands in for a remote host: it is not a loopback address, but connections to it reach this machine. The
// server rejects every key, so "forbidden" shows that a client has sent its request.
func TestClient_AddressWithoutScheme_RequiresLoopback(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{
		"0.0.0.0:PORT":            "invalid",
		"[::ffff:0.0.0.0]:PORT":   "invalid",
		"127.0.0.1.invalid:PORT":  "invalid",
		"localhost":               "invalid",
		"localhost:PORT":          "forbidden",
		"127.0.0.1:PORT":          "forbidden",
		"[::ffff:127.0.0.1]:PORT": "forbidden",
		"http://0.0.0.0:PORT":     "forbidden",
	} {
		t.Run(address, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if want == "invalid" {
					t.Error("a client sent a request in plain text")
				}
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusForbidden)
				fmt.Fprint(w, `{"code":"forbidden","status":403}`)
			}))
			t.Cleanup(server.Close)
			_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
			programs := startAll(t, strings.Replace(address, "PORT", port, 1), "SIDELOCK_API_KEY="+tlsNodeAPIKey)
			wantLeaderResult(programs, "a", want)
		})
	}
}

// TestClient_APIKeyRotated_KeepsLock follows the documented order: add the new key, switch the clients to it, and
// remove the old key. The last step closes the connections that were opened with the old key.
func TestClient_APIKeyRotated_KeepsLock(t *testing.T) {
	t.Parallel()
	const oldKey, newKey = "old-0a9b8c7d6e5f4a3b2c1d0e9f8a7b", "new-0a9b8c7d6e5f4a3b2c1d0e9f8a7b"
	authFile, keyFile := filepath.Join(t.TempDir(), "auth"), filepath.Join(t.TempDir(), "api-key")
	accept := func(keys ...string) {
		content := "keys:\n"
		for _, key := range keys {
			content += fmt.Sprintf("  - {name: %.3s, key: %s, verbs: [read, write], prefixes: ['*']}\n", key, key)
		}
		replaceFile(t, authFile, content)
	}
	accept(oldKey, newKey)
	replaceFile(t, keyFile, oldKey)
	n := testcluster.NewUnstarted(t, 1).Nodes[0]
	n.SetArgs("--api-auth-file", authFile)
	n.Start()
	n.AwaitReady()
	url := "http://" + n.API
	f := newFixture(t, nil, url, url, client.WithAPIKey(newKey))
	programs := startAll(t, url, "SIDELOCK_API_KEY_FILE="+keyFile)
	for _, p := range programs {
		p.acquire("holder", p.lockName("rotated"), ttl)
		p.send("lock", "waiter", p.lockName("rotated"), "-", ttl)
		f.awaitQueueLength(p.lockName("rotated"), 1)
	}

	replaceFile(t, keyFile, newKey)
	accept(newKey)
	revoked := newFixture(t, nil, url, url, client.WithAPIKey(oldKey)).competitor
	testcluster.Eventually(t, testenv.Timeout, "the revocation of the old key", func() error {
		if _, err := revoked.GetElection(t.Context(), "any"); !errors.Is(err, client.ErrForbidden) {
			return fmt.Errorf("a request with the old key returned %v", err) //nolint:errorlint // err may be nil
		}
		return nil
	})
	<-time.After((ttl + 1) * time.Second) // a lease that is no longer renewed has now expired
	for _, p := range programs {
		p.wantHolding("holder")
		p.finish("holder")
		p.await("waiter", "acquired")
		p.finish("waiter")
	}
}

// replaceFile atomically replaces the content of a file.
func replaceFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path+".new", []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

// TestClient_UnixSocket_WorksOrIsRejected uses the address that `sidelock run --server unix:///path` passes to its
// child.
func TestClient_UnixSocket_WorksOrIsRejected(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1).Nodes[0]
	for _, p := range startAll(t, "unix://"+filepath.Join(n.Dir, "admin.sock")) {
		p.send("lock", "a", p.lockName("socket"), "-", longTTL)
		if p.name == "java" { // Java has no timeouts for Unix sockets
			p.await("a", "invalid")
			continue
		}
		p.await("a", "acquired")
		p.send("save", "a", "04")
		p.await("a", "saved")
	}
}

// TestClient_NativeTestSuites_Pass runs the tests that each client has in its own language.
func TestClient_NativeTestSuites_Pass(t *testing.T) {
	t.Parallel()
	for dir, command := range map[string][]string{
		"python":     {"python3", "-m", "unittest", "discover", "-s", "tests"},
		"javascript": {"npm", "test", "--offline", "--no-update-notifier"},
	} {
		t.Run(dir, func(t *testing.T) {
			t.Parallel()
			requireLanguage(t, dir, command[0])
			n := testcluster.Start(t, 1).Nodes[0]
			run := exec.Command(command[0], command[1:]...)
			run.Dir, run.Env = filepath.Join("..", "..", "sdk", dir), append(os.Environ(), "SIDELOCK_SERVER=http://"+n.API)
			run.Env = append(run.Env, "SIDELOCK_BINARY="+testcluster.Binary())
			out, err := run.CombinedOutput()
			if errors.As(err, new(*exec.ExitError)) {
				t.Fatalf("%v\n%s", err, out)
			} else if err != nil {
				t.Fatal(err)
			}
		})
	}
}

// TestJava_SidecarHangsAtEndOfRound_FailsOver uses a host name with two addresses, the first of which hangs. The
// Python and JavaScript clients cover this case in their own test suites.
func TestJava_SidecarHangsAtEndOfRound_FailsOver(t *testing.T) {
	t.Parallel()
	requireLanguage(t, "java", "java")
	nodes := testcluster.Start(t, 3).Nodes
	host, port, err := net.SplitHostPort(nodes[0].API)
	if err != nil {
		t.Fatal(err)
	}
	other, _, _ := strings.Cut(testcluster.FreeAddresses(t, 1)[0], ":")
	startProxy(t, "tcp", net.JoinHostPort(other, port), nodes[1].API)
	hosts := filepath.Join(t.TempDir(), "hosts")
	if err := os.WriteFile(hosts, []byte(host+" localhost\n"+other+" localhost\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	p := start(t, javaProgram("-Djdk.net.hosts.file="+hosts), []string{"SIDELOCK_SERVER=http://localhost:" + port})
	p.send("lock", "a", "nightly", "-", longTTL, "round=monday")
	p.await("a", "acquired")
	t.Cleanup(nodes[0].Resume)
	nodes[0].Pause()
	p.send("finish", "a")
	p.await("a", "done")
}
