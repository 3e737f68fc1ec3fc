#!/usr/bin/env bash
# Topic: Scheduled jobs
# go-quartz 0.15.2: with blocking execution, two of four nightly jobs never run.
#
# Expected by most people: WithBlockingExecution runs the jobs one after the other. If four jobs
# are due at midnight, and each takes one second, the last job starts three seconds late.
#
# Observed: in one year, two jobs run every other night, and the other two never run. There is no
# error, and no log output by default. Without the option, all four jobs run every night.
#
# Source: validateJob in quartz/scheduler.go skips a job that is more than 100 ms late, even if the
# scheduler itself was busy with another job. Set WithOutdatedThreshold to more than the total
# duration of all jobs.
set -euo pipefail

version=v0.15.2
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >nights_test.go <<'GO'
package finding

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/reugn/go-quartz/job"
	"github.com/reugn/go-quartz/quartz"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run lets a scheduler with four nightly jobs run for a year, and prints how often each job has run.
func run(t *testing.T, name string, options ...quartz.SchedulerOpt) {
	synctest.Test(t, func(t *testing.T) {
		scheduler, err := quartz.NewStdScheduler(options...)
		check(t, err)
		scheduler.Start(context.Background())
		var runs [4]int
		for i := range runs {
			midnight, err := quartz.NewCronTrigger("0 0 0 * * *")
			check(t, err)
			work := job.NewFunctionJob(func(context.Context) (any, error) {
				runs[i]++
				time.Sleep(time.Second)
				return nil, nil
			})
			key := quartz.NewJobKey(fmt.Sprint("job ", i))
			check(t, scheduler.ScheduleJob(quartz.NewJobDetail(work, key), midnight))
		}
		time.Sleep(365*24*time.Hour + time.Minute)
		scheduler.Stop()
		scheduler.Wait(context.Background())
		fmt.Printf("%s: runs in a year %v\n", name, runs)
	})
}

func TestNights(t *testing.T) {
	run(t, "usual execution")
	run(t, "blocking execution", quartz.WithBlockingExecution())
	run(t, "blocking execution, threshold of a minute", quartz.WithBlockingExecution(),
		quartz.WithOutdatedThreshold(time.Minute))
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/reugn/go-quartz@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "go-quartz $version"
output=$(go test -vet=off -count=1 -v . | grep year) || { go test -vet=off .; exit 1; }
echo "$output"
expected='usual execution: runs in a year [365 365 365 365]
blocking execution: runs in a year [183 182 0 0]
blocking execution, threshold of a minute: runs in a year [365 365 365 365]'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
