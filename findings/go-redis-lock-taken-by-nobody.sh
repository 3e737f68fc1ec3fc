#!/usr/bin/env bash
# Topic: Locks and leases
# go-redis 9.24.0: after one lost answer, a lock is taken and each instance believes another has it.
#
# Expected by most people: SetNX returns true to the one instance that takes the lock, and false to
# the others. If the connection breaks, it returns an error. So with a lock for each day, a daily
# job runs on exactly one instance, or somebody sees an error.
#
# Observed: the connection breaks after Redis has set the key, and before its answer arrives. SetNX
# returns false and no error, although this instance has taken the lock. All others get false as
# well. The job runs nowhere, and nothing is logged.
#
# Source: go-redis sends a command again after a broken connection, three times by default
# (MaxRetries), also if Redis may have run it. The second SetNX then finds the key of the first
# (issue 2985). Use a client with MaxRetries: -1 for locks, or read the key after false, and compare
# its value with your own.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// connection breaks when the next answer arrives, if breaks is set.
type connection struct {
	net.Conn
	breaks *bool
	broken bool
}

func (c *connection) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if *c.breaks {
		*c.breaks, c.broken = false, true
		c.Close()
	}
	if c.broken {
		return 0, io.EOF
	}
	return n, err
}

// run has three instances take one lock. The first loses the answer.
func run(server *miniredis.Miniredis, lock string, maxRetries int) {
	for _, instance := range []string{"first", "second", "third"} {
		breaks := false
		client := redis.NewClient(&redis.Options{
			Addr:       server.Addr(),
			MaxRetries: maxRetries,
			Dialer: func(ctx context.Context, network, address string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, network, address)
				return &connection{Conn: conn, breaks: &breaks}, err
			},
		})
		check(client.Ping(ctx).Err())
		breaks = instance == "first"
		taken, err := client.SetNX(ctx, lock, instance, 24*time.Hour).Result()
		fmt.Printf("  %s: taken %v, error %v\n", instance, taken, err)
		check(client.Close())
	}
	holder, err := server.Get(lock)
	check(err)
	fmt.Println("  holder in Redis:", holder)
}

func main() {
	server, err := miniredis.Run()
	check(err)
	defer server.Close()
	fmt.Println("default")
	run(server, "monday", 0)
	fmt.Println("MaxRetries: -1")
	run(server, "tuesday", -1)
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/redis/go-redis/v9@v9.24.0 github.com/alicebob/miniredis/v2@v2.41.0 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/redis/go-redis/v9 github.com/alicebob/miniredis/v2
output=$(go run .)
echo "$output"
expected='default
  first: taken false, error <nil>
  second: taken false, error <nil>
  third: taken false, error <nil>
  holder in Redis: first
MaxRetries: -1
  first: taken false, error EOF
  second: taken false, error <nil>
  third: taken false, error <nil>
  holder in Redis: first'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
