#!/usr/bin/env bash
# Topic: Raft and write-ahead logs
# hashicorp/raft 1.7.3: a leader's LogCache also keeps what the state machine returned for each entry.
#
# Expected by most people: a LogCache of 64 entries takes the memory of 64 entries. The value that
# FSM.Apply returns becomes garbage once the caller has dropped its future.
#
# Observed: after 100 commands of one byte, the last 64 responses are still in memory. Without the
# cache, none is. A state machine with large responses thus needs far more memory on the leader
# than the size of its entries suggests.
#
# Source: dispatchLogs in raft.go hands the store a pointer to the field log of a logFuture, whose
# field response is set later. LogCache.StoreLogs in log_cache.go keeps that pointer, and Go frees
# a struct only as a whole. Wrap the cache in a store that passes it copies of the entries.
set -euo pipefail

version=v1.7.3
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"
	"io"
	"runtime"
	"time"
	"weak"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

type response [1024]byte

type fsm struct{}

func (fsm) Apply(*raft.Log) any                 { return new(response) }
func (fsm) Snapshot() (raft.FSMSnapshot, error) { return nil, fmt.Errorf("none") }
func (fsm) Restore(r io.ReadCloser) error       { return r.Close() }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func retained(logs raft.LogStore) (n int) {
	c := raft.DefaultConfig()
	c.LocalID, c.Logger = "one", hclog.NewNullLogger()
	address, transport := raft.NewInmemTransport("one")
	r := must(raft.NewRaft(c, fsm{}, logs, raft.NewInmemStore(), raft.NewInmemSnapshotStore(), transport))
	defer r.Shutdown()
	r.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "one", Address: address}}})
	<-r.LeaderCh()
	var responses []weak.Pointer[response]
	for range 100 {
		future := r.Apply([]byte("a"), time.Minute)
		must(0, future.Error())
		responses = append(responses, weak.Make(future.Response().(*response)))
	}
	time.Sleep(time.Second) // until raft's goroutines are idle
	runtime.GC()
	for _, p := range responses {
		if p.Value() != nil {
			n++
		}
	}
	return n
}

func main() {
	fmt.Println("responses in memory without a cache:", retained(must(raftboltdb.NewBoltStore("a.db"))))
	fmt.Println("with a cache of 64 entries:", retained(must(raft.NewLogCache(64, must(raftboltdb.NewBoltStore("b.db"))))))
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/hashicorp/raft@$version" github.com/hashicorp/raft-boltdb/v2@v2.3.1 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "hashicorp/raft $version"
output=$(go run .)
echo "$output"
expected='responses in memory without a cache: 0
with a cache of 64 entries: 64'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
