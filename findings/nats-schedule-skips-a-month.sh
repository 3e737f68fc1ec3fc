#!/usr/bin/env bash
# Topic: Scheduled jobs
# nats-server 2.15.3: a monthly schedule skips a month if the clocks change at midnight before it.
#
# Expected by most people: a schedule with a time zone loses a run only if its time of day does not
# exist, on the one day when the clocks go forward. So a job on the first of the month, or on
# Monday at six, runs each time.
#
# Observed: in Egypt, Lebanon, Chile, Cuba and the Azores the clocks go forward at midnight. A
# monthly job at midnight in Cairo runs on April 1 and then on June 1. A job on Mondays at six in
# Santiago skips the week after the change. Where the clocks change later in the night, as in
# Berlin, nothing is skipped. There is no error. Only the header Nats-Schedule-Next shows the gap.
#
# Source: parseCron in server/cron.go steps from midnight to midnight. Where a midnight is missing,
# it gets to another hour, and stays there. So it passes midnight of the day that it looks for. The
# code comes from robfig/cron, which corrects the hour. Use schedules in UTC, the default.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >schedule_test.go <<'GO'
package finding

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/robfig/cron/v3"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// nextRun starts a server in fake time, shortly before the given run of a schedule. It returns the
// time that the server announces for the run after that.
func nextRun(t *testing.T, pattern string, run time.Time) (next time.Time) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(run.Add(-time.Second)))
		server, err := server.NewServer(&server.Options{
			DontListen: true, JetStream: true, StoreDir: t.TempDir(), NoLog: true, NoSigs: true,
		})
		check(t, err)
		server.Start()
		defer server.WaitForShutdown()
		defer server.Shutdown()
		conn, err := nats.Connect("", nats.InProcessServer(server))
		check(t, err)
		defer conn.Close()
		js, err := jetstream.New(conn)
		check(t, err)
		stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
			Name: "jobs", Subjects: []string{"schedule", "job"}, AllowMsgSchedules: true,
		})
		check(t, err)
		schedule := nats.NewMsg("schedule")
		schedule.Header.Set("Nats-Schedule", pattern)
		schedule.Header.Set("Nats-Schedule-Time-Zone", run.Location().String())
		schedule.Header.Set("Nats-Schedule-Target", "job")
		_, err = js.PublishMsg(t.Context(), schedule)
		check(t, err)
		time.Sleep(5 * time.Second)
		job, err := stream.GetLastMsgForSubject(t.Context(), "job")
		check(t, err)
		next, err = time.Parse(time.RFC3339, job.Header.Get("Nats-Schedule-Next"))
		check(t, err)
	})
	return next.In(run.Location())
}

func TestSchedule(t *testing.T) {
	const first, monday = "0 0 0 1 * *", "0 0 6 * * MON"
	parser := cron.NewParser(cron.Second | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow)
	for _, test := range []struct{ pattern, zone, run string }{
		{first, "Europe/Berlin", "2026-03-01 00:00"},
		{first, "Africa/Cairo", "2026-04-01 00:00"},
		{monday, "Europe/Berlin", "2026-03-23 06:00"},
		{monday, "America/Santiago", "2026-08-31 06:00"},
	} {
		zone, err := time.LoadLocation(test.zone)
		check(t, err)
		run, err := time.ParseInLocation("2006-01-02 15:04", test.run, zone)
		check(t, err)
		schedule, err := parser.Parse(test.pattern)
		check(t, err)
		const day = "Jan 2"
		fmt.Printf("%s in %s: %s, next %s, with robfig/cron %s\n", test.pattern, test.zone,
			run.Format(day), nextRun(t, test.pattern, run).Format(day), schedule.Next(run).Format(day))
	}
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/nats-io/nats-server/v2@v2.15.3 github.com/nats-io/nats.go@v1.56.0 \
  github.com/robfig/cron/v3@v3.0.1 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/nats-io/nats-server/v2 github.com/nats-io/nats.go github.com/robfig/cron/v3
output=$(go test -vet=off -count=1 -v . | grep next) || { go test -vet=off .; exit 1; }
echo "$output"
expected='0 0 0 1 * * in Europe/Berlin: Mar 1, next Apr 1, with robfig/cron Apr 1
0 0 0 1 * * in Africa/Cairo: Apr 1, next Jun 1, with robfig/cron May 1
0 0 6 * * MON in Europe/Berlin: Mar 23, next Mar 30, with robfig/cron Mar 30
0 0 6 * * MON in America/Santiago: Aug 31, next Sep 14, with robfig/cron Sep 7'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
