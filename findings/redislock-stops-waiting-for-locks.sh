#!/usr/bin/env bash
# Topic: Locks and leases
# redislock 0.9.4: after its first ten retries, a process never waits for a lock again.
#
# Expected by most people: with the RetryStrategy LimitRetry(LinearBackoff(time), 10), each call of
# Obtain tries up to ten times more before it gives up.
#
# Observed: a service keeps its options in a variable, and passes them to each call. All calls
# together get ten retries. After that, Obtain gives up at once if the lock is taken, until the
# process restarts. So a job that used to wait for a moment is not done. That begins hours or days
# after the start, so tests do not show it.
#
# Source: LimitRetry in redislock.go returns an object that counts the retries, and nothing resets
# it. ExponentialBackoff counts in the same way, so later calls begin with the longest pause. Create
# a new strategy for each call.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"context"
	"fmt"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// client counts the attempts to get a lock.
type client struct {
	*redis.Client
	attempts int
}

func (c *client) EvalSha(ctx context.Context, sha string, keys []string, args ...any) *redis.Cmd {
	c.attempts++
	return c.Client.EvalSha(ctx, sha, keys, args...)
}

func newOptions() *redislock.Options {
	pause := redislock.LinearBackoff(10 * time.Millisecond)
	return &redislock.Options{RetryStrategy: redislock.LimitRetry(pause, 10)}
}

func main() {
	ctx := context.Background()
	server, err := miniredis.Run()
	check(err)
	client := &client{Client: redis.NewClient(&redis.Options{Addr: server.Addr()})}
	_, err = redislock.Obtain(ctx, client, "job", time.Hour, nil)
	check(err)

	// attempts asks for the taken lock, and returns the number of attempts.
	attempts := func(options *redislock.Options) int {
		client.attempts = 0
		_, err := redislock.Obtain(ctx, client, "job", time.Hour, options)
		if err != redislock.ErrNotObtained {
			panic(err)
		}
		return client.attempts
	}
	fmt.Println("attempts of three calls with options of their own:",
		attempts(newOptions()), attempts(newOptions()), attempts(newOptions()))
	options := newOptions()
	fmt.Println("attempts of three calls with the same options:",
		attempts(options), attempts(options), attempts(options))
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/bsm/redislock@v0.9.4 github.com/redis/go-redis/v9@v9.24.0 \
  github.com/alicebob/miniredis/v2@v2.41.0 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/bsm/redislock github.com/redis/go-redis/v9 github.com/alicebob/miniredis/v2
output=$(go run .)
echo "$output"
expected='attempts of three calls with options of their own: 11 11 11
attempts of three calls with the same options: 11 1 1'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
