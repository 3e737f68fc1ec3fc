#!/usr/bin/env bash
# Topic: Locks and leases
# go-zookeeper/zk 1.0.4: a process that lost its lock in an outage can never take that lock again.
#
# Expected by most people: if ZooKeeper cannot be reached for a while, the session expires, and
# another process gets the lock. The connection makes a new session by itself later. The first
# process then calls Unlock and Lock, and waits for its turn again.
#
# Observed: Unlock fails, because the node of the lock is gone. Lock fails, because it takes the
# lock for held. Both go on to fail while the lock is free, until the process restarts. Once each
# process has had such an outage, nobody takes the lock any more.
#
# Source: Unlock in lock.go returns the error of Delete, and forgets the lock only if there is none.
# After an error of Unlock, make a new lock with NewLock.
#
# The script needs Debian's package zookeeper (3.8).
set -euo pipefail

version=v1.0.4
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// startServer starts ZooKeeper on a free port, and returns its address and a function to stop it.
func startServer() (address string, stop func()) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	address = listener.Addr().String()
	check(listener.Close())
	_, port, err := net.SplitHostPort(address)
	check(err)
	config := "tickTime=200\ndataDir=data\nadmin.enableServer=false\n" +
		"clientPortAddress=127.0.0.1\nclientPort=" + port + "\n"
	check(os.WriteFile("zoo.cfg", []byte(config), 0o600))
	server := exec.Command("java", "-Xmx64m", "-cp", "/usr/share/java/zookeeper.jar",
		"org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg")
	check(server.Start())
	return address, func() {
		server.Process.Kill()
		server.Wait()
	}
}

type silent struct{}

func (silent) Printf(string, ...any) {}

// network is one client's way to the server. It can be cut.
type network struct {
	sync.Mutex
	cut  bool
	conn net.Conn
}

func (n *network) dial(kind, address string, timeout time.Duration) (net.Conn, error) {
	n.Lock()
	defer n.Unlock()
	if n.cut {
		return nil, errors.New("no route")
	}
	var err error
	n.conn, err = net.DialTimeout(kind, address, timeout)
	return n.conn, err
}

func (n *network) set(cut bool) {
	n.Lock()
	defer n.Unlock()
	n.cut = cut
	if cut {
		n.conn.Close()
	}
}

func newLock(address string, n *network) *zk.Lock {
	conn, events, err := zk.Connect([]string{address}, time.Second, zk.WithDialer(n.dial),
		zk.WithLogger(silent{}))
	check(err)
	for event := range events {
		if event.State == zk.StateHasSession {
			break
		}
	}
	return zk.NewLock(conn, "/job", zk.WorldACL(zk.PermAll))
}

func main() {
	address, stop := startServer()
	defer stop()
	var network1, network2 network
	first, second := newLock(address, &network1), newLock(address, &network2)
	fmt.Println("first takes the lock:", first.Lock())
	network1.set(true)
	fmt.Println("first is cut off, second takes the lock:", second.Lock())
	fmt.Println("second releases it:", second.Unlock())
	network1.set(false)
	time.Sleep(5 * time.Second) // the connection makes a new session
	fmt.Println("first is back, and releases the lock:", first.Unlock())
	fmt.Println("first takes the lock:", first.Lock())
	fmt.Println("second takes the lock:", second.Lock())
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/go-zookeeper/zk@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "go-zookeeper/zk $version"
output=$(go run .)
echo "$output"
expected='first takes the lock: <nil>
first is cut off, second takes the lock: <nil>
second releases it: <nil>
first is back, and releases the lock: zk: node does not exist
first takes the lock: zk: trying to acquire a lock twice
second takes the lock: <nil>'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
