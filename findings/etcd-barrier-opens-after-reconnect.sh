#!/usr/bin/env bash
# Topic: Locks and leases
# etcd client 3.7.4: a barrier opens for its waiters if they reconnect after a compaction.
#
# Expected by most people: Barrier.Wait returns nil when the barrier is released, and an error if it
# cannot go on waiting. The documentation says that it blocks until the key is deleted.
#
# Observed: Wait returns nil although the barrier is held, and all its waiters start their work.
# That takes two everyday events. etcd compacts its history, for example every five minutes at the
# request of Kubernetes. Later the connection to etcd breaks. Neither does harm alone.
#
# Source: the watch of a waiter resumes at the revision at which it began. etcd has compacted that
# revision and cancels the watch. waitEvents in experimental/recipes/watch.go ignores the reason,
# and returns as if the event had come. DoubleBarrier.Enter uses the same function. Read the key
# again after Wait.
set -euo pipefail

version=v3.7.4
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	recipe "go.etcd.io/etcd/client/v3/experimental/recipes"
	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/grpc"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	config := embed.NewConfig()
	config.Dir = "data"
	config.LogLevel = "error"
	loopback := []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	config.ListenPeerUrls, config.ListenClientUrls = loopback, loopback
	config.AdvertisePeerUrls, config.AdvertiseClientUrls = loopback, loopback
	config.InitialCluster = config.InitialClusterFromName(config.Name)
	etcd, err := embed.StartEtcd(config)
	check(err)
	defer etcd.Close()
	<-etcd.Server.ReadyNotify()

	connections := make(chan net.Conn, 10)
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{etcd.Clients[0].Addr().String()},
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(
			func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
				if err == nil {
					connections <- conn
				}
				return conn, err
			},
		)},
	})
	check(err)
	defer client.Close()

	barrier := recipe.NewBarrier(client, "migration")
	check(barrier.Hold())
	passed := make(chan error, 1)
	go func() { passed <- barrier.Wait() }()
	report := func(event string) {
		select {
		case err := <-passed:
			fmt.Printf("%s: Wait returns %v\n", event, err)
		case <-time.After(2 * time.Second):
			fmt.Printf("%s: Wait waits\n", event)
		}
	}
	report("barrier held")
	check((<-connections).Close())
	report("connection broken")

	ctx := context.Background()
	var revision int64
	for range 10 {
		put, err := client.Put(ctx, "something else", "")
		check(err)
		revision = put.Header.Revision
	}
	_, err = client.Compact(ctx, revision)
	check(err)
	report("history compacted")
	check((<-connections).Close())
	report("connection broken again")
	held, err := client.Get(ctx, "migration")
	check(err)
	fmt.Println("barrier still held:", held.Count == 1)
}
GO
go mod init finding >/dev/null 2>&1
go get "go.etcd.io/etcd/server/v3@$version" "go.etcd.io/etcd/client/v3@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go build -o finding .
echo "etcd client $version"
output=$(./finding 2>log) || { cat log; exit 1; }
echo "$output"
expected='barrier held: Wait waits
connection broken: Wait waits
history compacted: Wait waits
connection broken again: Wait returns <nil>
barrier still held: true'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
