package cli

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/cli/internal/process"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
)

var survivorOfThree = raftnode.RecoverySourceDir{
	Dir: "/var/lib/sidelock", NodeID: "n_me", ClusterID: "cluster-a", PreviousClusterIDs: []string{"cluster-z"}, LastTerm: 7, LastIndex: 914,
	LastToken:     48,
	LastEntryTime: time.Date(2026, 1, 5, 3, 12, 5, 0, time.UTC),
	Members: []raftnode.NodeInfo{{ID: "n_me", Name: "web-0", Address: "10.0.0.1:5626", Role: raftnode.Voter},
		{ID: "n_b", Name: "web-1", Address: "10.0.0.2:5626", Role: raftnode.Voter}, {ID: "n_c", Role: raftnode.NonVoter}},
	StateCounts: lease.Counts{Leases: 3, LocksHeld: 1, ElectionsWithLeader: 2},
}

// recoveryResult is the result of running `sidelock recover` in a test.
type recoveryResult struct {
	invocationResult
	dir       string
	shown     bool  // the directory was described
	proceeded bool  // the recovery went ahead
	err       error // returned by ask
}

// recoverWith runs the command with typed as its input, which optionally counts as a terminal.
func recoverWith(t *testing.T, terminal bool, typed string, args ...string) *recoveryResult {
	t.Helper()
	return recoverFrom(t, survivorOfThree, terminal, typed, args...)
}

func recoverFrom(t *testing.T, s raftnode.RecoverySourceDir, terminal bool, typed string, args ...string) *recoveryResult {
	t.Helper()
	var stdout, stderr bytes.Buffer
	in, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if _, err := io.WriteString(out, typed); err != nil {
		t.Fatal(err)
	}
	if err := out.Close(); err != nil {
		t.Fatal(err)
	}
	r := &recoveryResult{}
	inv := &invocation{
		app: App{Recover: func(dir, release string, ask func(raftnode.RecoverySourceDir) error) (raftnode.RecoveryResult, error) {
			r.dir, r.shown = dir, true
			if r.err = ask(s); r.err != nil {
				return raftnode.RecoveryResult{}, r.err
			}
			r.proceeded = true
			return raftnode.RecoveryResult{ClusterID: "cluster-b", OldClusterID: "cluster-a", TokenFloor: 4711}, nil
		}},
		env: newEnvironment([]string{"HOME=/h"}),
		host: hostEnv{
			isTerminal:  func(w io.Writer) bool { return terminal && w == in },
			timeZone:    time.UTC,
			dropToOwner: func(dir string) (string, error) { return dir, nil },
		},
		stdin: in, stdout: &stdout, stderr: &stderr, lifecycle: new(process.Lifecycle), exit: func(int) {},
	}
	r.code = runCommandLine(append([]string{"recover"}, args...), inv)
	r.stdout, r.stderr = stdout.String(), stderr.String()
	return r
}

func TestRecover_PrintsLogPositionAndWarning(t *testing.T) {
	r := recoverWith(t, true, "cluster-a\n", "--data-dir", "/d")
	if r.code != ExitOK || !r.proceeded || r.dir != "/d" {
		t.Fatalf("%+v", r)
	}
	mustContain(t, r.stdout, "/var/lib/sidelock", "term 7, index 914, written 2026-01-05 03:12:05",
		"cluster         cluster-a", "which has replaced cluster-z",
		"3 leases, 1 held lock, 2 election leaders, 0 waiters; last fencing token 48",
		"web-1              voter      10.0.0.2:5626  n_b", "-                  non-voter  -",
		"highest term", "WARNING:", "never restarted with their old data",
		"cluster cluster-b, which replaces cluster-a. Every fencing token from now on is above 4711.", "Next: start its sidecar",
		"start those: they join as new members.\n")
}

func TestRecover_RequiresExactConfirmation(t *testing.T) {
	for typed, goes := range map[string]bool{"yes\n": true, " cluster-a \n": true, "cluster-a": true, "y\n": false,
		"YES\n": false, "\n": false, "cluster-b\n": false, "no\nyes\n": false} {
		r := recoverWith(t, true, typed)
		if r.proceeded != goes || r.dir != "/h/.local/state/sidelock" {
			t.Errorf("%q: %+v", typed, r)
		}
		if !goes && (r.code != ExitFailed || !strings.Contains(r.stderr, "nothing was done") ||
			strings.Contains(r.stdout, "Recovered")) {
			t.Errorf("%q: exit code %d: %s", typed, r.code, r.stderr)
		}
	}
}

