package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/api"
)

// cluster is a set of sidelock processes started for one measurement.
type cluster struct {
	dir         string
	commonFlags []string   // command line that all nodes have in common
	nodeArgs    [][]string // command line of each node
	nodes       []*exec.Cmd
	apiAddrs    []string // host:port of each node's API
	peerAddrs   []string
}

const (
	readyTimeout = time.Minute
	maxVoters    = 5
)

// statusClient queries the state of the cluster, separately from the measured load.
var statusClient = &http.Client{Timeout: 5 * time.Second}

var program = flag.String("program", "", "path of the sidelock binary to measure; by default it is built from source")

var peerRTT = flag.Duration("rtt", 0, "round-trip time to add between the nodes during a workload")

var dataDirs = flag.String("data-dirs", "",
	"comma-separated empty data directories for the first nodes, which are kept afterward; by default they are temporary")

func startCluster(ctx context.Context, n int, timing string, extraFlags ...string) (*cluster, error) {
	dir, err := os.MkdirTemp("", "sidelock-bench-")
	if err != nil {
		return nil, err
	}
	cl := &cluster{dir: dir}
	bin := *program
	if bin == "" {
		bin = filepath.Join(dir, "sidelock")
		build := exec.CommandContext(ctx, "go", "build", "-o", bin, "github.com/sidelock/sidelock")
		build.Env = append(os.Environ(), "CGO_ENABLED=0") // as in release builds
		if out, err := build.CombinedOutput(); err != nil {
			return nil, errors.Join(fmt.Errorf("build: %w: %s", err, out), os.RemoveAll(dir))
		}
	}
	ports, err := freePorts(2 * n)
	if err != nil {
		return nil, err
	}
	join := make([]string, n)
	for i := range n {
		if join[i], err = startDelayRelay(ctx, "127.0.0.1:"+ports[n+i], *peerRTT); err != nil {
			return nil, errors.Join(err, os.RemoveAll(dir))
		}
	}
	cl.commonFlags = []string{bin, "serve", "--raft-timing", timing,
		"--initial-max-leases", "1000000", "--initial-max-state-mib", "1024",
		"--cluster-name", "bench", "--bootstrap-immediately",
		"--log-level", "warn"}
	cl.commonFlags = append(cl.commonFlags, extraFlags...)
	voters := strconv.Itoa(min(n, maxVoters))
	cl.commonFlags = append(cl.commonFlags, "--bootstrap-expect", voters)
	if n > 1 {
		cl.commonFlags = append(cl.commonFlags, "--voters", voters, "--join", strings.Join(join, ","))
	}
	for i := range n {
		if err := cl.addNode(ports[i], ports[n+i], "--peer-advertise", join[i]); err != nil {
			cl.stop()
			return nil, err
		}
	}
	if err := cl.waitReady(ctx); err != nil {
		cl.stop()
		return nil, err
	}
	return cl, nil
}

// addNode starts an additional node on the given ports.
func (cl *cluster) addNode(apiPort, peerPort string, extraFlags ...string) error {
	i := len(cl.nodes)
	addr := "127.0.0.1:" + apiPort
	own := []string{"--node", fmt.Sprintf("n%d", i+1), "--data-dir", cl.dataDir(i),
		"--api-addr", addr, "--peer-addr", "127.0.0.1:" + peerPort}
	cl.nodeArgs = append(cl.nodeArgs, slices.Concat(cl.commonFlags, own, extraFlags))
	cl.nodes = append(cl.nodes, nil)
	cl.apiAddrs = append(cl.apiAddrs, addr)
	cl.peerAddrs = append(cl.peerAddrs, "127.0.0.1:"+peerPort)
	return cl.startNode(i)
}

func (cl *cluster) dataDir(i int) string {
	if dirs := strings.Split(*dataDirs, ","); i < len(dirs) && dirs[i] != "" {
		return dirs[i]
	}
	return filepath.Join(cl.dir, strconv.Itoa(i))
}

// addProxy starts a proxy as the last node and waits until it is ready.
func (cl *cluster) addProxy(ctx context.Context) error {
	return cl.addReadyNode(ctx, "--role", "proxy")
}

