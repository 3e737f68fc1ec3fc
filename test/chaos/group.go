package chaos

import (
	"fmt"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"
)

// Group is a set of sidecars that form one Raft group, or are to form one. It ends with its test.
type Group struct {
	Nodes []*Node
	Links *Links // nil unless StartLinked or PlanLinked made the group
	t     testing.TB
	root  string // directory of the nodes' directories
	ended bool
}

// Start starts a group of size sidecars, n1, n2 and so on. It returns when all are ready and one is
// the Raft leader. Each sidecar gets the extra arguments.
func Start(t testing.TB, size int, extra ...string) *Group {
	t.Helper()
	g := Plan(t, size, extra...)
	g.start()
	return g
}

func (g *Group) start() {
	g.t.Helper()
	for _, n := range g.Nodes {
		n.Start()
	}
	g.AwaitReady()
}

// Plan is Start, but starts no process.
func Plan(t testing.TB, size int, extra ...string) *Group {
	t.Helper()
	g := Empty(t)
	g.plan(size, extra)
	return g
}

// plan makes the nodes of a group.
func (g *Group) plan(size int, extra []string) {
	g.t.Helper()
	for i := range size {
		g.Add("n" + strconv.Itoa(i+1))
	}
	args := append([]string{"--cluster-size", strconv.Itoa(size)}, extra...)
	if size > 1 {
		args = append(args, Join(g.Nodes...)...)
	}
	for _, n := range g.Nodes {
		n.Tell(args...)
	}
}

// ShortDir creates a directory for the test with a short name. The path of a socket may have only
// about a hundred bytes, and t.TempDir leaves no room for it.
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

// Together runs subtests on one group, a few at a time, and returns when all have ended. With
// t.Parallel they would wait behind all other tests, while the group's processes run for nothing.
func Together[T any](t *testing.T, tests []T, name func(T) string, run func(*testing.T, T)) {
	t.Helper()
	var all sync.WaitGroup
	slots := make(chan struct{}, atOnceTogether)
	for _, test := range tests {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			t.Run(name(test), func(t *testing.T) { run(t, test) })
		})
	}
	all.Wait()
}

// AwaitReady returns when each node that runs is ready, and one of them leads.
func (g *Group) AwaitReady() {
	g.t.Helper()
	for _, n := range g.Nodes {
		if n.Answers() {
			n.AwaitReady()
		}
	}
	g.Leader()
}

// AwaitReady returns when the node's readiness probe succeeds; the test fails if the process ends
// instead.
func (n *Node) AwaitReady() {
	n.t.Helper()
	Until(n.t, formWithin, n.Name+" to be ready", func() error {
		if !n.Running() {
			n.t.Fatalf("%s has ended: %v", n.Name, n.current().err)
		}
		return n.probe("/readyz").problem()
	})
}

// Leader waits for a Raft leader and returns it: the running node that reports to lead in the
// highest term.
func (g *Group) Leader() *Node {
	g.t.Helper()
	var leader *Node
	Until(g.t, leaderWithin, "a Raft leader", func() error {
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
			return fmt.Errorf("no running node says that it leads")
		}
		return nil
	})
	return leader
}

// Others returns all nodes except those in but.
func (g *Group) Others(but ...*Node) []*Node {
	var others []*Node
next:
	for _, n := range g.Nodes {
		for _, b := range but {
			if n == b {
				continue next
			}
		}
		others = append(others, n)
	}
	return others
}

// Until calls try until it succeeds. After the given time it fails the test with the last error.
func Until(t testing.TB, within time.Duration, what string, try func() error) {
	t.Helper()
	poll(t, pollEvery, within, what, try)
}

// UntilSeldom is Until with a longer interval, for a try that starts a process or costs as much.
func UntilSeldom(t testing.TB, within time.Duration, what string, try func() error) {
	t.Helper()
	poll(t, lookEvery, within, what, try)
}

// poll doubles an interval below longestPoll after each try. Most waits are short. In long ones,
// frequent requests would take processor time from the processes under test.
func poll(t testing.TB, every, within time.Duration, what string, try func() error) {
	t.Helper()
	longest := max(every, longestPoll)
	for deadline := time.Now().Add(within); ; every = min(2*every, longest) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("waited %s for %s: %v", within, what, err)
		}
		time.Sleep(every)
	}
}
