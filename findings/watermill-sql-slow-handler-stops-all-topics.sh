#!/usr/bin/env bash
# Topic: Job queues and messaging
# watermill-sql 4.1.2 on PostgreSQL: a slow handler of one topic delays the messages of all topics.
#
# Expected by most people: each topic has its own table, and each subscriber has its own offset. So
# a slow handler delays only its own topic.
#
# Observed: a handler needs 10 s to make a report. A mail that is published meanwhile in another
# topic is delivered after these 10 s, instead of one second. Any other open transaction of the
# server that has written something has the same effect, even in another database. There is no
# error.
#
# Source: SelectQuery in pkg/sql/schema_adapter_postgresql.go returns only messages that are older
# than all open transactions of the server, so that it skips none. The subscriber itself keeps a
# transaction open until the message is acknowledged. If the order does not matter, use
# PostgreSQLQueueSchema.
#
# The script needs Debian's package postgresql-15, and runs as root.
set -euo pipefail

version=v4.1.2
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
	"os"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5/pgxpool"
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func connect(database string) *pgxpool.Pool {
	pool, err := pgxpool.New(ctx, os.Getenv("SERVER")+" dbname="+database)
	check(err)
	return pool
}

func main() {
	db := sql.BeginnerFromPgx(connect("shop"))
	publisher, err := sql.NewPublisher(db, sql.PublisherConfig{
		SchemaAdapter:        sql.DefaultPostgreSQLSchema{},
		AutoInitializeSchema: true,
	}, nil)
	check(err)
	publish := func(topic string) {
		check(publisher.Publish(topic, message.NewMessage(watermill.NewUUID(), []byte("{}"))))
	}
	subscribe := func(topic string) <-chan *message.Message {
		subscriber, err := sql.NewSubscriber(db, sql.SubscriberConfig{
			SchemaAdapter:    sql.DefaultPostgreSQLSchema{},
			OffsetsAdapter:   sql.DefaultPostgreSQLOffsetsAdapter{},
			InitializeSchema: true,
		}, nil)
		check(err)
		messages, err := subscriber.Subscribe(ctx, topic)
		check(err)
		return messages
	}
	reports, mails := subscribe("reports"), subscribe("mails")

	// sendMail publishes a mail, and prints how long it takes to arrive.
	sendMail := func(meanwhile string) {
		start := time.Now()
		publish("mails")
		mail := <-mails
		fmt.Printf("%s: the mail arrives within 5 s: %t\n", meanwhile, time.Since(start) < 5*time.Second)
		mail.Ack()
		time.Sleep(time.Second)
	}

	sendMail("nothing else happens")
	publish("reports")
	report := <-reports
	time.AfterFunc(10*time.Second, func() { report.Ack() })
	sendMail("a report is made for 10 s")

	tx, err := connect("other").Begin(ctx)
	check(err)
	_, err = tx.Exec(ctx, "CREATE TABLE t ()")
	check(err)
	time.AfterFunc(10*time.Second, func() { check(tx.Commit(ctx)) })
	sendMail("a transaction in another database takes 10 s")
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/ThreeDotsLabs/watermill-sql/v4@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go build -o shop .
runuser -u postgres -- "$bin/initdb" -D "$dir/data" -A trust --no-sync >/dev/null
server -o "-k $dir -c listen_addresses= -c fsync=off" start
"$bin/createdb" -h "$dir" -U postgres shop
"$bin/createdb" -h "$dir" -U postgres other
echo "watermill-sql $version"
output=$(SERVER="host=$dir user=postgres" timeout 120 ./shop)
echo "$output"
expected='nothing else happens: the mail arrives within 5 s: true
a report is made for 10 s: the mail arrives within 5 s: false
a transaction in another database takes 10 s: the mail arrives within 5 s: false'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
