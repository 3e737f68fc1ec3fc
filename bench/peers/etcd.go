package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	nodes    = 3
	basePort = 23790
)

// cluster is a running etcd cluster.
type cluster struct {
	binary     string
	dir        string
	flags      []string
	dataDirs   []string // if nil, they are in dir
	members    []*exec.Cmd
	advertised [nodes]string // addresses at which the members reach each other
}

// startEtcd starts three members on loopback, with the network, disks and flags of a scenario.
func startEtcd(ctx context.Context, binary string, sc scenario) (*cluster, error) {
	dir, err := os.MkdirTemp("", "etcd-bench-")
	if err != nil {
		return nil, err
	}
	c := &cluster{binary: binary, dir: dir, flags: sc.etcdFlags, dataDirs: sc.dataDirs, members: make([]*exec.Cmd, nodes)}
	for i := range nodes {
		if c.advertised[i], err = startDelayRelay(ctx, peerAddr(i), sc.rtt); err != nil {
			c.stop()
			return nil, err
		}
	}
	for i := range nodes {
		if err := c.startMember(i); err != nil {
			c.stop()
			return nil, err
		}
	}
	return c, nil
}

// startMember starts or restarts member i.
func (c *cluster) startMember(i int) error {
	var members []string
	for m := range nodes {
		members = append(members, fmt.Sprintf("e%d=http://%s", m, c.advertised[m]))
	}
	api := fmt.Sprintf("http://127.0.0.1:%d", basePort+10*i)
	cmd := exec.Command(c.binary, "--name", fmt.Sprintf("e%d", i), "--data-dir", c.dataDir(i),
		"--listen-client-urls", api, "--advertise-client-urls", api, "--listen-peer-urls", "http://"+peerAddr(i),
		"--initial-advertise-peer-urls", "http://"+c.advertised[i], "--initial-cluster", strings.Join(members, ","), "--log-level", "panic")
	cmd.Args = append(cmd.Args, c.flags...)
	if err := cmd.Start(); err != nil {
		return err
	}
	c.members[i] = cmd
	return nil
}

func (c *cluster) dataDir(i int) string {
	if c.dataDirs != nil {
		return c.dataDirs[i]
	}
	return filepath.Join(c.dir, strconv.Itoa(i))
}

func (c *cluster) killMember(i int) {
	if c.members[i] != nil && c.members[i].Process.Signal(syscall.SIGKILL) == nil {
		c.members[i].Wait()
	}
}

func (c *cluster) stop() {
	for i := range c.members {
		c.killMember(i)
	}
	os.RemoveAll(c.dir)
}

// raftLeaderIndex returns the index of the member that is the Raft leader.
func (c *cluster) raftLeaderIndex(ctx context.Context) (int, error) {
	for i := range nodes {
		client, err := connect(i)
		if err != nil {
			return 0, err
		}
		status, err := client.Status(ctx, endpoint(i))
		client.Close()
		if err != nil {
			return 0, err
		}
		if status.Leader == status.Header.MemberId {
			return i, nil
		}
	}
	return 0, errors.New("etcd has no leader")
}

// targetMembers returns the members to send load to: the leader, the followers, or all if via is empty.
func (c *cluster) targetMembers(ctx context.Context, via string) ([]int, error) {
	if via == "" {
		return []int{0, 1, 2}, nil
	}
	leader, err := c.raftLeaderIndex(ctx)
	if via == "leader" {
		return []int{leader}, err
	}
	return []int{(leader + 1) % nodes, (leader + 2) % nodes}, err
}

// waitReady waits until every member reports that it is healthy.
func (c *cluster) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	web := &http.Client{Timeout: 5 * time.Second}
	defer web.CloseIdleConnections()
	for i := 0; i < nodes; sleep(ctx, 20*time.Millisecond) {
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("member %d did not become ready: %w", i, err)
		}
		if resp, err := web.Get("http://" + endpoint(i) + "/health"); err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				i++
			}
		}
	}
	return nil
}

func peerAddr(i int) string { return fmt.Sprintf("127.0.0.1:%d", basePort+10*i+1) }

func endpoint(i int) string { return fmt.Sprintf("127.0.0.1:%d", basePort+10*(i%nodes)) }

func connect(i int) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints:   []string{endpoint(i)},
		DialTimeout: 20 * time.Second,
		Logger:      zap.NewNop(),
	})
}

// cpuTime returns the total CPU time that the members have used so far.
func (c *cluster) cpuTime() (total time.Duration) {
	for _, m := range c.members {
		total += processCPU(m.Process.Pid)
	}
	return total
}

// totalResidentBytes returns the resident memory of all members.
func (c *cluster) totalResidentBytes() (memory int64) {
	for _, m := range c.members {
		if b, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", m.Process.Pid)); err == nil {
			pages, _ := strconv.Atoi(strings.Fields(string(b))[1])
			memory += int64(pages) * int64(os.Getpagesize())
		}
	}
	return memory
}
