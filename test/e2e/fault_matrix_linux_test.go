//go:build e2e && long

package e2e_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/faultmatrix"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// One faulty node does not affect the clients of the other nodes, and its remote clients move (P17).
func TestFaultMatrix_RealProcesses_OtherNodesKeepGrants(t *testing.T) {
	// Starting several clusters at once would take the CPUs from the cells that are being measured.
	starts := time.NewTicker(5 * time.Second)
	t.Cleanup(starts.Stop)
	for _, cell := range faultmatrix.Cells() {
		t.Run(cell.String(), func(t *testing.T) {
			parallel(t)
			<-starts.C
			runFaultCell(t, cell)
		})
	}
}

func runFaultCell(t *testing.T, cell faultmatrix.Cell) {
	// Keep the data in memory. If dozens of nodes shared a disk, the healthy ones would have slow syncs too.
	root, err := os.MkdirTemp("/dev/shm", "sidelock-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(root) })
	g, inject := newClusterForFault(t, cell.Fault)
	for _, n := range g.Nodes {
		n.Dir = filepath.Join(root, n.Name)
		n.Start("--bootstrap-expect", fmt.Sprint(faultmatrix.Voters))
	}
	g.AwaitReady()
	faulty := awaitNodeWithRole(t, g, cell.Role)
	var healthy []faultmatrix.Sidecar
	for _, n := range g.NodesExcept(faulty) {
		library, err := client.New("http://" + n.API)
		if err != nil {
			t.Fatal(err)
		}
		defer library.Close()
		healthy = append(healthy, faultmatrix.Sidecar{Name: n.Name, URL: "http://" + n.API, HTTP: http.DefaultClient, Library: library})
		defer superviseCommand(t, cell, g, n, "run")()
		defer superviseCommand(t, cell, g, n, "elect")()
	}
	network := faultmatrix.Network{Dial: func(ctx context.Context, node string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", nodeNamed(g, node).API)
	}}
	delay := cell.Run(t, faulty.Name, healthy, network, func() {
		if (g.Leader() == faulty) != (cell.Role == faultmatrix.Leader) {
			t.Fatal("the Raft leader changed before the fault; run this test on an idle machine")
		}
		inject(faulty)
	})
	t.Logf("the slowest acquire took %v", delay)
	limit := max(faultmatrix.Duration/2, cell.MaxDelay)
	if testenv.Timing() {
		limit = cell.MaxDelay
	}
	if delay > limit {
		cell.Errorf(t, "an acquire took %v, want at most %v", delay, limit)
	}
}

// newClusterForFault returns an unstarted cluster, and a function that injects the fault into one of its nodes.
func newClusterForFault(t *testing.T, fault faultmatrix.Fault) (*testcluster.Cluster, func(*testcluster.Node)) {
	if loss, ok := matrixNetworkFaults[fault]; ok {
		g := testcluster.NewUnstartedWithLinks(t, faultmatrix.Size)
		return g, func(n *testcluster.Node) {
			for _, other := range g.NodesExcept(n) {
				g.Links.DropPackets(t, other.Name, n.Name, loss.inbound)
				g.Links.DropPackets(t, n.Name, other.Name, loss.outbound)
			}
		}
	}
	g := testcluster.NewUnstarted(t, faultmatrix.Size)
	diskFault, ok := matrixDiskFaults[fault]
	if !ok {
		return g, matrixProcessFaults[fault]
	}
	disks := map[*testcluster.Node]*testcluster.Disk{}
	for _, n := range g.Nodes {
		disks[n] = n.InterceptDisk()
	}
	if fault == faultmatrix.KillWithSlowFollower {
		return g, func(leader *testcluster.Node) {
			disks[awaitNodeWithRole(t, g, faultmatrix.Follower)].Inject(diskFault)
			leader.Kill()
		}
	}
	return g, func(n *testcluster.Node) { disks[n].Inject(diskFault) }
}

var (
	matrixProcessFaults = map[faultmatrix.Fault]func(*testcluster.Node){
		faultmatrix.Kill:    (*testcluster.Node).Kill,
		faultmatrix.Pause:   (*testcluster.Node).Pause,
		faultmatrix.SlowCPU: func(n *testcluster.Node) { n.LimitCPU(faultmatrix.CPUShare) },
	}
	matrixDiskFaults = map[faultmatrix.Fault]testcluster.DiskFault{
		faultmatrix.SlowDisk:    {SyncDelay: faultmatrix.SlowSyncLatency},
		faultmatrix.HungDisk:    {WriteDelay: time.Hour, SyncDelay: time.Hour},
		faultmatrix.FullDisk:    {WriteError: syscall.ENOSPC},
		faultmatrix.FailingDisk: {SyncError: syscall.EIO},

		faultmatrix.KillWithSlowFollower: {SyncDelay: faultmatrix.SlowFollowerSyncLatency},
	}
	matrixNetworkFaults = map[faultmatrix.Fault]struct{ inbound, outbound float64 }{
		faultmatrix.CutBoth:     {1, 1},
		faultmatrix.CutInbound:  {1, 0},
		faultmatrix.CutOutbound: {0, 1},
		faultmatrix.PacketLoss:  {faultmatrix.LossRate, faultmatrix.LossRate},
	}
)

// awaitNodeWithRole waits until all roles are assigned, and returns a node with the given one.
func awaitNodeWithRole(t *testing.T, g *testcluster.Cluster, role faultmatrix.Role) *testcluster.Node {
	var leader *testcluster.Node
	var r testcluster.Roles
	testcluster.EventuallyWithSlowPoll(t, testenv.Timeout, "all roles to be assigned", func() error {
		leader = g.Leader()
		r = leader.Roles()
		if len(r.Voters) != faultmatrix.Voters || len(r.NonVoters) != faultmatrix.NonVoters ||
			len(r.Proxies) != faultmatrix.Proxies || len(r.Unhealthy) > 0 {
			return fmt.Errorf("%s", r)
		}
		return nil
	})
	name := map[faultmatrix.Role]string{
		faultmatrix.Leader:   leader.Name,
		faultmatrix.Follower: slices.DeleteFunc(r.Voters, func(v string) bool { return v == leader.Name })[0],
		faultmatrix.NonVoter: r.NonVoters[0],
		faultmatrix.Proxy:    r.Proxies[0],
	}[role]
	return nodeNamed(g, name)
}

func nodeNamed(g *testcluster.Cluster, name string) *testcluster.Node {
	return g.Nodes[slices.IndexFunc(g.Nodes, func(n *testcluster.Node) bool { return n.Name == name })]
}

// superviseCommand starts a command under `sidelock run` or `sidelock elect`. The returned function checks that the
// command's first process is still running.
func superviseCommand(t *testing.T, cell faultmatrix.Cell, g *testcluster.Cluster, n *testcluster.Node, verb string) (check func()) {
	pidFile := n.Dir + "-" + verb + ".pid"
	log := g.StartBackgroundProgram(testcluster.Binary(), verb, "--server", n.API, verb+"-"+n.Name, "--",
		"sh", "-c", `echo $$ >"$0"; exec sleep 3600`, pidFile)
	var pid int
	testcluster.Eventually(t, testenv.Timeout, "the command of sidelock "+verb, func() error {
		content, _ := os.ReadFile(pidFile)
		_, err := fmt.Sscan(string(content), &pid)
		return err
	})
	return func() {
		if syscall.Kill(pid, 0) != nil {
			output, _ := os.ReadFile(log)
			cell.Errorf(t, "sidelock %s on %s stopped its command:\n%s", verb, n.Name, output)
		}
	}
}
