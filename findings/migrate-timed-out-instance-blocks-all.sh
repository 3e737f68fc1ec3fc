#!/usr/bin/env bash
# Topic: Locks and leases
# golang-migrate 4.20.1: an instance that gave up waiting for the lock blocks all migrations later.
#
# Expected by most people: Up waits for the lock of another instance for 15 s at most (LockTimeout),
# and returns an error. The program logs that, and goes on or tries again later.
#
# Observed, with a timeout of 1 s: the first instance needs 3 s for a migration, and the second
# gives up. When the first is done, the second gets the lock after all, and keeps it. Its own next
# Up fails at once. All others give up as well, although nobody migrates. That lasts until the
# second calls Close or ends. So one slow migration during a rollout can stop the next rollout, days
# later, if the program went on after the error.
#
# Source: Migrate.lock in migrate.go calls Lock of the driver in a goroutine, and does not cancel it
# after the timeout. Call Close after each error of Up.
#
# The script needs Debian's package postgresql-15, and runs as root.
set -euo pipefail

version=v4.20.1
bin=/usr/lib/postgresql/15/bin
dir=$(mktemp -d)
server() { runuser -u postgres -- "$bin/pg_ctl" -D "$dir/data" -l "$dir/log" -w -s "$@"; }
trap 'server -m immediate stop; rm -rf "$dir"' EXIT
chown postgres "$dir"
cd "$dir"
runuser -u postgres -- "$bin/initdb" -D "$dir/data" -A trust --no-sync >/dev/null
server -o "-k $dir -c listen_addresses= -c fsync=off" start
cat >main.go <<'GO'
package main

import (
	"fmt"
	"os"
	"testing/fstest"
	"time"

	"github.com/golang-migrate/migrate/v4"
	_ "github.com/golang-migrate/migrate/v4/database/postgres"
	"github.com/golang-migrate/migrate/v4/source/iofs"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func newInstance() *migrate.Migrate {
	files := fstest.MapFS{"1_slow.up.sql": {Data: []byte("select pg_sleep(3)")}}
	source, err := iofs.New(files, ".")
	check(err)
	database := "postgres://postgres@/postgres?host=" + os.Args[1]
	instance, err := migrate.NewWithSourceInstance("iofs", source, database)
	check(err)
	instance.LockTimeout = time.Second
	return instance
}

func main() {
	first, second, third, fourth := newInstance(), newInstance(), newInstance(), newInstance()
	done := make(chan error)
	go func() { done <- first.Up() }()
	time.Sleep(time.Second)
	fmt.Println("second, while the first migrates:", second.Up())
	fmt.Println("first:", <-done)
	fmt.Println("second again:", second.Up())
	fmt.Println("third:", third.Up())
	second.Close()
	third.Close()
	fmt.Println("fourth, after these two are closed:", fourth.Up())
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/golang-migrate/migrate/v4@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "golang-migrate $version"
output=$(go run . "$dir")
echo "$output"
expected='second, while the first migrates: timeout: can'\''t acquire database lock
first: <nil>
second again: can'\''t acquire lock
third: timeout: can'\''t acquire database lock
fourth, after these two are closed: no change'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
