#!/usr/bin/env bash
# Topic: Locks and leases
# go-redis 9.24.0 with client-side caching: a lock seems taken long after its holder has died.
#
# Expected by most people: Redis tells the client of each change, so a cached value is a few
# milliseconds old at most. If a lock expires, the processes that wait for it see that at once.
#
# Observed: that is so in a test. If the server also keeps a million sessions, which expire later,
# the waiting processes go on reading the name of the dead holder. With 300,000 sessions, that took
# eleven minutes. One read without the cache ends it for all of them.
#
# Source: the cache in local_cache.go does not know when a key expires. It waits for a message, and
# Redis sends that when it deletes the key (issue 6833 of Redis). Redis deletes an expired key when
# a client reads it, but cached reads do not reach the server. Otherwise activeExpireCycle in
# expire.c has to find the key, and it looks at 20 keys ten times a second. Read locks with
# redis.WithoutCache(ctx), or set MaxStaleness.
#
# The script needs Debian's package redis-server.
set -euo pipefail

dir=$(mktemp -d)
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func newClient(cache *redis.ClientSideCacheConfig) *redis.Client {
	return redis.NewClient(&redis.Options{
		Network: "unix", Addr: os.Args[1], ClientSideCacheConfig: cache,
	})
}

func holder(ctx context.Context, client *redis.Client) string {
	name, err := client.Get(ctx, "lock").Result()
	if errors.Is(err, redis.Nil) {
		return "nobody"
	}
	check(err)
	return name
}

// run lets a process die with a lock, and prints the holder that a waiting process sees.
func run(client *redis.Client) {
	waiting := newClient(&redis.ClientSideCacheConfig{})
	defer waiting.Close()
	check(client.SetNX(ctx, "lock", "a dead process", 3*time.Second).Err())
	fmt.Println("  at first:", holder(ctx, waiting))
	for range 13 {
		time.Sleep(time.Second)
		holder(ctx, waiting)
	}
	fmt.Println("  10 s after the lock has expired:", holder(ctx, waiting))
	fmt.Println("  read without the cache:", holder(redis.WithoutCache(ctx), waiting))
	time.Sleep(time.Second)
	fmt.Println("  read with the cache after that:", holder(ctx, waiting))
}

func main() {
	client := newClient(nil)
	fmt.Println("a server with a lock:")
	run(client)
	const addSessions = `
		for i = 1, 1000000 do redis.call("SET", "session" .. i, "", "EX", 86400) end
		return "OK"`
	check(client.Eval(ctx, addSessions, nil).Err())
	fmt.Println("a server with a lock and a million sessions:")
	run(client)
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/redis/go-redis/v9@v9.24.0 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/redis/go-redis/v9
redis-server --version
go build -o finding .

redis-server --port 0 --unixsocket "$dir/redis" --save "" >log &
trap 'kill "$!"; wait; rm -rf "$dir"' EXIT
timeout 30 sh -c 'until redis-cli -s redis ping; do sleep 0.1; done' >/dev/null 2>&1
output=$(./finding "$dir/redis")
echo "$output"
expected='a server with a lock:
  at first: a dead process
  10 s after the lock has expired: nobody
  read without the cache: nobody
  read with the cache after that: nobody
a server with a lock and a million sessions:
  at first: a dead process
  10 s after the lock has expired: a dead process
  read without the cache: nobody
  read with the cache after that: nobody'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
