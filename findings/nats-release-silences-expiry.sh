#!/usr/bin/env bash
# Topic: Locks and leases
# nats-server 2.15.3: after one Delete of a lock, no watcher hears of it if the lock expires later.
#
# Expected by most people: a key-value bucket with LimitMarkerTTL tells watchers when a key expires.
# A candidate creates the lock with a TTL, or else watches it until its holder deletes it or dies.
#
# Observed: with a history of 1, that works. With a history of 2, it works until a holder releases
# the lock with Delete. If a later holder dies, its lock expires, and no watcher is told. The
# candidates wait forever for a free lock. A test that only lets holders die finds nothing.
#
# Source: the documentation of LimitMarkerTTL in nats.go promises the notice. The server sends it
# only if the key has no other entry (shouldProcessSdmLocked in filestore.go), and Delete leaves an
# entry that never expires. To lose no notice, the server even raises the TTL of the lock to that of
# the markers, here from 2 s to 5 s (ADR-43). Keep locks in a bucket with a history of 1.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func take(locks jetstream.KeyValue) {
	_, err := locks.Create(ctx, "job", nil, jetstream.KeyTTL(2*time.Second))
	check(err)
}

// abandon takes the lock for a holder that dies. It returns how long the lock lasts, and whether a
// watcher is told of its end.
func abandon(locks jetstream.KeyValue) (lasted time.Duration, told bool) {
	take(locks)
	start := time.Now()
	watcher, err := locks.Watch(ctx, "job", jetstream.UpdatesOnly())
	check(err)
	defer watcher.Stop()
	for err == nil {
		time.Sleep(50 * time.Millisecond)
		_, err = locks.Get(ctx, "job")
	}
	if !errors.Is(err, jetstream.ErrKeyNotFound) {
		panic(err)
	}
	lasted = time.Since(start)
	select {
	case <-watcher.Updates():
		told = true
	case <-time.After(5 * time.Second):
	}
	return lasted, told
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

	changed := false
	for _, history := range []uint8{1, 2} {
		locks, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{
			Bucket:         fmt.Sprint("locks", history),
			History:        history,
			LimitMarkerTTL: 5 * time.Second,
		})
		check(err)
		for i, before := range []string{"new lock", "released before", "expired before"} {
			if before == "released before" {
				take(locks)
				check(locks.Delete(ctx, "job"))
			}
			lasted, told := abandon(locks)
			fmt.Printf("history %d, %-16s the holder dies, the lock lasts %.1f s, watcher told: %v\n",
				history, before+":", lasted.Seconds(), told)
			if told != (history == 1 || i == 0) {
				changed = true
			}
		}
	}
	if changed {
		fmt.Println("this has changed")
		os.Exit(1)
	}
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/nats-io/nats-server/v2@v2.15.3 github.com/nats-io/nats.go@v1.56.0 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/nats-io/nats-server/v2 github.com/nats-io/nats.go
go run .
