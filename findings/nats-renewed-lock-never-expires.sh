#!/usr/bin/env bash
# Topic: Locks and leases
# nats.go 1.56.0: a lock in a key-value bucket that was renewed once never expires.
#
# Expected by most people: Create with KeyTTL takes a lock that expires if its holder dies. The
# holder renews it with Update, at its last revision. The documentation of Update says that it
# resets the TTL of the key.
#
# Observed: Update takes the TTL away. The holder renews its lock for hours, which looks right. Then
# it dies, and nobody gets the lock any more. A lock whose holder dies before the first renewal
# expires in time, and so does a renewed one in a bucket that has a TTL for all keys.
#
# Source: kvs.Update in jetstream/kv.go sends the new value without a TTL, and the server keeps a
# TTL for each value, not for each key (issue 1994). Publish the new value to the subject of the key
# instead, with WithMsgTTL and WithExpectLastSequencePerSubject.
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

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const ttl = 2 * time.Second

var ctx = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	options := &server.Options{JetStream: true, StoreDir: "store", DontListen: true}
	broker, err := server.NewServer(options)
	check(err)
	broker.Start()
	defer broker.Shutdown()
	conn, err := nats.Connect("", nats.InProcessServer(broker))
	check(err)
	js, err := jetstream.New(conn)
	check(err)
	bucket := func(config jetstream.KeyValueConfig) jetstream.KeyValue {
		locks, err := js.CreateKeyValue(ctx, config)
		check(err)
		return locks
	}
	locks := bucket(jetstream.KeyValueConfig{Bucket: "locks", LimitMarkerTTL: time.Second})
	sameTTL := bucket(jetstream.KeyValueConfig{Bucket: "same", TTL: ttl})

	// update renews a lock as documented, and publish does it with a TTL.
	update := func(locks jetstream.KeyValue, revision uint64) uint64 {
		revision, err := locks.Update(ctx, "job", nil, revision)
		check(err)
		return revision
	}
	publish := func(_ jetstream.KeyValue, revision uint64) uint64 {
		ack, err := js.Publish(ctx, "$KV.locks.job", nil, jetstream.WithMsgTTL(ttl),
			jetstream.WithExpectLastSequencePerSubject(revision))
		check(err)
		return ack.Sequence
	}

	// run takes the lock and renews it. Then the holder dies. run prints whether another process can
	// take the lock after five times its TTL.
	run := func(name string, locks jetstream.KeyValue, renewals int,
		renew func(jetstream.KeyValue, uint64) uint64, options ...jetstream.KVCreateOpt) {
		revision, err := locks.Create(ctx, "job", nil, options...)
		check(err)
		for range renewals {
			time.Sleep(ttl / 2)
			revision = renew(locks, revision)
		}
		time.Sleep(5 * ttl)
		_, err = locks.Create(ctx, "job", nil, options...)
		fmt.Printf("%-36s %d renewals, then free: %v\n", name, renewals, err == nil)
		check(locks.Purge(ctx, "job"))
	}
	run("TTL of the bucket, Update:", sameTTL, 3, update)
	run("TTL of the key, Update:", locks, 0, update, jetstream.KeyTTL(ttl))
	run("TTL of the key, Update:", locks, 1, update, jetstream.KeyTTL(ttl))
	run("TTL of the key, Publish with a TTL:", locks, 3, publish, jetstream.KeyTTL(ttl))
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/nats-io/nats-server/v2@v2.15.3 github.com/nats-io/nats.go@v1.56.0 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/nats-io/nats-server/v2 github.com/nats-io/nats.go
output=$(go run .)
echo "$output"
expected='TTL of the bucket, Update:           3 renewals, then free: true
TTL of the key, Update:              0 renewals, then free: true
TTL of the key, Update:              1 renewals, then free: false
TTL of the key, Publish with a TTL:  3 renewals, then free: true'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
