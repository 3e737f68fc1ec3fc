#!/usr/bin/env bash
# Topic: Locks and leases
# rueidis 1.0.80: WAIT counts replicas that have not received the preceding write.
#
# Expected by most people: after SET has taken a lock, WAIT returns the number of replicas that
# have the lock. If it returns 1, the lock survives a failover to that replica.
#
# Observed: if SET and WAIT are two calls of Do, WAIT does not cover the SET before it. After the
# replica is cut off, WAIT returns 1 for the first new lock, at once and without an error. A
# failover loses this lock. If both commands are in one DoMulti, WAIT returns 0 after its timeout.
#
# Source: Do of the type mux in mux.go sends blocking commands, such as WAIT, over a separate
# connection. Redis waits for the writes up to the last command of the same connection, which is
# the previous WAIT. Use DoMulti, or a dedicated client.
#
# The script needs Debian's package redis-server (7.0).
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/redis/rueidis"
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// waitFor waits until the condition is met.
func waitFor(condition func() bool) {
	for range 100 {
		if condition() {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	panic("waited for 10 s")
}

// startRedis starts a server at a Unix socket, and returns a client and a function to stop it.
func startRedis(socket string, options ...string) (client rueidis.Client, stop func()) {
	options = append([]string{"--port", "0", "--unixsocket", socket, "--save", ""}, options...)
	server := exec.Command("redis-server", options...)
	check(server.Start())
	dial := func(_ context.Context, _ string, dialer *net.Dialer, _ *tls.Config) (net.Conn, error) {
		return dialer.Dial("unix", socket)
	}
	waitFor(func() (ok bool) {
		var err error
		client, err = rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{socket}, DialCtxFn: dial})
		return err == nil
	})
	return client, func() {
		client.Close()
		server.Process.Kill()
		server.Wait()
	}
}

// A link carries the data of the primary server to its replica, but for the time that it is locked.
type link struct{ sync.Mutex }

func (l *link) serve(listener net.Listener) {
	for {
		replica, err := listener.Accept()
		check(err)
		primary, err := net.Dial("unix", "primary.sock")
		check(err)
		go io.Copy(primary, replica)
		go func() {
			data := make([]byte, 4096)
			for {
				n, err := primary.Read(data)
				if err != nil {
					return
				}
				l.Lock()
				replica.Write(data[:n])
				l.Unlock()
			}
		}()
	}
}

func main() {
	primary, stop := startRedis("primary.sock")
	defer stop()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	var network link
	go network.serve(listener)
	_, port, err := net.SplitHostPort(listener.Addr().String())
	check(err)
	replica, stop := startRedis("replica.sock", "--replicaof", "127.0.0.1 "+port)
	defer stop()
	waitFor(func() bool {
		info, err := primary.Do(ctx, primary.B().Info().Section("replication").Build()).ToString()
		check(err)
		return strings.Contains(info, "state=online")
	})

	exists := func(name string) bool {
		count, err := replica.Do(ctx, replica.B().Exists().Key(name).Build()).AsInt64()
		check(err)
		return count == 1
	}
	for _, method := range []string{"Do", "DoMulti"} {
		for _, state := range []string{"connected", "cut off"} {
			if state == "cut off" {
				network.Lock()
			}
			lock := method + ", replica " + state
			set := primary.B().Set().Key(lock).Value("me").Nx().PxMilliseconds(60_000).Build()
			wait := primary.B().Wait().Numreplicas(1).Timeout(1000).Build()
			var copies rueidis.RedisResult
			if method == "Do" {
				check(primary.Do(ctx, set).Error())
				copies = primary.Do(ctx, wait)
			} else {
				copies = primary.DoMulti(ctx, set, wait)[1]
			}
			n, err := copies.AsInt64()
			check(err)
			fmt.Printf("%s: WAIT returns %d, the replica has the lock: %t\n", lock, n, exists(lock))
		}
		network.Unlock()
		waitFor(func() bool { return exists(method + ", replica cut off") })
	}
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/redis/rueidis@v1.0.80 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/redis/rueidis
redis-server --version
output=$(go run .)
echo "$output"
expected='Do, replica connected: WAIT returns 1, the replica has the lock: true
Do, replica cut off: WAIT returns 1, the replica has the lock: false
DoMulti, replica connected: WAIT returns 1, the replica has the lock: true
DoMulti, replica cut off: WAIT returns 0, the replica has the lock: false'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
