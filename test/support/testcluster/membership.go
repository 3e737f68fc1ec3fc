package testcluster

import (
	"encoding/json"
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

// NewEmptyCluster returns a cluster with no nodes, for tests that add them one by one.
func NewEmptyCluster(t testing.TB) *Cluster {
	t.Helper()
	if Binary() == "" {
		t.Fatal("the package needs a TestMain that calls testcluster.Main")
	}
	return &Cluster{t: t, rootDir: ShortTempDir(t)}
}

// cleanup kills the cluster's remaining processes and prints their logs if the test has failed.
//
// It must run before the nodes' proxies are closed, or the logs would fill with connection errors. Cleanups run in
// reverse order, so [Cluster.AddNode] registers this cleanup after starting the node's proxy.
func (c *Cluster) cleanup() {
	for _, n := range c.Nodes {
		n.cleanup()
	}
	if c.t.Failed() && !c.cleanedUp {
		for _, n := range c.Nodes {
			n.printLogTail()
		}
	}
	c.cleanedUp = true
}

// AddNode creates a node with its own data directory and addresses, but does not start it. args determine which cluster
// it joins. Several nodes may have the same name, as when one replaces another.
func (c *Cluster) AddNode(name string, args ...string) *Node {
	c.t.Helper()
	dirName := fmt.Sprint(name, "-", len(c.Nodes))
	n := &Node{
		Name:    name,
		t:       c.t,
		args:    slices.Concat(defaultDrainArgs, args),
		Dir:     filepath.Join(c.rootDir, dirName),
		logPath: filepath.Join(c.rootDir, dirName+".log"),
	}
	n.assignAddresses()
	if c.Links != nil {
		c.Links.addNode(n)
	}
	c.Nodes = append(c.Nodes, n)
	c.t.Cleanup(c.cleanup)
	return n
}

// assignAddresses gives the node free API and peer addresses.
func (n *Node) assignAddresses() {
	n.t.Helper()
	addrs := FreeAddresses(n.t, 2)
	n.API, n.Peer = addrs[0], addrs[1]
}

// JoinArgs returns the --join arguments for the given nodes. They are valid until one of the nodes changes its address.
func JoinArgs(nodes ...*Node) (args []string) {
	for _, n := range nodes {
		args = append(args, "--join", n.Peer)
	}
	return args
}

// SetArgs replaces the node's arguments. The change takes effect on the next start.
func (n *Node) SetArgs(args ...string) { n.args = slices.Concat(defaultDrainArgs, args) }

// WipeDataDir removes the data directory of a stopped node to simulate a replaced disk.
func (n *Node) WipeDataDir() {
	n.t.Helper()
	n.requireStopped()
	if err := os.RemoveAll(n.Dir); err != nil {
		n.t.Fatal(err)
	}
}

func (n *Node) requireStopped() {
	n.t.Helper()
	if n.Running() {
		n.t.Fatalf("%s is running", n.Name)
	}
}

// CopyDataTo copies the node's data to dir. The node must be stopped or paused so that it does not write during the copy.
func (n *Node) CopyDataTo(dir string) {
	n.t.Helper()
	if n.RunningUnpaused() {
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

// ReassignAddresses simulates moving the stopped node n to new addresses. It returns a replacement node with the same
// name, data and arguments, which it does not start. The replacement has no proxy, even if the cluster uses Links. Do
// not start n again.
func (c *Cluster) ReassignAddresses(n *Node) *Node {
	c.t.Helper()
	n.requireStopped()
	moved := &Node{
		Name:    n.Name,
		Dir:     n.Dir,
		Program: n.Program,
		t:       n.t,
		args:    n.args,
		logPath: n.logPath,
		process: n.lastProcess(),
	}
	moved.assignAddresses()
	c.Nodes[slices.Index(c.Nodes, n)] = moved
	return moved
}

// Roles holds the sorted names of a cluster's nodes by role, as seen by one node.
type Roles struct {
	Voters, NonVoters, Proxies []string
	Unhealthy                  []string // unhealthy nodes
	IDs                        []string // of all nodes
	FailureTolerance           int
}

func (r Roles) String() string {
	return fmt.Sprintf("voters %v, non-voters %v, proxies %v, unhealthy %v, failure tolerance %d", r.Voters, r.NonVoters,
		r.Proxies, r.Unhealthy, r.FailureTolerance)
}

// Roles returns the roles as the node sees them, or the zero Roles if the node does not respond.
func (n *Node) Roles() (r Roles) {
	n.t.Helper()
	a := n.pollGet("/v1/cluster")
	r.FailureTolerance = a.Body.FailureTolerance
	for _, m := range a.Body.Members {
		r.IDs = append(r.IDs, m.ID)
		switch m.Role {
		case "voter":
			r.Voters = append(r.Voters, m.Name)
		case "non-voter":
			r.NonVoters = append(r.NonVoters, m.Name)
		case "proxy":
			r.Proxies = append(r.Proxies, m.Name)
		}
		if !m.IsHealthy() {
			r.Unhealthy = append(r.Unhealthy, m.Name)
		}
	}
	for _, names := range [][]string{r.Voters, r.NonVoters, r.Proxies, r.Unhealthy, r.IDs} {
		slices.Sort(names)
	}
	return r
}

// Members returns the node's list of cluster members, or nil if the node does not respond.
func (n *Node) Members() []api.Member {
	n.t.Helper()
	return n.pollGet("/v1/cluster").Body.Members
}

// ID waits until the node is ready, and returns its ID. Unlike the name and the address, the ID changes when the data
// directory is wiped.
func (n *Node) ID() string {
	n.t.Helper()
	n.AwaitReady()
	var cluster api.Cluster
	if err := json.Unmarshal([]byte(n.Get("/v1/cluster").Want(n.t, 200).RawBody), &cluster); err != nil {
		n.t.Fatal(err)
	}
	return cluster.Node.ID
}

// MatchesMember reports whether m has this node's address. After a wipe, m may be the node's predecessor.
func (n *Node) MatchesMember(m api.Member) bool { return m.Address != nil && *m.Address == n.Peer }

// SortedNames returns the names of nodes, sorted.
func SortedNames(nodes ...*Node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	slices.Sort(names)
	return names
}

// NumberedNames returns the names prefix1, prefix2 and so on.
func NumberedNames(prefix string, count int) (names []string) {
	for i := range count {
		names = append(names, prefix+strconv.Itoa(i+1))
	}
	return names
}
