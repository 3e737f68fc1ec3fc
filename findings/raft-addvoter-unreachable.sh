#!/usr/bin/env bash
# Topic: Raft and write-ahead logs
# hashicorp/raft 1.8.0: AddVoter succeeds although the new voter cannot be reached.
#
# Expected by most people: AddVoter on a cluster of one returns nil once both servers have the new
# configuration. So it fails or waits while the second one is out of reach (Raft dissertation,
# section 4.1: a server uses the new configuration as soon as it is appended, and commits it by
# that).
#
# Observed: it returns nil at once. The leader counts its own log under the old configuration, where
# it is the majority, before it takes the new one into use. From then on both servers are needed,
# the second has never answered, and the leader steps down: the cluster of one that worked before
# takes no entries any more.
#
# Source: appendConfigurationEntry in raft.go calls dispatchLogs, which counts the leader's own
# entry, before commitment.setConfiguration. To grow safely, add the server as a nonvoter first, and
# promote it when it answers.
set -euo pipefail

version=v1.8.0
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

type nothing struct{}

func (nothing) Apply(*raft.Log) any                 { return nil }
func (nothing) Snapshot() (raft.FSMSnapshot, error) { return nil, fmt.Errorf("none") }
func (nothing) Restore(r io.ReadCloser) error       { return r.Close() }

func main() {
	c := raft.DefaultConfig()
	c.LocalID, c.Logger = "one", hclog.NewNullLogger()
	store := raft.NewInmemStore()
	address, transport := raft.NewInmemTransport("one")
	r, err := raft.NewRaft(c, nothing{}, store, store, raft.NewInmemSnapshotStore(), transport)
	if err != nil {
		panic(err)
	}
	r.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "one", Address: address}}})
	for led := range r.LeaderCh() {
		if led {
			break
		}
	}
	fmt.Println("apply before:", r.Apply([]byte("a"), time.Second).Error())
	fmt.Println("add a voter that nobody can reach:", r.AddVoter("two", "nowhere", 0, time.Second).Error())
	fmt.Println("apply after:", r.Apply([]byte("b"), time.Second).Error())
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/hashicorp/raft@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "hashicorp/raft $version"
output=$(go run .)
echo "$output"
expected='apply before: <nil>
add a voter that nobody can reach: <nil>
apply after: leadership lost while committing log'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
