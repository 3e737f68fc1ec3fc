#!/usr/bin/env bash
# Topic: Raft and write-ahead logs
# hashicorp/raft 1.7.3: with longer timeouts, a healthy cluster has no leader while it is idle.
#
# Expected by most people: longer timeouts make a cluster slower to replace a dead leader, and more
# stable otherwise. NewRaft refuses timeouts that do not fit together.
#
# Observed: three servers get timeouts for a slow network. HeartbeatTimeout and ElectionTimeout are
# 5 s instead of 1 s, and CommitTimeout is 500 ms instead of 50 ms. With ten entries a second, the
# cluster keeps its leader. Without entries, it elects a new one again and again, and has none for
# most of the time. If CommitTimeout stays at 50 ms, the idle cluster keeps its leader, too.
#
# Source: a leader steps down if it has not reached a quorum for LeaderLeaseTimeout, which is 500 ms
# (checkLeaderLease in raft.go). It sends a heartbeat after one to two tenths of HeartbeatTimeout,
# here 500 ms to 1 s (heartbeat in replication.go). So these come too late, and only other messages
# keep the leader. Without entries, they come after each CommitTimeout (issue 604). Raise
# LeaderLeaseTimeout together with HeartbeatTimeout.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >leader_test.go <<'GO'
package finding

import (
	"fmt"
	"io"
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

// start starts a cluster of three servers.
func start(t *testing.T, config raft.Config) (cluster []*raft.Raft) {
	var members raft.Configuration
	var transports []*raft.InmemTransport
	for _, id := range []string{"a", "b", "c"} {
		address, transport := raft.NewInmemTransport(raft.ServerAddress(id))
		for _, other := range transports {
			transport.Connect(other.LocalAddr(), other)
			other.Connect(address, transport)
		}
		transports = append(transports, transport)
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(id), Address: address})
	}
	for i, transport := range transports {
		config := config
		config.LocalID = members.Servers[i].ID
		store, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		err := raft.BootstrapCluster(&config, store, store, snapshots, transport, members)
		if err != nil {
			t.Fatal(err)
		}
		server, err := raft.NewRaft(&config, nothing{}, store, store, snapshots, transport)
		if err != nil {
			t.Fatal(err)
		}
		cluster = append(cluster, server)
	}
	return cluster
}

// run returns for how many percent of an hour a cluster has a leader.
func run(t *testing.T, config raft.Config, entries bool) (percent int) {
	synctest.Test(t, func(t *testing.T) {
		cluster := start(t, config)
		time.Sleep(time.Minute)
		const samples = 36_000
		withLeader := 0
		for range samples {
			time.Sleep(time.Hour / samples)
			for _, server := range cluster {
				if server.State() != raft.Leader {
					continue
				}
				withLeader++
				if entries {
					server.Apply(nil, 0)
				}
				break
			}
		}
		percent = withLeader * 100 / samples
		for _, server := range cluster {
			server.Shutdown().Error()
		}
	})
	return percent
}

func TestLeader(t *testing.T) {
	standard := *raft.DefaultConfig()
	standard.Logger = hclog.NewNullLogger()
	slow := standard
	slow.HeartbeatTimeout, slow.ElectionTimeout = 5*time.Second, 5*time.Second
	slower := slow
	slower.CommitTimeout = 500 * time.Millisecond
	slowest := slower
	slowest.LeaderLeaseTimeout = 2500 * time.Millisecond
	for _, test := range []struct {
		name    string
		config  raft.Config
		entries bool
		leader  bool
	}{
		{"default timeouts, idle", standard, false, true},
		{"longer HeartbeatTimeout and ElectionTimeout, idle", slow, false, true},
		{"longer CommitTimeout as well, ten entries a second", slower, true, true},
		{"longer CommitTimeout as well, idle", slower, false, false},
		{"longer LeaderLeaseTimeout as well, idle", slowest, false, true},
	} {
		percent := run(t, test.config, test.entries)
		fmt.Printf("%s: a leader for %d%% of the time\n", test.name, percent)
		if test.leader && percent < 95 || !test.leader && percent > 50 {
			t.Error("the behaviour has changed")
		}
	}
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/hashicorp/raft@v1.7.3 github.com/hashicorp/go-hclog@v1.6.3 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/hashicorp/raft
go test -vet=off -count=1 -v -run TestLeader . | grep -v '^==='
