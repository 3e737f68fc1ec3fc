package chaos

import (
	"fmt"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"
)

// Cluster is a set of nodes that form, or are about to form, one Raft cluster. Its processes are killed when the test
// finishes.
type Cluster struct {
	Nodes     []*Node
	Links     *Links // nil unless created by StartLinked or PlanLinked
	t         testing.TB
	root      string // parent of the nodes' data directories
	cleanedUp bool
}

// Start starts a cluster of size nodes named n1, n2 and so on, and passes the extra arguments to each. It returns
// when all nodes are ready and a Raft leader has been elected.
func Start(t testing.TB, size int, extra ...string) *Cluster {
	t.Helper()
	g := Plan(t, size, extra...)
	g.start()
	return g
}

func (g *Cluster) start() {
	g.t.Helper()
	for _, n := range g.Nodes {
		n.Start()
	}
	g.AwaitReady()
}

// Plan is like Start, but does not start any process.
func Plan(t testing.TB, size int, extra ...string) *Cluster {
	t.Helper()
	g := Empty(t)
	g.plan(size, extra)
	return g
}

// plan adds size nodes and configures them to bootstrap a cluster.
func (g *Cluster) plan(size int, extra []string) {
	g.t.Helper()
	for i := range size {
		g.Add("n" + strconv.Itoa(i+1))
	}
	args := append([]string{"--bootstrap-expect", strconv.Itoa(size)}, extra...)
	if size > 1 {
		args = append(args, Join(g.Nodes...)...)
	}
	for _, n := range g.Nodes {
		n.Tell(args...)
	}
}

// ShortDir creates a temporary directory with a short path. The path of a Unix socket is limited to about 100 bytes,
// and the paths from t.TempDir are too long for that.
func ShortDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "chaos-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// Together runs subtests that share a cluster, a few at a time, and returns when all have finished. With t.Parallel,
// they would be queued behind all other tests while the cluster's processes sat idle.
func Together[T any](t *testing.T, tests []T, name func(T) string, run func(*testing.T, T)) {
	t.Helper()
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxParallelSubtests)
	for _, test := range tests {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			t.Run(name(test), func(t *testing.T) { run(t, test) })
		})
	}
	wg.Wait()
}

// AwaitReady waits until every running, unpaused node is ready and one of them is the Raft leader.
func (g *Cluster) AwaitReady() {
	g.t.Helper()
	for _, n := range g.Nodes {
		if n.Answers() {
			n.AwaitReady()
		}
	}
	g.Leader()
}

// AwaitReady waits until the node's readiness probe succeeds. It fails the test if the process exits first.
func (n *Node) AwaitReady() {
	n.t.Helper()
	Until(n.t, bootstrapTimeout, n.Name+" to be ready", func() error {
		if !n.Running() {
			n.t.Fatalf("%s has exited: %v", n.Name, n.lastProcess().err)
		}
		return n.probe("/readyz").statusError()
	})
}

// Leader waits for a Raft leader and returns it. If several running nodes claim to be the leader, it returns the one
// with the highest term.
func (g *Cluster) Leader() *Node {
	g.t.Helper()
	var leader *Node
	Until(g.t, leaderTimeout, "a Raft leader", func() error {
		leader = nil
		var term uint64
		for _, n := range g.Nodes {
			if !n.Answers() {
				continue
			}
			a := n.probe("/v1/cluster")
			if l := a.Body.RaftLeader; a.Status == 200 && l != nil && l.Name == n.Name && a.Body.Term > term {
				leader, term = n, a.Body.Term
			}
		}
		if leader == nil {
			return fmt.Errorf("no running node reports being the leader")
		}
		return nil
	})
	return leader
}

// Others returns all nodes except the given ones.
func (g *Cluster) Others(except ...*Node) []*Node {
	var others []*Node
next:
	for _, n := range g.Nodes {
		for _, b := range except {
			if n == b {
				continue next
			}
		}
		others = append(others, n)
	}
	return others
}

// Until calls try until it succeeds. If the timeout expires first, it fails the test with the last error.
func Until(t testing.TB, timeout time.Duration, what string, try func() error) {
	t.Helper()
	poll(t, pollInterval, timeout, what, try)
}

// UntilSeldom is like Until, but polls less often. Use it if try starts a process or is similarly expensive.
func UntilSeldom(t testing.TB, timeout time.Duration, what string, try func() error) {
	t.Helper()
	poll(t, slowPollInterval, timeout, what, try)
}

// poll calls try until it succeeds, doubling the interval up to maxPollInterval. Most waits are short, and during
// long ones, frequent requests would take CPU time from the processes under test.
func poll(t testing.TB, interval, timeout time.Duration, what string, try func() error) {
	t.Helper()
	longest := max(interval, maxPollInterval)
	for deadline := time.Now().Add(timeout); ; interval = min(2*interval, longest) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("waited %s for %s: %v", timeout, what, err)
		}
		time.Sleep(interval)
	}
}
