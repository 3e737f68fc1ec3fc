package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/cli/internal/process"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/server/config"
	"github.com/sidelock/sidelock/test/support/testenv"
	"github.com/spf13/cobra"
)

// fakeServeVar makes the test binary act as a node started by dev.
const fakeServeVar = "CLI_TEST_FAKE_SERVE"

func TestMain(m *testing.M) {
	if mode := os.Getenv(fakeServeVar); mode != "" {
		os.Exit(runAsProgram(App{Serve: fakeServe(mode)}))
	}
	if os.Getenv(asProgramVar) != "" {
		os.Unsetenv(asProgramVar)
		os.Setenv("PROGRAM_PID", strconv.Itoa(os.Getpid())) // for its command, whose parent is the shim
		os.Exit(runAsProgram(App{}))
	}
	// The jobs in these tests are shell scripts that use sh, sleep and timeout.
	os.Setenv("PATH", os.Getenv("PATH")+":/usr/bin:/bin")
	// With the race detector, each process that a test starts would otherwise sleep for a second before it exits.
	os.Setenv("GORACE", "atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: dialFakeDNS}
	testenv.RestoreIgnoredSignals()
	cobra.EnableCommandSorting = false // as Main does
	testenv.SetDefaultParallelism(10)
	os.Exit(m.Run())
}

// asProgramVar makes the test binary act as the sidelock program.
const asProgramVar = "CLI_TEST_AS_PROGRAM"

// runAsProgram is like [Main], but does not give up on a sidecar or a reader that is merely slow.
func runAsProgram(app App) int {
	host := systemHost()
	host.timeoutOverride = never
	host.clientOptions = []client.Option{client.WithRetryTimeout(never)}
	return runProgram(os.Args[1:], os.Environ(), os.Stdout, os.Stderr, app, host)
}

// fakeServe returns an App.Serve that implements just enough of the API for dev. Node n2 is the leader.
func fakeServe(mode string) func(context.Context, config.Serve, *slog.Logger) error {
	return func(ctx context.Context, cfg config.Serve, log *slog.Logger) error {
		if mode == "broken" && cfg.Node == "n2" {
			return errors.New("the disk is gone")
		}
		log.Warn("serving", "node", cfg.Node, "size", cfg.BootstrapExpect, "join", strings.Join(cfg.Join, " "), "at_once", cfg.BootstrapImmediately)
		mux := http.NewServeMux()
		mux.HandleFunc("/readyz", func(w http.ResponseWriter, _ *http.Request) { respond(w, 200, "{}") })
		mux.HandleFunc("/v1/cluster", func(w http.ResponseWriter, _ *http.Request) {
			leader := "n2"
			if cfg.BootstrapExpect == 1 {
				leader = "n1"
			}
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(api.Cluster{
				RaftLeader: &api.MemberRef{Name: leader}, Members: []api.Member{newVoter("n1"), newVoter("n2"), newVoter("n3")},
			})
		})
		l, err := net.Listen("tcp", cfg.APIAddr[0])
		if err != nil {
			return err
		}
		server := &http.Server{Handler: mux}
		if mode != "stubborn" {
			go func() { <-ctx.Done(); server.Close() }()
		}
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	}
}

// invocationResult is the result of one invocation.
type invocationResult struct {
	code           int
	stdout, stderr string
	cfg            config.Serve
	served         bool
}

// testRetryTimeout shortens the retries of commands, because no test needs to retry an unresponsive sidecar for a
// full second.
const testRetryTimeout = 100 * time.Millisecond

// newFakeHost returns a host on which commands wait for as long as a response takes. Tests of the timeouts themselves
// use [simulate].
func newFakeHost() hostEnv {
	return hostEnv{
		hostname:    func() (string, error) { return "box", nil },
		isLocalAddr: func(netip.Addr) bool { return true },
		outgoingAddr: func(context.Context, []string) (netip.Addr, []string, error) {
			return netip.MustParseAddr("10.1.2.3"), nil, nil
		},
		isTerminal:      func(io.Writer) bool { return false },
		timeZone:        time.UTC,
		clientOptions:   []client.Option{client.WithRetryTimeout(testRetryTimeout)},
		timeoutOverride: never,
	}
}

// defaultClusterState is an entry for the environment of [invoke].
const defaultClusterState = "SIDELOCK_CLUSTER_STATE="

// invoke runs the command line in this process, on a fake host. So that serve needs no flags, --cluster-state is new unless
// env has defaultClusterState.
func invoke(t *testing.T, env []string, args ...string) invocationResult {
	t.Helper()
	return invokeOnHost(t, newFakeHost(), env, args...)
}

func invokeOnHost(t *testing.T, host hostEnv, env []string, args ...string) invocationResult {
	t.Helper()
	var out invocationResult
	var stdout, stderr bytes.Buffer
	inv := &invocation{
		app: App{Serve: func(_ context.Context, cfg config.Serve, _ *slog.Logger) error {
			out.cfg, out.served = cfg, true
			return nil
		}},
		env:    newEnvironment(append([]string{"HOME=/h", "SIDELOCK_CLUSTER_STATE=new"}, env...)),
		host:   host,
		stdout: &stdout, stderr: &stderr, lifecycle: new(process.Lifecycle),
		exit: func(code int) { t.Errorf("unexpected call to exit(%d)", code) },
	}
	out.code = runCommandLine(args, inv)
	out.stdout, out.stderr = stdout.String(), stderr.String()
	return out
}

// mustServe invokes serve with arguments that must be accepted, and returns the resulting configuration.
func mustServe(t *testing.T, env []string, args ...string) config.Serve {
	t.Helper()
	out := invoke(t, env, append([]string{"serve"}, args...)...)
	if out.code != ExitOK || !out.served {
		t.Fatalf("exit code %d:\n%s", out.code, out.stderr)
	}
	return out.cfg
}

// mustContain checks that every part is in text.
func mustContain(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

func writeConfigFile(t *testing.T, content string) string {
	t.Helper()
	path := t.TempDir() + "/sidelock.yaml"
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

const (
	// testTimeout bounds how long a test waits when something is broken.
	testTimeout = testenv.Timeout
	// never is a timeout that does not expire during a test.
	never = time.Hour
)

func newVoter(name string) api.Member {
	return api.Member{MemberRef: api.MemberRef{Name: name}, Role: "voter"}
}
