//go:build e2e

package doctor_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/cli/doctor"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestDoctor_CopiedDataDir_ReportsDuplicateNode(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1, "--peer-insecure").Nodes[0]
	n.Pause()
	duplicate := testcluster.NewEmptyCluster(t).AddNode(n.Name, "--bootstrap-expect", "1", "--join", n.Peer)
	n.CopyDataTo(duplicate.Dir)
	n.Resume()
	runDoctor(t, duplicate).want(t, doctor.SeverityFail, doctor.CheckPeer, n.Peer, "another process with this directory's identity",
		"is a copy")
}

func TestDoctor_DuplicateNodeName_Fails(t *testing.T) {
	t.Parallel()
	n := testcluster.Start(t, 1, "--peer-insecure").Nodes[0]
	other := testcluster.NewEmptyCluster(t).AddNode(n.Name, "--bootstrap-expect", "1", "--join", n.Peer)
	other.Start()
	testcluster.Eventually(t, testenv.Timeout, "the sidecar to be rejected", func() error {
		if !strings.Contains(other.Log(), "give each sidecar its own --node") {
			return errors.New("it is not")
		}
		return nil
	})
	runDoctor(t, other).want(t, doctor.SeverityFail, doctor.CheckPeer, n.Peer, "has the same name as this node", "--node")
}

// The ports belong to the paused node itself, so doctor must not advise stopping the program that uses them.
func TestPorts_LocalNodePaused_Pass(t *testing.T) {
	t.Parallel()
	n := testcluster.NewEmptyCluster(t).AddNode("n1", "--bootstrap-expect", "1", "--peer-insecure")
	n.Start()
	n.AwaitReady()
	n.Pause()
	defer n.Resume()
	d := runDoctor(t, n)
	pid, err := os.ReadFile(filepath.Join(n.Dir, "lock"))
	if err != nil {
		t.Fatal(err)
	}
	wake := "kill -CONT " + strings.TrimSpace(string(pid))
	d.want(t, doctor.SeverityFail, doctor.CheckDataDir, "the sidecar using "+n.Dir+" is paused", wake)
	for _, flag := range []string{"--api-addr " + n.API, "--peer-addr " + n.Peer} {
		d.want(t, doctor.SeverityOK, doctor.CheckPort, flag, "by the running sidecar")
	}
	for _, command := range []string{"status", "locks --output json", "force-release nightly"} {
		began := time.Now()
		asked := n.Run(strings.Fields(command + " --server " + n.API)...)
		if asked.ExitCode != 1 || !strings.Contains(asked.Stderr, "is not responding: it is paused") {
			t.Errorf("exit code %d: %s", asked.ExitCode, asked.Stderr)
		}
		testenv.CheckDuration(t, command, time.Since(began), 8*time.Second) // the client's default timeout is 10 s
	}
}

// Only the local node knows about the other cluster. Nothing in the configuration leads doctor to it.
func TestDoctor_SplitBrainSeenByLocalNode_Warns(t *testing.T) {
	t.Parallel()
	lone := testcluster.Start(t, 1, "--peer-insecure").Nodes[0]
	other := testcluster.Start(t, 1).Nodes[0]
	other.Terminate()
	other.Wait()
	other.SetArgs("--bootstrap-expect", "1", "--join", lone.Peer)
	other.Start()
	testcluster.Eventually(t, testenv.Timeout, "doctor to warn about the other cluster", func() error {
		for _, f := range runDoctor(t, lone).Findings {
			if f.Check == doctor.CheckCluster && f.Severity == doctor.SeverityWarn &&
				strings.Contains(f.Message, "another cluster grants the same locks; "+other.Name+" at "+other.Peer) {
				return nil
			}
		}
		return errors.New("it does not")
	})
}
