#!/usr/bin/env bash
# Topic: Locks and leases
# valkeyrie 1.0.0 with kvtools/redis 1.2.1: every lock is lost after a third of its TTL.
#
# Expected by most people: the store renews a lock until Unlock. The channel of Lock closes only if
# something takes the lock away.
#
# Observed, with one process and a healthy Redis: the first renewal fails, and the channel closes.
# With the default TTL of 60 s that is after 20 s. An Unlock before that returns an error, and the lock
# stays taken until its TTL has passed. A test that only takes a lock passes.
#
# Source: New in redis.go stores values with RawCodec. Renewals and Unlock run the script in lua.go,
# which expects the JSON of JSONCodec. Create the store with redis.NewWithCodec and JSONCodec.
#
# The script needs Debian's package redis-server.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/kvtools/redis"
	"github.com/kvtools/valkeyrie"
	"github.com/kvtools/valkeyrie/store"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

var (
	ctx     = context.Background()
	servers = os.Args[1:]
)

// take takes a lock with a TTL of 6 s.
func take(s store.Store, name string) (store.Locker, <-chan struct{}) {
	lock, err := s.NewLock(ctx, name, &store.LockOptions{TTL: 6 * time.Second})
	check(err)
	lost, err := lock.Lock(ctx)
	check(err)
	return lock, lost
}

func try(name string, s store.Store) {
	short, _ := take(s, "short")
	err := short.Unlock(ctx)
	taken, err2 := s.Exists(ctx, "short", nil)
	check(err2)
	fmt.Printf("%s, Unlock at once: error %v, still taken %v\n", name, err != nil, taken)

	start := time.Now()
	_, lost := take(s, "long")
	select {
	case <-lost:
		fmt.Printf("%s, no Unlock: lost after %v\n", name, time.Since(start).Round(time.Second))
	case <-time.After(15 * time.Second):
		fmt.Printf("%s, no Unlock: held for 15s\n", name)
	}
}

func main() {
	s, err := valkeyrie.NewStore(ctx, redis.StoreName, servers, nil)
	check(err)
	try("default", s)
	s, err = redis.NewWithCodec(ctx, servers, nil, redis.JSONCodec{})
	check(err)
	try("JSONCodec", s)
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/kvtools/valkeyrie@v1.0.0 github.com/kvtools/redis@v1.2.1 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go build -o finding .
go list -m github.com/kvtools/valkeyrie github.com/kvtools/redis
redis-server --version
redis-server --port 0 --unixsocket "$dir/redis" --save "" >log &
trap 'kill "$!"; wait; rm -rf "$dir"' EXIT
timeout 30 sh -c 'until redis-cli -s redis ping; do sleep 0.1; done' >/dev/null 2>&1
output=$(./finding "$dir/redis")
echo "$output"
expected='default, Unlock at once: error true, still taken true
default, no Unlock: lost after 2s
JSONCodec, Unlock at once: error false, still taken false
JSONCodec, no Unlock: held for 15s'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
