package chaos

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/sidelock/sidelock/api"
)

// defaultDrainArgs sets the drain timeout of every node, unless a test overrides it.
var defaultDrainArgs = []string{"--drain-timeout", "10s"}

// Empty returns a cluster with no nodes, for tests that add them one by one.
func Empty(t testing.TB) *Cluster {
	t.Helper()
	if Binary() == "" {
		t.Fatal("the package needs a TestMain that calls chaos.Main")
	}
	return &Cluster{t: t, root: ShortDir(t)}
}

// cleanup kills the cluster's remaining processes and prints their logs if the test has failed. Add registers it
// after the node's proxy, so it runs before the proxy is closed. This keeps errors caused by closing the proxy out of
// the logs.
func (g *Cluster) cleanup() {
	for _, n := range g.Nodes {
		n.cleanup()
	}
	if g.t.Failed() && !g.cleanedUp {
		for _, n := range g.Nodes {
			n.showLog()
		}
	}
	g.cleanedUp = true
}

// Add creates a node with its own data directory and addresses, but does not start it. args determine which cluster
// it joins. Several nodes may have the same name, as when one replaces another.
func (g *Cluster) Add(name string, args ...string) *Node {
	g.t.Helper()
	dirName := fmt.Sprint(name, "-", len(g.Nodes))
	n := &Node{Name: name, t: g.t, args: slices.Concat(defaultDrainArgs, args),
		Dir: filepath.Join(g.root, dirName), log: filepath.Join(g.root, dirName+".log")}
	n.assignAddresses()
	if g.Links != nil {
		g.Links.addNode(n)
	}
	g.Nodes = append(g.Nodes, n)
	g.t.Cleanup(g.cleanup)
	return n
}

// assignAddresses gives the node free API and peer addresses.
func (n *Node) assignAddresses() {
	n.t.Helper()
	addrs := FreeAddresses(n.t, 2)
	n.API, n.Peer = addrs[0], addrs[1]
}

// Join returns the --join arguments for the given nodes. They are valid until one of the nodes changes its address.
func Join(nodes ...*Node) (args []string) {
	for _, n := range nodes {
		args = append(args, "--join", n.Peer)
	}
	return args
}

// Tell replaces the node's arguments. The change takes effect on the next start.
func (n *Node) Tell(args ...string) { n.args = slices.Concat(defaultDrainArgs, args) }

// Wipe removes the data directory of a stopped node to simulate a replaced disk.
func (n *Node) Wipe() {
	n.t.Helper()
	n.wantStopped()
	if err := os.RemoveAll(n.Dir); err != nil {
		n.t.Fatal(err)
	}
}

func (n *Node) wantStopped() {
	n.t.Helper()
	if n.Running() {
		n.t.Fatalf("%s is running", n.Name)
	}
}

// CopyTo copies the node's data to dir. The node must be stopped or paused so that it does not write during the copy.
func (n *Node) CopyTo(dir string) {
	n.t.Helper()
	if n.Answers() {
		n.t.Fatalf("%s is running", n.Name)
	}
	CopyFiles(n.t, n.Dir, dir)
}

// CopyFiles replaces the content of one directory with that of another.
func CopyFiles(t testing.TB, from, to string) {
	t.Helper()
	if err := errors.Join(os.RemoveAll(to), copyFiles(from, to)); err != nil {
		t.Fatal(err)
	}
}

// copyFiles copies the directories and regular files of a tree. It skips sockets.
func copyFiles(from, to string) error {
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(from, path)
		switch target := filepath.Join(to, rel); {
		case err != nil:
			return err
		case d.IsDir():
			return os.MkdirAll(target, 0o700)
		case d.Type().IsRegular():
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			return os.WriteFile(target, b, 0o600)
		}
		return nil
	})
}

// Moved replaces the stopped node n with a node that has the same name, data and arguments but new addresses, and
// returns the replacement without starting it. The replacement has no proxy, even if the cluster uses Links. Do not
// start n again.
func (g *Cluster) Moved(n *Node) *Node {
	g.t.Helper()
	n.wantStopped()
	moved := &Node{Name: n.Name, Dir: n.Dir, Program: n.Program, t: n.t, args: n.args, log: n.log, process: n.lastProcess()}
	moved.assignAddresses()
	g.Nodes[slices.Index(g.Nodes, n)] = moved
	return moved
}

// Roles holds the sorted names of a cluster's nodes by role, as seen by one node.
type Roles struct {
	Voters, NonVoters, Proxies []string
	Ill                        []string // unhealthy nodes
	Tolerance                  int
}

func (r Roles) String() string {
	return fmt.Sprintf("voters %v, non-voters %v, proxies %v, not healthy %v; survives %d more failures", r.Voters, r.NonVoters,
		r.Proxies, r.Ill, r.Tolerance)
}

// Roles returns the roles as the node sees them, or the zero Roles if the node does not respond.
func (n *Node) Roles() (r Roles) {
	n.t.Helper()
	a := n.probe("/v1/cluster")
	r.Tolerance = a.Body.Tolerance
	for _, m := range a.Body.Members {
		switch m.Role {
		case "voter":
			r.Voters = append(r.Voters, m.Name)
		case "non-voter":
			r.NonVoters = append(r.NonVoters, m.Name)
		case "proxy":
			r.Proxies = append(r.Proxies, m.Name)
		}
		if !m.Healthy {
			r.Ill = append(r.Ill, m.Name)
		}
	}
	for _, names := range [][]string{r.Voters, r.NonVoters, r.Proxies, r.Ill} {
		slices.Sort(names)
	}
	return r
}

// Members returns the node's list of cluster members, or nil if the node does not respond.
func (n *Node) Members() []api.Member {
	n.t.Helper()
	return n.probe("/v1/cluster").Body.Members
}

// Is reports whether m is this node.
func (n *Node) Is(m api.Member) bool { return m.Address != nil && *m.Address == n.Peer }

// Names returns the names of nodes, sorted.
func Names(nodes ...*Node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	slices.Sort(names)
	return names
}

// Numbered returns the names prefix1, prefix2 and so on.
func Numbered(prefix string, count int) (names []string) {
	for i := range count {
		names = append(names, prefix+strconv.Itoa(i+1))
	}
	return names
}
