//go:build e2e

package e2e_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const (
	// maxIdleProxyCPU is the fraction of a CPU that an idle proxy may use. It is generous to allow for busy machines.
	maxIdleProxyCPU = 0.1
	// A node may have a fixed number of files open for itself and its clients, plus a few for each other node if it
	// is the Raft leader.
	baseOpenFiles, openFilesPerNode = 80, 4
	joinTimeout                     = 45 * time.Second
)

// TestMembership_ManySidecars_JoinAndLeave checks that a cluster of any size has three voters and two non-voters. All
// other nodes are proxies, through which locks work as usual.
func TestMembership_ManySidecars_JoinAndLeave(t *testing.T) {
	parallel(t)
	more := 9
	if *long {
		more = 27
	}
	g := testcluster.NewEmptyCluster(t)
	for _, name := range testcluster.NumberedNames("n", 3) {
		g.AddNode(name)
	}
	founders := g.Nodes
	args := append(testcluster.JoinArgs(founders...), "--bootstrap-expect", "3", "--drain-timeout", "1s")
	for _, n := range founders {
		n.SetArgs(args...)
		n.Start()
	}
	g.AwaitReady()
	awaitRoles(t, roleCounts{voters: 3}, founders...)
	tr := startTraffic(t, founders...)
	for _, n := range founders {
		tr.addStreamHolder(n)
	}
	tr.addRenewingHolder()

	came := time.Now()
	for _, name := range testcluster.NumberedNames("m", more) {
		g.AddNode(name, append(args, "--ephemeral")...).Start()
	}
	guests := g.NodesExcept(founders...)
	awaitRoles(t, roleCounts{3, 2, more - 2}, g.Nodes...)
	joined := time.Since(came)
	testenv.CheckDuration(t, "the joins", joined, joinTimeout)
	g.AwaitReady()
	proxies := awaitNodesWithRole(t, g, "proxy", more-2)
	used := checkResourceUsage(t, g, proxies)
	tr.pool.set(g.Nodes...)
	atAgents := []*steadyHolder{tr.addStreamHolder(proxies[0]), tr.addStreamHolder(proxies[1])}
	sleep(t.Context(), 2*time.Second) // let clients send requests to all nodes
	tr.awaitService(t)
	for _, s := range atAgents {
		if s.reconnects > 0 {
			t.Errorf("%s was held at a proxy that kept running, but its stream closed", s.path)
		}
	}
	tr.pool.set(founders...)
	went := time.Now()
	for _, n := range guests {
		n.Terminate()
	}
	for _, n := range guests {
		wantCleanExit(t, n)
	}
	awaitRoles(t, roleCounts{voters: 3}, founders...)
	tr.finish(g, fmt.Sprintf("%d sidecars came to three within %s (%s), and left within %s", more,
		joined.Round(100*time.Millisecond), used,
		time.Since(went).Round(100*time.Millisecond)))
}

// checkResourceUsage measures the nodes' resource usage for a few seconds while the proxies are idle, checks it
// against the limits, and returns a summary.
func checkResourceUsage(t *testing.T, g *testcluster.Cluster, proxies []*testcluster.Node) string {
	t.Helper()
	leader := g.Leader()
	cpu := func(nodes ...*testcluster.Node) (all time.Duration) {
		for _, n := range nodes {
			all += n.Usage().CPU
		}
		return all
	}
	begun, agentsBefore, leaderBefore := time.Now(), cpu(proxies...), cpu(leader)
	sleep(t.Context(), 3*time.Second)
	took := time.Since(begun)
	share := func(used time.Duration, of int) float64 { return used.Seconds() / took.Seconds() / float64(of) }
	agent, lead := share(cpu(proxies...)-agentsBefore, len(proxies)), share(cpu(leader)-leaderBefore, 1)
	files, memory := 0, int64(0)
	for _, n := range g.Nodes {
		u := n.Usage()
		files, memory = max(files, u.OpenFiles), max(memory, u.Memory)
	}
	used := fmt.Sprintf(
		"an idle proxy takes %.1f %% of a processor, the Raft leader under load %.0f %%; at most %d open files and %d MiB each",
		100*agent, 100*lead, files, memory>>20)
	if most := baseOpenFiles + openFilesPerNode*len(g.Nodes); agent > maxIdleProxyCPU || files > most {
		t.Errorf("%s; want at most %.0f %% and %d files", used, 100*maxIdleProxyCPU, most)
	}
	return used
}
