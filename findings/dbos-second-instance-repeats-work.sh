#!/usr/bin/env bash
# Topic: Job queues and messaging
# DBOS Transact for Go 1.9.0: a second instance starts all running workflows of the first one again.
#
# Expected by most people: a workflow runs on one instance, and PostgreSQL keeps finished steps.
# If the instance dies, the workflow is recovered. So a second instance of the same program takes a
# part of the new work, and leaves alone what the first one is doing.
#
# Observed: ten orders wait for the bank, each in a step of 10 s. A second instance starts, as in a
# rolling restart, and runs the same steps at the same time. All ten credit cards are charged twice.
# There is no error. With a test on one instance, all is well.
#
# Source: Launch in dbos.go recovers the unfinished workflows of its own ExecutorID, and does not
# check whether they still run. The ID is "local" by default, for each instance. The documentation
# of workflow recovery asks for a unique, stable ID for each: set ExecutorID or DBOS__VMID.
#
# The script needs Debian's package postgresql-15, and runs as root.
set -euo pipefail

version=v1.9.0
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
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/dbos-inc/dbos-transact-golang/dbos"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// order is a workflow with one step, which charges a credit card. The bank takes 10 s.
func order(ctx dbos.Context, number int) (string, error) {
	return dbos.RunAsStep(ctx, func(context.Context) (string, error) {
		fmt.Println("charge for order", number)
		time.Sleep(10 * time.Second)
		return "paid", nil
	})
}

// The program runs the given number of orders, and ends after 20 s.
func main() {
	ctx, err := dbos.NewContext(context.Background(), dbos.Config{
		AppName:     "shop",
		DatabaseURL: os.Getenv("DATABASE"),
		Logger:      slog.New(slog.NewTextHandler(io.Discard, nil)),
	})
	check(err)
	dbos.RegisterWorkflow(ctx, order)
	check(dbos.Launch(ctx))
	if os.Args[1] == "orders" {
		for number := range 10 {
			_, err := dbos.RunWorkflow(ctx, order, number)
			check(err)
		}
	}
	time.Sleep(20 * time.Second)
	dbos.Shutdown(ctx, time.Second)
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/dbos-inc/dbos-transact-golang@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go build -o shop .
runuser -u postgres -- "$bin/initdb" -D "$dir/data" -A trust --no-sync >/dev/null
server -o "-k $dir -c listen_addresses= -c fsync=off" start

# run starts a second instance while the first one works on ten orders. The instances have the IDs
# $2 and $3. It prints how many orders are charged more than once.
run() {
  "$bin/createdb" -h "$dir" -U postgres "$1"
  export DATABASE="host=$dir user=postgres dbname=$1"
  : >charges
  DBOS__VMID=$2 ./shop orders >>charges &
  timeout 60 sh -c 'until grep -q "order 9" charges; do sleep 0.1; done'
  DBOS__VMID=$3 ./shop none >>charges
  wait "$!"
  sort charges | uniq -d | wc -l
}

echo "DBOS Transact $version"
default=$(run usual '' '')
own=$(run own one two)
echo "of 10 orders, charged twice with the default ID: $default, with an ID for each instance: $own"
if [ "$default" = 0 ] || [ "$own" != 0 ]; then
  echo "this has changed" >&2
  exit 1
fi
