#!/usr/bin/env bash
# Topic: Scheduled jobs
# robfig/cron 3.0.1: a job that panics once never runs again.
#
# Expected by most people: Recover logs a panic, so that the job runs again at its next time.
# SkipIfStillRunning only skips a run that would overlap with the one before.
#
# Observed: a job runs each hour with Recover and SkipIfStillRunning, in this order. Its third run
# meets a nil pointer. That was the last run: all later ones are skipped until the process restarts.
# cron.DefaultLogger shows the panic, but not the skipped runs. With the wrappers the other way
# round, or with DelayIfStillRunning, the job goes on.
#
# Source: SkipIfStillRunning in chain.go takes a token before a run, and puts it back after that
# without defer, so a panic leaves it out (issue 366). The correction was merged in 2021, and is in
# no release. Write SkipIfStillRunning before Recover.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >cron_test.go <<'GO'
package finding

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/robfig/cron/v3"
)

// runs returns how often an hourly job runs in a week, if its third run panics.
func runs(t *testing.T, wrappers ...cron.JobWrapper) (runs int) {
	synctest.Test(t, func(t *testing.T) {
		c := cron.New(cron.WithChain(wrappers...))
		_, err := c.AddFunc("@hourly", func() {
			runs++
			if runs == 3 {
				var config *struct{ name string }
				fmt.Println(config.name)
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		c.Start()
		time.Sleep(7 * 24 * time.Hour)
		<-c.Stop().Done()
	})
	return runs
}

func TestPanic(t *testing.T) {
	recovers := cron.Recover(cron.DiscardLogger)
	skip := cron.SkipIfStillRunning(cron.DiscardLogger)
	delay := cron.DelayIfStillRunning(cron.DiscardLogger)
	fmt.Println("runs in a week with Recover:", runs(t, recovers))
	fmt.Println("runs in a week with Recover, DelayIfStillRunning:", runs(t, recovers, delay))
	fmt.Println("runs in a week with SkipIfStillRunning, Recover:", runs(t, skip, recovers))
	fmt.Println("runs in a week with Recover, SkipIfStillRunning:", runs(t, recovers, skip))
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/robfig/cron/v3@v3.0.1 >/dev/null 2>&1
go list -m github.com/robfig/cron/v3
output=$(go test -vet=off -count=1 -v . | grep runs) || { go test -vet=off .; exit 1; }
echo "$output"
expected='runs in a week with Recover: 168
runs in a week with Recover, DelayIfStillRunning: 168
runs in a week with SkipIfStillRunning, Recover: 168
runs in a week with Recover, SkipIfStillRunning: 3'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
