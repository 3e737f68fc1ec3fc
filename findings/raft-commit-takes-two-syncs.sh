#!/usr/bin/env bash
# Topic: Raft and write-ahead logs
# hashicorp/raft 1.7.3: a commit takes the time of two disk writes, one after the other.
#
# Expected by most people: the leader writes an entry to its own disk while its followers write it
# to theirs, so a commit takes one network round trip and about one write. Ongaro's thesis describes
# that in section 10.2.1, and etcd does it.
#
# Observed: with log stores that need 10 ms for a write, a commit takes 20 ms, with three voters and
# with five. The leader sends an entry only when its own StoreLogs has returned. So each commit pays
# for a slow disk twice.
#
# Source: dispatchLogs in raft.go calls StoreLogs, and then wakes the goroutines that replicate.
set -euo pipefail

version=v1.7.3
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >commit_test.go <<'GO'
package commit

import (
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const write = 10 * time.Millisecond

// slow is a log store on a disk that needs a while for each write.
type slow struct{ *raft.InmemStore }

func (s slow) StoreLogs(entries []*raft.Log) error {
	time.Sleep(write)
	return s.InmemStore.StoreLogs(entries)
}

type nothing struct{}

func (nothing) Apply(*raft.Log) any                 { return nil }
func (nothing) Snapshot() (raft.FSMSnapshot, error) { return nil, io.EOF }
func (nothing) Restore(r io.ReadCloser) error       { return r.Close() }

// commit returns the median time of a commit in a group of so many voters.
func commit(t *testing.T, voters int) (median time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		var servers []raft.Server
		var transports []*raft.InmemTransport
		for i := range voters {
			address, transport := raft.NewInmemTransport("")
			servers = append(servers, raft.Server{ID: raft.ServerID(fmt.Sprint(i)), Address: address})
			transports = append(transports, transport)
		}
		var nodes []*raft.Raft
		for i, transport := range transports {
			for j, other := range transports {
				transport.Connect(servers[j].Address, other)
			}
			config := raft.DefaultConfig()
			config.LocalID, config.Logger = servers[i].ID, hclog.NewNullLogger()
			store := slow{raft.NewInmemStore()}
			snapshots := raft.NewInmemSnapshotStore()
			err := raft.BootstrapCluster(config, store, store, snapshots, transport, raft.Configuration{Servers: servers})
			if err != nil {
				t.Fatal(err)
			}
			node, err := raft.NewRaft(config, nothing{}, store, store, snapshots, transport)
			if err != nil {
				t.Fatal(err)
			}
			nodes = append(nodes, node)
		}
		time.Sleep(time.Minute)
		leader := nodes[slices.IndexFunc(nodes, func(r *raft.Raft) bool { return r.State() == raft.Leader })]
		var took []time.Duration
		for range 20 {
			began := time.Now()
			if err := leader.Apply([]byte("entry"), 0).Error(); err != nil {
				t.Fatal(err)
			}
			took = append(took, time.Since(began))
			time.Sleep(time.Second)
		}
		slices.Sort(took)
		median = took[len(took)/2]
		for _, node := range nodes {
			node.Shutdown().Error()
		}
	})
	return median
}

func TestCommit(t *testing.T) {
	for _, voters := range []int{3, 5} {
		took := commit(t, voters)
		fmt.Printf("%d voters, a write takes %v: a commit takes %v\n", voters, write, took)
		if took != 2*write {
			t.Error("the behaviour has changed")
		}
	}
}
GO
go mod init commit >/dev/null 2>&1
go get "github.com/hashicorp/raft@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "hashicorp/raft $version"
go test -vet=off -count=1 -v -run TestCommit . | grep -v '^==='
