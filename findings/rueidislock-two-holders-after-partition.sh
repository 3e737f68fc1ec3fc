#!/usr/bin/env bash
# Topic: Locks and leases
# rueidislock 1.0.80: a holder that is cut off from Redis keeps on for 2.5 s beside the next one.
#
# Expected by most people: WithContext returns a context that ends with the lock. The documentation
# says that it is canceled immediately once the lock is not held any more, for example if Redis is
# down. So work that stops with this context never runs twice.
#
# Observed: that holds if somebody deletes the key in Redis. If the network swallows the packets of
# the holder, its lock expires in Redis, and somebody else gets it. The context of the old holder
# ends 2.5 s later with the usual options, and a second later if ExtendInterval is a second.
#
# Source: try in rueidislock/lock.go renews the lock each ExtendInterval. It waits for the answer
# until the new expiry time. Redis knows only the old one, which is an ExtendInterval earlier. Stop
# the work by a time of your own, or let the storage refuse the old holder.
#
# The script needs Debian's package redis-server (7.0).
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"os/exec"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
)

const socket = "redis.sock"

var ctx = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// A link is a connection to Redis that swallows everything once it is cut.
type link struct {
	net.Conn
	cut *atomic.Bool
}

func (l link) Write(data []byte) (int, error) {
	if l.cut.Load() {
		return len(data), nil
	}
	return l.Conn.Write(data)
}

func (l link) Read(data []byte) (int, error) {
	n, err := l.Conn.Read(data)
	if l.cut.Load() {
		select {}
	}
	return n, err
}

// newLocker returns a locker with one Redis server, and a switch to cut it off.
func newLocker(interval time.Duration) (rueidislock.Locker, *atomic.Bool) {
	cut := new(atomic.Bool)
	dial := func(_ context.Context, _ string, dialer *net.Dialer, _ *tls.Config) (net.Conn, error) {
		conn, err := dialer.Dial("unix", socket)
		return link{conn, cut}, err
	}
	locker, err := rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption:   rueidis.ClientOption{InitAddress: []string{socket}, DialCtxFn: dial},
		KeyMajority:    1,
		TryNextAfter:   time.Second, // for a busy machine
		NoLoopTracking: true, // as in the documentation
		ExtendInterval: interval,
	})
	check(err)
	return locker, cut
}

// run takes a lock, and lets it end in the given way. It prints when another process gets the lock,
// and when the first one is told.
func run(name string, interval time.Duration, end func(rueidislock.Locker, *atomic.Bool)) float64 {
	first, cut := newLocker(interval)
	second, _ := newLocker(interval)
	lock, _, err := first.WithContext(ctx, name)
	check(err)
	time.Sleep(3 * time.Second) // The lock is renewed meanwhile.
	start := time.Now()
	end(second, cut)
	told := make(chan float64)
	go func() {
		<-lock.Done()
		told <- time.Since(start).Seconds()
	}()
	_, release, err := second.WithContext(ctx, name)
	check(err)
	taken := time.Since(start).Seconds()
	stopped := <-told
	fmt.Printf("%s: the second has the lock after %.1f s, the first stops after %.1f s\n",
		name, taken, stopped)
	release()
	return stopped - taken
}

func main() {
	redis := exec.Command("redis-server", "--port", "0", "--unixsocket", socket, "--save", "")
	check(redis.Start())
	defer redis.Process.Kill()
	for i := 0; ; i++ {
		if _, err := os.Stat(socket); err == nil {
			break
		} else if i == 100 {
			panic(err)
		}
		time.Sleep(100 * time.Millisecond)
	}

	deleteKey := func(other rueidislock.Locker, _ *atomic.Bool) {
		client := other.Client()
		check(client.Do(ctx, client.B().Del().Key("rueidislock:0:key deleted").Build()).Error())
	}
	deleted := run("key deleted", 2500*time.Millisecond, deleteKey)
	cutOff := func(_ rueidislock.Locker, cut *atomic.Bool) { cut.Store(true) }
	partition := run("cut off", 2500*time.Millisecond, cutOff)
	short := run("cut off, ExtendInterval 1 s", time.Second, cutOff)
	if deleted > 0.5 || partition < 1.5 || short < 0.5 {
		redis.Process.Kill()
		fmt.Println("this has changed")
		os.Exit(1)
	}
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/redis/rueidis@v1.0.80 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/redis/rueidis
redis-server --version
go run .