// growTo grows a cluster of three voters to n nodes with the default role. Those from index firstProxy on are proxies.
func (cl *cluster) growTo(ctx context.Context, n int) error {
	for i := len(cl.nodes); i < n; i++ {
		if err := cl.addReadyNode(ctx); err != nil {
			return err
		}
		// The Raft leader picks its non-voters from all connected nodes, so the next one must not start earlier.
		if i < firstProxy {
			if err := waitFor(ctx, func() error { return cl.checkRole(i, "non-voter") }); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkRole fails unless node i reports that it has the given role.
func (cl *cluster) checkRole(i int, role string) error {
	var got api.Cluster
	err := getJSON(cl.apiAddrs[i], "/v1/cluster", &got)
	if err == nil && (got.Node.Role == nil || *got.Node.Role != role) {
		err = fmt.Errorf("node %s is not a %s", got.Node.Name, role)
	}
	return err
}

// addReadyNode starts an additional node on free ports and waits until it is ready.
func (cl *cluster) addReadyNode(ctx context.Context, extraFlags ...string) error {
	ports, err := freePorts(2)
	if err != nil {
		return err
	}
	if err := cl.addNode(ports[0], ports[1], extraFlags...); err != nil {
		return err
	}
	return cl.waitReady(ctx)
}

// startNode starts or restarts node i.
func (cl *cluster) startNode(i int) error {
	cmd := exec.Command(cl.nodeArgs[i][0], cl.nodeArgs[i][1:]...)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	cl.nodes[i] = cmd
	return nil
}

// writePeerSecret writes a new peer secret to a temporary file, which the caller must remove.
func writePeerSecret() (path string, err error) {
	f, err := os.CreateTemp("", "sidelock-bench-secret-")
	if err != nil {
		return "", err
	}
	_, err = f.WriteString(rand.Text() + rand.Text())
	return f.Name(), errors.Join(err, f.Close())
}

// freePorts returns n ports that are currently unused.
func freePorts(n int) ([]string, error) {
	var ports []string
	var open []net.Listener
	defer func() {
		for _, l := range open {
			l.Close()
		}
	}()
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		open = append(open, l)
		ports = append(ports, strconv.Itoa(l.Addr().(*net.TCPAddr).Port))
	}
	return ports, nil
}

func (cl *cluster) waitReady(ctx context.Context) error {
	for _, addr := range cl.apiAddrs {
		if err := waitFor(ctx, func() error { return checkReady(addr) }); err != nil {
			return fmt.Errorf("node at %s did not become ready: %w", addr, err)
		}
	}
	return nil
}

// checkReady fails unless the node at addr is ready and reaches a quorum.
func checkReady(addr string) error {
	resp, err := statusClient.Get("http://" + addr + "/readyz?quorum=1")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET /readyz: %s", resp.Status)
	}
	return nil
}

// waitFor polls check until it succeeds. After readyTimeout, or once ctx is done, it returns the last error.
func waitFor(ctx context.Context, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// targetAddrs returns the API addresses to send load to: those of all nodes, of the Raft leader, or of the followers.
func (cl *cluster) targetAddrs(via string) ([]string, error) {
	if via == "all" || len(cl.apiAddrs) == 1 {
		return cl.apiAddrs, nil
	}
	leader, err := cl.raftLeaderIndex()
	if err != nil {
		return nil, err
	}
	var chosen []string
	for i, addr := range cl.apiAddrs {
		if (i == leader) == (via == "leader") {
			chosen = append(chosen, addr)
		}
	}
	if via != "leader" && via != "follower" {
		return nil, fmt.Errorf("invalid -via %q: must be all, leader or follower", via)
	}
	return chosen, nil
}

// checkTargets fails if addrs are no longer the nodes that via selects.
func (cl *cluster) checkTargets(via string, addrs []string) error {
	current, err := cl.targetAddrs(via)
	if err == nil && !slices.Equal(current, addrs) {
		err = errors.New("the Raft leader changed during the run")
	}
	return err
}

func getJSON(addr, path string, result any) error {
	resp, err := statusClient.Get("http://" + addr + path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", path, resp.Status)
	}
	return json.NewDecoder(resp.Body).Decode(result)
}

// raftLeaderIndex returns the index of the Raft leader.
func (cl *cluster) raftLeaderIndex() (int, error) {
	for i, addr := range cl.apiAddrs {
		var got api.Cluster
		if err := getJSON(addr, "/v1/cluster", &got); err != nil {
			return 0, err
		}
		if l := got.RaftLeader; l != nil && l.Name == fmt.Sprintf("n%d", i+1) {
			return i, nil
		}
	}
	return 0, errors.New("the cluster has no Raft leader")
}

// cpuTime returns the total CPU time that the nodes have used so far.
func (cl *cluster) cpuTime() (total time.Duration) {
	for _, n := range cl.nodes {
		total += processCPU(n.Process.Pid)
	}
	return total
}

func (cl *cluster) stop() {
	for _, n := range cl.nodes {
		if n == nil {
			continue
		}
		if err := n.Process.Signal(syscall.SIGKILL); err == nil {
			_ = n.Wait() // reports the kill
		}
	}
	os.RemoveAll(cl.dir)
}
