#!/usr/bin/env bash
# Topic: Scheduled jobs
# gronx 1.20.4: on the morning after summer time has ended, a daily job has no previous run.
#
# Expected by most people: PrevTickBefore returns the latest time of a schedule. For a job of every
# noon, that is yesterday at 12:00 until it is noon again. NextTickAfter answers on that day, too.
#
# Observed: on the Sunday on which Berlin sets its clocks back, PrevTickBefore returns an error from
# the repeated hour until noon. A program that asks "which run did this machine miss?" after its
# start then finds none. The days before and after are right, and so is the day in spring.
#
# Source: bumpReverse in prev.go goes back by an hour and then builds the time from its fields. In
# the repeated hour that leads to where it began, so the search does not advance. bump, for
# the next time, has a check for this. Compute in UTC with the fields of the clock on the wall.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"
	"time"
	_ "time/tzdata"

	"github.com/adhocore/gronx"
)

func main() {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		panic(err)
	}
	for _, day := range []time.Time{
		time.Date(2026, time.March, 29, 11, 30, 0, 0, berlin),
		time.Date(2026, time.October, 24, 11, 30, 0, 0, berlin),
		time.Date(2026, time.October, 25, 11, 30, 0, 0, berlin),
		time.Date(2026, time.October, 26, 11, 30, 0, 0, berlin),
	} {
		answer := ""
		if last, err := gronx.PrevTickBefore("0 12 * * *", day, true); err != nil {
			answer = "error: " + err.Error()
		} else {
			answer = last.Format("Jan 2 15:04")
		}
		fmt.Printf("on %s, the last noon was: %s\n", day.Format("Jan 2 15:04"), answer)
	}
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/adhocore/gronx@v1.20.4 >/dev/null 2>&1
go version
output=$(go run .)
echo "$output"
expected='on Mar 29 11:30, the last noon was: Mar 28 12:00
on Oct 24 11:30, the last noon was: Oct 23 12:00
on Oct 25 11:30, the last noon was: error: tried so hard
on Oct 26 11:30, the last noon was: Oct 25 12:00'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
