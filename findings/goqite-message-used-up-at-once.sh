#!/usr/bin/env bash
# Topic: Job queues and messaging
# goqite 0.4.0 on PostgreSQL: workers that ask at the same time get the same message, and use it up.
#
# Expected by most people: each worker gets a message of its own. The documentation guarantees that
# no message comes again before its timeout. If a worker dies, its message comes again after the
# timeout, up to three times by default.
#
# Observed: three workers call ReceiveTx at the same time, in transactions of the default level, and
# three messages wait. All workers get the first one. If the workers die, the other two messages
# come again, and the first one does not: three deliveries are already used up. It stays in the
# table, and there is no error. If the calls do not overlap, everything works as expected.
#
# Source: ReceiveTx in goqite.go finds the message in a subquery without FOR UPDATE SKIP LOCKED. The
# second worker waits for the first, and then updates the row that its subquery had found. Receive
# uses transactions of the level SERIALIZABLE, where the second worker gets an error instead. Use
# that level for ReceiveTx as well, and try again after such an error.
#
# The script needs Debian's package postgresql-15, and runs as root.
set -euo pipefail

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
	"context"
	"database/sql"
	"fmt"
	"os"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
	"maragu.dev/goqite"
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// waitForWorkers returns when the given number of workers wait for a lock in PostgreSQL.
func waitForWorkers(db *sql.DB, workers int) {
	const query = "select count(*) from pg_stat_activity where wait_event_type = 'Lock'"
	for waiting := 0; waiting < workers; time.Sleep(10 * time.Millisecond) {
		check(db.QueryRow(query).Scan(&waiting))
	}
}

// run has three workers receive a message each, and die. It prints what they get, and what the next
// workers get after the timeout.
func run(db *sql.DB, name string, atOnce bool) {
	queue := goqite.New(goqite.NewOpts{
		DB: db, Name: name, SQLFlavor: goqite.SQLFlavorPostgreSQL, Timeout: 2 * time.Second,
	})
	for _, body := range []string{"first", "second", "third"} {
		check(queue.Send(ctx, goqite.Message{Body: []byte(body)}))
	}
	received := make(chan string, 3)
	receive := func(beforeCommit func()) {
		tx, err := db.BeginTx(ctx, nil)
		check(err)
		message, err := queue.ReceiveTx(ctx, tx)
		check(err)
		beforeCommit()
		check(tx.Commit())
		received <- string(message.Body)
	}
	if atOnce {
		receive(func() {
			go receive(func() {})
			go receive(func() {})
			waitForWorkers(db, 2)
		})
	} else {
		for range 3 {
			receive(func() {})
		}
	}
	fmt.Printf("%s\n  the workers get: %s %s %s\n", name, <-received, <-received, <-received)
	time.Sleep(3 * time.Second)
	fmt.Print("  after the timeout:")
	for {
		message, err := queue.Receive(ctx)
		check(err)
		if message == nil {
			break
		}
		fmt.Printf(" %s", message.Body)
	}
	fmt.Println()
}

func main() {
	db, err := sql.Open("pgx", "user=postgres host="+os.Args[1])
	check(err)
	schema, err := os.ReadFile(os.Args[2])
	check(err)
	_, err = db.Exec(string(schema))
	check(err)
	run(db, "one after the other", false)
	run(db, "at the same time", true)
}
GO
go mod init finding >/dev/null 2>&1
go get maragu.dev/goqite@v0.4.0 github.com/jackc/pgx/v5@v5.13.0 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m maragu.dev/goqite github.com/jackc/pgx/v5
go build -o finding .
"$bin/postgres" --version
output=$(./finding "$dir" "$(go list -m -f '{{.Dir}}' maragu.dev/goqite)/schema_postgres.sql")
echo "$output"
expected='one after the other
  the workers get: first second third
  after the timeout: first second third
at the same time
  the workers get: first first first
  after the timeout: second third'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
