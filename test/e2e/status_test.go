//go:build e2e

package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// wantStatus waits until `sidelock status` for n exits with the given code and prints all of the words.
func wantStatus(t *testing.T, n *testcluster.Node, code int, words ...string) {
	t.Helper()
	testcluster.EventuallyWithSlowPoll(t, testenv.Timeout, fmt.Sprintf("%s to say %q", n.Name, words), func() error {
		return checkStatus(n, code, words...)
	})
}

// checkStatus returns an error unless `sidelock status` for n exits with the given code and prints all of the words.
func checkStatus(n *testcluster.Node, code int, words ...string) error {
	r := n.Run("status", "--server", n.API)
	for _, w := range words {
		if r.ExitCode != code || !strings.Contains(r.Stdout, w) {
			return fmt.Errorf("exit code %d, no %q in\n%s%s", r.ExitCode, w, r.Stdout, r.Stderr)
		}
	}
	return nil
}

// A node that is paused or has a different secret must not be reported as merely "unreachable".
func TestStatus_NodeNotParticipating_ReportsCause(t *testing.T) {
	parallel(t)
	f := credentialFiles{t, t.TempDir()}
	g := testcluster.Start(t, 3, f.secret("ours")...)
	odd := g.NodesExcept(g.Leader())[0]
	other := g.NodesExcept(odd)[0]
	odd.Pause()
	wantStatus(t, other, 3, odd.Name+" accepts connections but does not respond: it is paused")
	odd.Resume()
	wantStatus(t, other, 0, "healthy: 3 voters")

	stopGracefully(t, odd)
	wantStatus(t, other, 3, odd.Name+" was shut down gracefully")
	odd.Start(f.secret("theirs")...)
	wantStatus(t, odd, 1, "unavailable: the other voters are running but reject this node", "differs from this node's; copy it",
		"the same --peer-secret-file")
	wantStatus(t, other, 3, "copy it from here to "+odd.Name,
		odd.Name+" is running, but the peer handshake with this node was rejected", "from a different secret")
	if a := odd.Get("/readyz"); !strings.Contains(a.String(), "from a different secret") {
		t.Errorf("/readyz does not name the secret: %s", a)
	}
}

// A sidecar can reach the others although they cannot reach it, for example through a firewall.
func TestStatus_PeerPortClosed_ReportedByEveryNode(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	odd := g.NodesExcept(g.Leader())[0]
	odd.Terminate()
	odd.Wait()
	// The node must not listen at the address that the others know. If they connected there even once, they would not
	// dial it again for a minute. TestPartialPartition_LeaderPortClosed_AllServe covers that case on a fake clock.
	odd.Start("--peer-addr", testcluster.FreeAddresses(t, 1)[0], "--peer-advertise", odd.Peer)
	for _, n := range g.Nodes {
		wantStatus(t, n, 0, odd.Name+" is not accepting new connections from ")
	}
}

func TestStatus_AdminSocketPathTaken_RaisesAlarmUntilRestart(t *testing.T) {
	parallel(t)
	n := testcluster.Start(t, 1).Nodes[0]
	path := filepath.Join(n.Dir, "admin.sock")
	for _, taken := range []bool{true, false} {
		n.Kill()
		err := os.RemoveAll(path)
		if err == nil && taken {
			err = os.MkdirAll(filepath.Join(path, "content"), 0o700)
		}
		if err != nil {
			t.Fatal(err)
		}
		n.Start()
		n.AwaitReady()
		testcluster.Eventually(t, testenv.Timeout, "the state of the alarm", func() error {
			if body := n.Get("/v1/cluster").RawBody; strings.Contains(body, "admin_socket_unavailable") != taken {
				return errors.New(body)
			}
			return nil
		})
	}
}

func TestProxy_WithoutReplica_DoesNotSpeakAsOne(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	voters := slices.Clone(g.Nodes)
	proxy := g.AddNode("proxy", append(testcluster.JoinArgs(voters...), "--role", "proxy")...)
	proxy.Start()
	g.AwaitReady()
	if ran := proxy.Run("status", "--server", proxy.API); !strings.Contains(ran.Stdout, "Raft leader") || strings.Contains(ran.Stdout, "committed") {
		t.Errorf("the status has a log position: %+v", ran)
	}
	if a := proxy.Get("/v1/locks/a", "consistency", "local").Want(t, 503); !strings.Contains(a.RawBody, `"retryable":false`) ||
		a.Header.Get("Retry-After") != "" {
		t.Errorf("a local read can be retried: %s, %v", a, a.Header)
	}

	for _, n := range voters[1:] {
		n.Kill()
	}
	for _, n := range voters[1:] {
		n.WipeDataDir()
		n.Start()
	}
	for n, dir := range map[*testcluster.Node]string{proxy: "DIR", voters[0]: voters[0].Dir} {
		testcluster.Eventually(t, testenv.Timeout, n.Name+" to advise a recovery of "+dir, func() error {
			if ran := n.Run("status", "--server", n.API); !strings.Contains(ran.Stdout, "sidelock recover --data-dir "+dir+"`") {
				return fmt.Errorf("%+v", ran)
			}
			return nil
		})
	}
}
