#!/usr/bin/env bash
# Topic: Raft and write-ahead logs
# hashicorp/raft 1.7.3: an idle leader sends each follower twice as many repeated commit indexes as
# heartbeats.
#
# Expected by most people: a leader without work sends heartbeats, and HeartbeatTimeout says how
# many. So a longer HeartbeatTimeout makes an idle cluster quiet.
#
# Observed: with the default configuration, the leader sends about 400 heartbeats in a minute
# without work. It also sends 800 AppendEntries with the same commit index as before. With five
# times the HeartbeatTimeout there are 80 heartbeats, and still 800 of the others.
#
# Source: replicate and pipelineReplicate in replication.go send the commit index after each
# CommitTimeout, whether or not it has changed (issue 282). A longer CommitTimeout makes them rarer.
# Raise it with care: raft-longer-timeouts-no-leader.sh shows what can happen.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >idle_test.go <<'GO'
package idle

import (
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

type nothing struct{}

func (nothing) Apply(*raft.Log) any                 { return nil }
func (nothing) Snapshot() (raft.FSMSnapshot, error) { return nil, io.EOF }
func (nothing) Restore(r io.ReadCloser) error       { return r.Close() }

// counter counts what a leader sends.
type counter struct {
	*raft.InmemTransport
	heartbeats, repeats atomic.Int64
	last                atomic.Uint64
}

func (c *counter) AppendEntries(id raft.ServerID, at raft.ServerAddress,
	req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	switch {
	case req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0 && len(req.Entries) == 0:
		c.heartbeats.Add(1)
	case len(req.Entries) == 0 && c.last.Swap(req.LeaderCommitIndex) == req.LeaderCommitIndex:
		c.repeats.Add(1)
	}
	return c.InmemTransport.AppendEntries(id, at, req, resp)
}

func (c *counter) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (
	raft.AppendPipeline, error,
) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func idleMinute(t *testing.T, factor time.Duration) (heartbeats, repeats int64) {
	synctest.Test(t, func(t *testing.T) {
		var all []*counter
		var servers []raft.Server
		for i := range 2 {
			at, trans := raft.NewInmemTransport(raft.ServerAddress(fmt.Sprint("n", i)))
			all = append(all, &counter{InmemTransport: trans})
			servers = append(servers, raft.Server{ID: raft.ServerID(at), Address: at})
		}
		all[0].Connect(servers[1].Address, all[1].InmemTransport)
		all[1].Connect(servers[0].Address, all[0].InmemTransport)
		var nodes []*raft.Raft
		for i, c := range all {
			conf := raft.DefaultConfig()
			conf.LocalID, conf.Logger = servers[i].ID, hclog.NewNullLogger()
			conf.HeartbeatTimeout *= factor
			conf.ElectionTimeout *= factor
			store := raft.NewInmemStore()
			r, err := raft.NewRaft(conf, nothing{}, store, store, raft.NewInmemSnapshotStore(), c)
			if err != nil {
				t.Fatal(err)
			}
			nodes = append(nodes, r)
		}
		if err := nodes[0].BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		for _, c := range all {
			c.heartbeats.Store(0)
			c.repeats.Store(0)
		}
		time.Sleep(time.Minute)
		for _, c := range all {
			heartbeats += c.heartbeats.Load()
			repeats += c.repeats.Load()
		}
		for _, r := range nodes {
			r.Shutdown().Error()
		}
	})
	return heartbeats, repeats
}

func TestIdleLeader(t *testing.T) {
	const format = "idle minute, %s: %d heartbeats, %d repeated commit indexes\n"
	heartbeats, repeats := idleMinute(t, 1)
	fmt.Printf(format, "defaults", heartbeats, repeats)
	slow, still := idleMinute(t, 5)
	fmt.Printf(format, "HeartbeatTimeout x 5", slow, still)
	if repeats < heartbeats*3/2 || still < repeats*9/10 || slow > heartbeats/4 {
		t.Error("the behaviour has changed")
	}
}
GO
go mod init idle >/dev/null 2>&1
go get github.com/hashicorp/raft@v1.7.3 github.com/hashicorp/go-hclog@v1.6.3 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/hashicorp/raft
go test -count=1 ./... -run TestIdleLeader -v | grep -v '^==='
