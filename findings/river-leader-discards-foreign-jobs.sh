#!/usr/bin/env bash
# Topic: Job queues and messaging
# River 0.51.2: a job whose process dies is discarded if the leader has no worker for it.
#
# Expected by most people: if a process dies during a job, River rescues the job after an hour, and
# retries it up to 25 times. That holds for services that share the tables and have separate
# queues, too.
#
# Observed: the job is discarded after its first attempt, and only the leader logs it. If the
# leader has a worker for this kind of job, the job is retried. So a test with one service does not
# show it. For the same reason, a healthy job that runs for more than an hour is discarded while it
# runs.
#
# Source: the leader rescues the jobs of all queues. makeRetryDecision in
# internal/maintenance/job_rescuer.go discards jobs whose kind is not registered at the leader
# (issue 1105). Use one schema per service, or register all workers in each client that can lead.
#
# The script needs Debian's package postgresql-15, and runs as root.
set -euo pipefail

version=v0.51.2
bin=/usr/lib/postgresql/15/bin
dir=$(mktemp -d)
server() { runuser -u postgres -- "$bin/pg_ctl" -D "$dir/data" -l "$dir/log" -w -s "$@"; }
trap 'server -m immediate stop; rm -rf "$dir"' EXIT
chown postgres "$dir"
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
	"github.com/riverqueue/river/rivertype"
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

type mail struct{}

func (mail) Kind() string { return "mail" }

type invoice struct{}

func (invoice) Kind() string { return "invoice" }

// work is a worker that needs a long time for each job.
func work[T river.JobArgs](context.Context, *river.Job[T]) error {
	select {}
}

// start starts a service that works on a queue of its own.
func start(database, queue string, workers *river.Workers) *river.Client[pgx.Tx] {
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE")+" dbname="+database)
	check(err)
	migrator, err := rivermigrate.New(riverpgxv5.New(pool), nil)
	check(err)
	_, err = migrator.Migrate(ctx, rivermigrate.DirectionUp, nil)
	check(err)
	client, err := river.NewClient(riverpgxv5.New(pool), &river.Config{
		Queues:               map[string]river.QueueConfig{queue: {MaxWorkers: 1}},
		Workers:              workers,
		JobTimeout:           time.Second,
		RescueStuckJobsAfter: 2 * time.Second, // instead of an hour
		Logger:               slog.New(slog.NewTextHandler(io.Discard, nil)),
	})
	check(err)
	check(client.Start(ctx))
	return client
}

// run kills the invoice service during a job, and returns the job's state after that.
func run(database string, leader *river.Workers) rivertype.JobState {
	client := start(database, "mail", leader) // leads, because it is the first
	time.Sleep(3 * time.Second)
	service := exec.Command(os.Args[0], database)
	check(service.Start())
	for killed := false; ; time.Sleep(100 * time.Millisecond) {
		job, err := client.JobGet(ctx, 1)
		if errors.Is(err, river.ErrNotFound) {
			continue
		}
		check(err)
		if job.State == rivertype.JobStateRunning && !killed {
			check(service.Process.Kill())
			service.Wait()
			killed = true
		} else if killed && job.State != rivertype.JobStateRunning {
			return job.State
		}
	}
}

func main() {
	invoices := river.NewWorkers()
	river.AddWorker(invoices, river.WorkFunc(work[invoice]))
	if len(os.Args) > 1 {
		client := start(os.Args[1], "invoice", invoices)
		_, err := client.Insert(ctx, invoice{}, &river.InsertOpts{Queue: "invoice"})
		check(err)
		select {}
	}
	mails := river.NewWorkers()
	river.AddWorker(mails, river.WorkFunc(work[mail]))
	both := river.NewWorkers()
	river.AddWorker(both, river.WorkFunc(work[mail]))
	river.AddWorker(both, river.WorkFunc(work[invoice]))

	var own, other rivertype.JobState
	var group sync.WaitGroup
	group.Go(func() { own = run("own", both) })
	group.Go(func() { other = run("other", mails) })
	group.Wait()
	fmt.Println("the leader has a worker for the job:", own)
	fmt.Println("the leader has no worker for the job:", other)
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/riverqueue/river@$version" "github.com/riverqueue/river/riverdriver/riverpgxv5@$version" \
  >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go build -o service .
runuser -u postgres -- "$bin/initdb" -D "$dir/data" -A trust --no-sync >/dev/null
server -o "-k $dir -c listen_addresses= -c fsync=off" start
"$bin/createdb" -h "$dir" -U postgres own
"$bin/createdb" -h "$dir" -U postgres other
echo "River $version"
output=$(DATABASE="host=$dir user=postgres" timeout 120 ./service)
echo "$output"
expected='the leader has a worker for the job: retryable
the leader has no worker for the job: discarded'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
