#!/usr/bin/env bash
# Topic: Raft and write-ahead logs
# hashicorp/raft 1.7.3 with raft-boltdb 2.3.1: a follower that installs a snapshot keeps its old log
# below a hole.
#
# Expected by most people: the log is one run of entries. FirstIndex and LastIndex say which, and
# each index between them has an entry. Tools that copy or count a log rely on that. The old entries
# are useless after the snapshot, so they are gone.
#
# Observed: the follower was cut off at entry 12, and installed a snapshot that ends at entry 212.
# Afterwards its log says that it reaches from 1 to 222. Entries 1 to 12 and 213 to 222 are there,
# and 200 in the middle are not. The old ones stay until TrailingLogs (10,240) more indexes have
# passed.
#
# Source: Raft.installSnapshot in raft.go empties a log only if the store is a MonotonicLogStore,
# which raft-boltdb is not. Otherwise it compacts, and keeps TrailingLogs entries by counting
# indexes.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >hole_test.go <<'GO'
package hole

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

type empty struct{}

func (empty) Apply(*raft.Log) any                 { return nil }
func (empty) Snapshot() (raft.FSMSnapshot, error) { return empty{}, nil }
func (empty) Restore(r io.ReadCloser) error       { return r.Close() }
func (empty) Persist(s raft.SnapshotSink) error   { return s.Close() }
func (empty) Release()                            {}

func TestHole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var transports []*raft.InmemTransport
		var servers []raft.Server
		for i := range 2 {
			at, trans := raft.NewInmemTransport(raft.ServerAddress(fmt.Sprint("n", i)))
			transports = append(transports, trans)
			servers = append(servers, raft.Server{ID: raft.ServerID(at), Address: at})
		}
		servers[1].Suffrage = raft.Nonvoter // so that the leader commits without it
		connect := func() {
			transports[0].Connect(servers[1].Address, transports[1])
			transports[1].Connect(servers[0].Address, transports[0])
		}
		connect()
		var nodes []*raft.Raft
		var logs []*raftboltdb.BoltStore
		for i, trans := range transports {
			conf := raft.DefaultConfig()
			conf.LocalID, conf.Logger = servers[i].ID, hclog.NewNullLogger()
			if i == 0 {
				conf.TrailingLogs = 1 // the leader needs a snapshot to bring the follower up to date
			}
			store, err := raftboltdb.NewBoltStore(filepath.Join(t.TempDir(), "raft.db"))
			if err != nil {
				t.Fatal(err)
			}
			r, err := raft.NewRaft(conf, empty{}, store, store, raft.NewInmemSnapshotStore(), trans)
			if err != nil {
				t.Fatal(err)
			}
			nodes, logs = append(nodes, r), append(logs, store)
		}
		if err := nodes[0].BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		write := func(n int) {
			for range n {
				if err := nodes[0].Apply([]byte("x"), time.Second).Error(); err != nil {
					t.Fatal(err)
				}
			}
		}
		write(10)
		time.Sleep(10 * time.Second)
		transports[0].DisconnectAll()
		transports[1].DisconnectAll()
		write(200)
		if err := nodes[0].Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		connect()
		time.Sleep(time.Minute)
		write(10)
		time.Sleep(10 * time.Second)
		first, _ := logs[1].FirstIndex()
		last, _ := logs[1].LastIndex()
		missing := 0
		for i := first; i <= last; i++ {
			if errors.Is(logs[1].GetLog(i, &raft.Log{}), raft.ErrLogNotFound) {
				missing++
			}
		}
		fmt.Printf("the follower's log reaches from %d to %d, and %d of these entries are missing\n", first, last, missing)
		if first != 1 || last != 222 || missing != 200 {
			t.Error("the behaviour has changed")
		}
		for i := range nodes {
			nodes[i].Shutdown().Error()
			logs[i].Close()
		}
	})
}
GO
go mod init hole >/dev/null 2>&1
go get github.com/hashicorp/raft@v1.7.3 github.com/hashicorp/raft-boltdb/v2@v2.3.1 github.com/hashicorp/go-hclog@v1.6.3 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/hashicorp/raft github.com/hashicorp/raft-boltdb/v2
go test -count=1 ./... -run TestHole -v | grep -v '^==='
