#!/usr/bin/env bash
# Topic: Locks and leases
# redsync 4.18.1 with go-redis 9.24.0: a lock on three Redis servers is lost if one of them hangs.
#
# Expected by most people: a lock on three servers needs only two of them, so it survives every
# failure of the third. That is what the Redlock algorithm is for.
#
# Observed: one server is paused, like a frozen virtual machine. The holder renews its lock with
# Extend. That returns an error after 10 s, but the lock is valid for 8 s, so another instance takes
# it. The holder and two servers are in good order all the time. A test that stops the third server
# does not show this, because a stopped server refuses connections at once.
#
# Source: actOnPoolsAsync in mutex.go waits for the answers of all servers, even if it has enough of
# them (issue 140). Extend sets no timeout. go-redis waits for an answer for 5 s, and tries again.
# Use the option WithFailFast(true).
#
# The script needs Debian's package redis-server.
set -euo pipefail

dir=$(mktemp -d)
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"
	"os"
	"sync"
	"syscall"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis"
	adapter "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	client "github.com/redis/go-redis/v9"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// newMutex returns the lock of a new instance.
func newMutex(name string, options ...redsync.Option) *redsync.Mutex {
	var servers []redis.Pool
	for _, socket := range os.Args[1:] {
		options := &client.Options{Network: "unix", Addr: socket}
		servers = append(servers, adapter.NewPool(client.NewClient(options)))
	}
	return redsync.New(servers...).NewMutex(name, options...)
}

// renew renews a lock while another instance waits for it, and returns what both get.
func renew(holder, other *redsync.Mutex) string {
	var wait sync.WaitGroup
	var taken error
	wait.Go(func() { taken = other.Lock() })
	renewed, _ := holder.Extend()
	wait.Wait()
	return fmt.Sprintf("renewed %t, taken by another instance %t", renewed, taken == nil)
}

func main() {
	failFast := redsync.WithFailFast(true)
	standard, fast := newMutex("standard"), newMutex("fast", failFast)
	check(standard.Lock())
	check(fast.Lock())

	var pid int
	_, err := fmt.Scan(&pid)
	check(err)
	check(syscall.Kill(pid, syscall.SIGSTOP))
	var byDefault, withFailFast string
	var wait sync.WaitGroup
	wait.Go(func() { byDefault = renew(standard, newMutex("standard")) })
	wait.Go(func() { withFailFast = renew(fast, newMutex("fast", failFast)) })
	wait.Wait()
	fmt.Println("one of three servers hangs, by default:", byDefault)
	fmt.Println("one of three servers hangs, WithFailFast:", withFailFast)
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/go-redsync/redsync/v4@v4.18.1 github.com/redis/go-redis/v9@v9.24.0 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/go-redsync/redsync/v4 github.com/redis/go-redis/v9
go build -o finding .

servers=()
trap 'kill "${servers[@]}"; kill -CONT "${servers[2]}"; wait; rm -rf "$dir"' EXIT
for name in a b c; do
  redis-server --port 0 --unixsocket "$dir/$name" --save "" --logfile "$dir/$name.log" &
  servers+=("$!")
  timeout 30 sh -c "until redis-cli -s $dir/$name ping; do sleep 0.1; done" >/dev/null 2>&1
done
output=$(echo "${servers[2]}" | timeout 120 ./finding "$dir/a" "$dir/b" "$dir/c")
echo "$output"
expected='one of three servers hangs, by default: renewed false, taken by another instance true
one of three servers hangs, WithFailFast: renewed true, taken by another instance false'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
