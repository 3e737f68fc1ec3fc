#!/usr/bin/env bash
# Topic: Locks and leases
# etcd client 3.7.4: a Lock that timed out can hold the lock, and Unlock refuses to release it.
#
# Expected by most people: a Lock or TryLock that returns an error has taken nothing. The
# documentation of Lock says that it cleans up its entry if the context ends first.
#
# Observed: that is so for a Lock that waits for another holder. If instead the first answer of etcd
# is late, because of a slow disk or network, the entry stays. The session keeps it alive, so nobody
# else gets the lock while the process lives. The process does not know that it holds the lock: Lock
# returned an error, and Unlock says that the lock has already been released.
#
# Source: in concurrency/mutex.go, Lock and TryLock return at once if the request of tryAcquire
# fails. Only later errors lead to the cleanup. Close the session after such an error.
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
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/grpc"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// connection delivers nothing while late is locked.
type connection struct {
	net.Conn
	late *sync.RWMutex
}

func (c connection) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.late.RLock()
	defer c.late.RUnlock()
	return n, err
}

func newSession(address string, late *sync.RWMutex) *concurrency.Session {
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		return connection{conn, late}, err
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{address},
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)},
	})
	check(err)
	session, err := concurrency.NewSession(client)
	check(err)
	return session
}

// within calls lock with a timeout of a second.
func within(lock func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return lock(ctx)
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

	var late, never sync.RWMutex
	address := etcd.Clients[0].Addr().String()
	one, two := newSession(address, &late), newSession(address, &never)
	ctx := context.Background()

	first, second := concurrency.NewMutex(one, "a"), concurrency.NewMutex(two, "a")
	check(second.Lock(ctx))
	fmt.Println("Lock, another holds the lock:", within(first.Lock))
	check(second.Unlock(ctx))
	fmt.Println("  another session gets the free lock:", within(second.Lock))

	first, second = concurrency.NewMutex(one, "b"), concurrency.NewMutex(two, "b")
	late.Lock()
	fmt.Println("Lock, the answer is late:", within(first.Lock))
	late.Unlock()
	fmt.Println("  Unlock:", first.Unlock(ctx))
	fmt.Println("  another session gets the free lock:", within(second.Lock))
	check(one.Close())
	fmt.Println("  and after the first session is closed:", within(second.Lock))
}
GO
go mod init finding >/dev/null 2>&1
go get "go.etcd.io/etcd/server/v3@$version" "go.etcd.io/etcd/client/v3@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go build -o finding .
echo "etcd client $version"
output=$(./finding 2>log) || { cat log; exit 1; }
echo "$output"
expected='Lock, another holds the lock: context deadline exceeded
  another session gets the free lock: <nil>
Lock, the answer is late: context deadline exceeded
  Unlock: mutex: lock has already been released
  another session gets the free lock: context deadline exceeded
  and after the first session is closed: <nil>'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
