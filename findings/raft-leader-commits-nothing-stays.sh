#!/usr/bin/env bash
# Topic: Raft and write-ahead logs
# hashicorp/raft 1.7.3: a leader whose entries do not reach the others stays the leader.
#
# Expected by most people: a leader that cannot commit steps down after LeaderLeaseTimeout, and the
# others elect one of them.
#
# Observed: the path from the leader to the others loses packets of more than 1300 bytes, like a
# tunnel with a small MTU behind a firewall that drops ICMP. Heartbeats are smaller, so the leader
# stays. After one large entry, no Apply returns, not even of a small entry or with a timeout.
# VerifyLeader succeeds, and LeadershipTransfer fails. The others could go on: once the leader is
# shut down, they commit a large entry.
#
# Source: checkLeaderLease in raft.go only looks at the time of each follower's last answer, and
# answers to heartbeats count (heartbeat in replication.go). Compare CommitIndex with LastIndex. If
# entries wait and CommitIndex does not grow for some seconds, shut down Raft on the leader until
# another one leads.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

type nothing struct{}

func (nothing) Apply(*raft.Log) any                 { return nil }
func (nothing) Snapshot() (raft.FSMSnapshot, error) { return nil, io.EOF }
func (nothing) Restore(r io.ReadCloser) error       { return r.Close() }

// path connects a server to the others.
type path struct {
	net.Listener
	narrow atomic.Bool // whether it loses large packets
}

func (p *path) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, err := net.DialTimeout("tcp", string(address), timeout)
	if err != nil {
		return nil, err
	}
	return &conn{Conn: c, path: p}, nil
}

// conn is a connection over a path. After a lost packet, TCP delivers nothing more.
type conn struct {
	net.Conn
	path *path
	lost bool
}

func (c *conn) Write(b []byte) (int, error) {
	c.lost = c.lost || len(b) > 1300 && c.path.narrow.Load()
	if c.lost {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// start starts a cluster of three servers.
func start() map[*raft.Raft]*path {
	var members raft.Configuration
	var paths []*path
	for range 3 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		check(err)
		paths = append(paths, &path{Listener: l})
		address := l.Addr().String()
		members.Servers = append(members.Servers,
			raft.Server{ID: raft.ServerID(address), Address: raft.ServerAddress(address)})
	}
	cluster := map[*raft.Raft]*path{}
	for i, p := range paths {
		config := raft.DefaultConfig()
		config.LocalID, config.Logger = members.Servers[i].ID, hclog.NewNullLogger()
		transport := raft.NewNetworkTransportWithLogger(p, 3, time.Second, config.Logger)
		store, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		check(raft.BootstrapCluster(config, store, store, snapshots, transport, members))
		server, err := raft.NewRaft(config, nothing{}, store, store, snapshots, transport)
		check(err)
		cluster[server] = p
	}
	return cluster
}

// waitForLeader returns the leader of a cluster.
func waitForLeader(cluster map[*raft.Raft]*path) *raft.Raft {
	for {
		for server := range cluster {
			if server.State() == raft.Leader {
				return server
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func main() {
	large, small := make([]byte, 2000), make([]byte, 10)
	cluster := start()
	leader := waitForLeader(cluster)
	fmt.Println("large entry:", leader.Apply(large, time.Second).Error())

	term := leader.CurrentTerm()
	cluster[leader].narrow.Store(true)
	results := make(chan error, 2)
	for _, entry := range [][]byte{large, small} {
		future := leader.Apply(entry, time.Second)
		go func() { results <- future.Error() }()
	}
	time.Sleep(20 * time.Second)
	fmt.Println("after 20 s on a path that loses large packets:")
	fmt.Println("- calls of Apply that returned:", len(results), "of 2")
	same := leader.State() == raft.Leader && leader.CurrentTerm() == term
	fmt.Println("- leader in the same term:", same)
	fmt.Println("- VerifyLeader:", leader.VerifyLeader().Error())
	fmt.Println("- LeadershipTransfer:", leader.LeadershipTransfer().Error())

	check(leader.Shutdown().Error())
	delete(cluster, leader)
	next := waitForLeader(cluster)
	fmt.Println("large entry on the next leader:", next.Apply(large, time.Second).Error())
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/hashicorp/raft@v1.7.3 github.com/hashicorp/go-hclog@v1.6.3 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/hashicorp/raft
output=$(go run .)
echo "$output"
expected='large entry: <nil>
after 20 s on a path that loses large packets:
- calls of Apply that returned: 0 of 2
- leader in the same term: true
- VerifyLeader: <nil>
- LeadershipTransfer: leadership transfer timeout
large entry on the next leader: <nil>'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
