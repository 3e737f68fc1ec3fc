#!/usr/bin/env bash
# Topic: Job queues and messaging
# asynq 0.26.0: a unique task that was processed in a group cannot be enqueued again for its TTL.
#
# Expected by most people: Unique keeps a second task out of the queue while an equal one waits. The
# documentation says that the next one may be enqueued once the first was processed, or after the
# TTL. So a long TTL does no harm: it is for tasks that get lost.
#
# Observed: that is so for a task of its own. If the task also has a Group, the server processes it
# with the others of the group, and Enqueue refuses the next one for the whole TTL, here a day. So
# an object that changes after the batch is not updated until tomorrow. The error is the one that
# callers ignore, because it means that the work is already planned.
#
# Source: deleteAggregationSetCmd in internal/rdb/rdb.go removes the tasks of a finished group, and
# not their unique locks. The task that replaces them does not know of these locks. In a group, use
# TaskID instead of Unique.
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
	"github.com/hibiken/asynq"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// run enqueues a unique task, has a server process it, and enqueues an equal task.
func run(name string, options ...asynq.Option) {
	redis, err := miniredis.Run()
	check(err)
	defer redis.Close()
	address := asynq.RedisClientOpt{Addr: redis.Addr()}
	client := asynq.NewClient(address)
	defer client.Close()
	enqueue := func() error {
		_, err := client.Enqueue(asynq.NewTask("update", []byte("customer 7")), options...)
		return err
	}

	check(enqueue())
	fmt.Printf("%s\n  while the task waits: %v\n", name, enqueue())
	processed := make(chan string)
	server := asynq.NewServer(address, asynq.Config{
		LogLevel:         asynq.FatalLevel,
		GroupGracePeriod: time.Second,
		GroupAggregator: asynq.GroupAggregatorFunc(func(_ string, tasks []*asynq.Task) *asynq.Task {
			return asynq.NewTask("update all", tasks[0].Payload())
		}),
	})
	check(server.Start(asynq.HandlerFunc(func(_ context.Context, task *asynq.Task) error {
		processed <- fmt.Sprintf("%s: %s", task.Type(), task.Payload())
		return nil
	})))
	fmt.Printf("  processed: %s\n", <-processed)
	server.Shutdown() // waits until the task is done
	fmt.Printf("  after that: %v\n", enqueue())
}

func main() {
	const day = 24 * time.Hour
	run("unique task", asynq.Unique(day))
	run("unique task in a group", asynq.Unique(day), asynq.Group("customers"))
	run("task with an ID in a group", asynq.TaskID("customer 7"), asynq.Group("customers"))
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/hibiken/asynq@v0.26.0 github.com/alicebob/miniredis/v2@v2.41.0 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/hibiken/asynq github.com/alicebob/miniredis/v2
output=$(go run .)
echo "$output"
expected='unique task
  while the task waits: task already exists
  processed: update: customer 7
  after that: <nil>
unique task in a group
  while the task waits: task already exists
  processed: update all: customer 7
  after that: task already exists
task with an ID in a group
  while the task waits: task ID conflicts with another task
  processed: update all: customer 7
  after that: <nil>'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
