#!/usr/bin/env bash
# Topic: Locks and leases
# kazoo 2.8.0 and go-zookeeper/zk 1.0.4: Python takes a ZooKeeper lock that Go holds, and not the
# other way round.
#
# Expected by most people: both libraries implement the lock recipe of ZooKeeper's documentation. So
# a Python and a Go process that take the lock of the same path exclude each other. A test confirms
# that: Python takes the lock, and Go waits until Python releases it.
#
# Observed: if Go holds the lock, Python takes it as well, at once and without an error. It is the
# same node in ZooKeeper, and both have a child there.
#
# Source: Go names its children lock-, and Python __lock__. parseSeq in lock.go of the Go library
# understands both names. Lock in kazoo/recipe/lock.py looks only at its own, unless it is told
# others. Give it extra_lock_patterns=["lock-"]. Apache Curator for Java uses lock- as well.
#
# The script needs Debian's packages zookeeper (3.8) and python3-kazoo.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >take.py <<'PY'
import sys
from kazoo.client import KazooClient

client = KazooClient(hosts=sys.argv[1])
client.start()
lock = client.Lock("/job", extra_lock_patterns=sys.argv[2:])
print(lock.acquire(blocking=False), flush=True)
sys.stdin.read()  # holds the lock until the input ends
client.stop()
PY
cat >main.go <<'GO'
package main

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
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
	config := "dataDir=data\nadmin.enableServer=false\nclientPortAddress=127.0.0.1\nclientPort=" + port
	check(os.WriteFile("zoo.cfg", []byte(config), 0o600))
	server := exec.Command("java", "-Xmx64m", "-cp", "/usr/share/java/zookeeper.jar",
		"org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg")
	check(server.Start())
	return address, func() {
		server.Process.Kill()
		server.Wait()
	}
}

// python tries to take the lock without waiting, prints the result, and holds the lock until stop.
func python(arguments ...string) (stop func()) {
	process := exec.Command("/usr/bin/python3", append([]string{"take.py"}, arguments...)...)
	process.Stderr = os.Stderr
	input, err := process.StdinPipe()
	check(err)
	output, err := process.StdoutPipe()
	check(err)
	check(process.Start())
	line, err := bufio.NewReader(output).ReadString('\n')
	check(err)
	fmt.Print(line)
	return func() {
		check(input.Close())
		check(process.Wait())
	}
}

type silent struct{}

func (silent) Printf(string, ...any) {}

func main() {
	address, stopServer := startServer()
	defer stopServer()
	conn, events, err := zk.Connect([]string{address}, 10*time.Second, zk.WithLogger(silent{}))
	check(err)
	defer conn.Close()
	for event := range events {
		if event.State == zk.StateHasSession {
			break
		}
	}

	fmt.Print("Python takes the lock: ")
	release := python(address)
	taken := make(chan error)
	go func() { taken <- zk.NewLock(conn, "/job", zk.WorldACL(zk.PermAll)).Lock() }()
	select {
	case err := <-taken:
		fmt.Println("Go takes it as well:", err)
		return
	case <-time.After(3 * time.Second):
		fmt.Println("Go waits")
	}
	release()
	fmt.Println("Python releases the lock, and Go takes it:", <-taken)
	fmt.Print("Python takes it as well: ")
	python(address)()
	fmt.Print("Python with extra_lock_patterns takes it as well: ")
	python(address, "lock-")()
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/go-zookeeper/zk@v1.0.4 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/go-zookeeper/zk
dpkg-query --show python3-kazoo zookeeper
output=$(go run .)
echo "$output"
expected='Python takes the lock: True
Go waits
Python releases the lock, and Go takes it: <nil>
Python takes it as well: True
Python with extra_lock_patterns takes it as well: False'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