func TestRecover_NonInteractive_RequiresYesFlag(t *testing.T) {
	for what, r := range map[string]*recoveryResult{"no terminal": recoverWith(t, false, "yes\n"),
		"empty input": recoverWith(t, true, "")} {
		if r.proceeded || r.code != ExitUsage || !strings.Contains(r.stderr, "--yes") ||
			!strings.Contains(r.stdout, "term 7, index 914") {
			t.Errorf("%s: exit code %d: %s", what, r.code, r.stderr)
		}
	}
	if r := recoverWith(t, false, "", "--yes"); !r.proceeded || r.code != ExitOK || strings.Contains(r.stdout, "Type") {
		t.Errorf("--yes: %+v", r)
	}
}

func TestRecoverShow_NamesLocalNode(t *testing.T) {
	mustContain(t, recoverWith(t, false, "", "--show").stdout, "\nnode            web-0 (n_me)\n",
		"\nweb-0 (this node)  voter      10.0.0.1:5626  n_me\n")

	unnamed := survivorOfThree // as if peers.json had been lost
	unnamed.Members = []raftnode.NodeInfo{{ID: "n_me", Role: raftnode.Voter}}
	mustContain(t, recoverFrom(t, unnamed, false, "", "--show").stdout, "\nnode            n_me\n", "\n(this node)  voter")
}

func TestRecoverShow_DoesNotRecover(t *testing.T) {
	r := recoverWith(t, true, "yes\n", "--show")
	if r.proceeded || r.code != ExitOK || !strings.Contains(r.stdout, "term 7, index 914") ||
		strings.Contains(r.stdout, "WARNING") {
		t.Errorf("%+v", r)
	}
	if r = recoverWith(t, true, "yes\n", "--show", "--yes"); r.shown || r.code != ExitUsage {
		t.Errorf("--show --yes: %+v", r)
	}
}

func TestRecoverShow_NothingToRecover_ShowsContent(t *testing.T) {
	s := survivorOfThree
	s.UnrecoverableErr = errors.New("no member is missing")
	r := recoverFrom(t, s, false, "", "--show")
	if r.code != ExitOK || !strings.Contains(r.stdout, "term 7, index 914") || !strings.Contains(r.stdout, "no member is missing") {
		t.Errorf("--show: %+v", r)
	}
	if r = recoverFrom(t, s, false, "", "--yes"); r.proceeded || r.code != ExitFailed || strings.Contains(r.stdout, "WARNING") {
		t.Errorf("--yes: %+v", r)
	}
}

func TestRecover_CannotDropPrivileges_OpensNothing(t *testing.T) {
	for cause, want := range map[error]string{
		os.ErrNotExist:   "/d: not a sidecar data directory",
		os.ErrPermission: "/d as root",
	} {
		host := newFakeHost() // its App has no Recover function to call
		host.dropToOwner = func(string) (string, error) { return "", cause }
		r := invokeOnHost(t, host, nil, "recover", "--show", "--data-dir", "/d")
		if r.code != ExitFailed || !strings.Contains(r.stderr, want) {
			t.Errorf("%v: exit code %d: %s", cause, r.code, r.stderr)
		}
	}
}

// Following the advice given during an outage must not cause split brain.
func TestRecover_SplitBrainRisk_RequiresOverride(t *testing.T) {
	s := survivorOfThree
	s.CompetingClusterID = "cluster-n"
	r := recoverFrom(t, s, false, "", "--yes")
	if r.proceeded || r.code != ExitFailed || !strings.Contains(r.stderr, "cluster-n has replaced this one") {
		t.Errorf("without --other-cluster-stopped: %+v", r)
	}
	if r = recoverFrom(t, s, false, "", "--yes", "--other-cluster-stopped"); !r.proceeded || r.code != ExitOK {
		t.Errorf("with it: %+v", r)
	}
}
