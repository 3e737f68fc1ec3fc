#!/usr/bin/env bash
# Topic: Raft and write-ahead logs
# hashicorp/raft 1.8.0: of two snapshots of one entry begun in one millisecond, the
# FileSnapshotStore keeps only one.
#
# Expected by most people: a snapshot store takes any number of snapshots at a time. A follower can
# need that: its leader may send it the snapshot of an entry while it takes its own of the same
# entry.
#
# Observed: both grow in the same directory, because its name consists of term, index and the time
# in milliseconds. The first to be closed moves the directory away, and the second fails. An
# installation that fails so is begun anew by the leader; fast tests see it most.
#
# Source: snapshotName and Create in file_snapshot.go. A store of one's own can count the name up
# until mkdir succeeds.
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
	"os"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func main() {
	store, err := raft.NewFileSnapshotStoreWithLogger("snapshots", 3, hclog.NewNullLogger())
	if err != nil {
		panic(err)
	}
	_, transport := raft.NewInmemTransport("one")
	begin := func() raft.SnapshotSink {
		sink, err := store.Create(1, 7, 1, raft.Configuration{}, 1, transport)
		if err != nil {
			panic(err)
		}
		if _, err := io.WriteString(sink, "the state"); err != nil {
			panic(err)
		}
		return sink
	}
	for range 10_000 { // until two begin in one millisecond
		taken, sent := begin(), begin()
		first, second := taken.Close(), sent.Close()
		if taken.ID() == sent.ID() {
			fmt.Println("same name:", true, "first:", first, "second failed:", second != nil)
			return
		}
	}
	fmt.Println("all names differ")
	os.Exit(1)
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/hashicorp/raft@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "hashicorp/raft $version"
output=$(go run .)
echo "$output"
if [ "$output" != "same name: true first: <nil> second failed: true" ]; then
  echo "this has changed" >&2
  exit 1
fi
