#!/usr/bin/env bash
# Topic: Raft and write-ahead logs
# hashicorp/raft 1.8.0: with RestoreCommittedLogs, a restarted server forgets the cluster's members.
#
# Expected by most people: the new option RestoreCommittedLogs only makes a server apply the entries
# that it knows to be committed before NewRaft returns. Its documentation speaks of fresher reads
# from followers. The members of the cluster are the same as without it.
#
# Observed: three servers restart at the same time, and an hour later they have no leader. Each
# believes that the cluster has no members. It is worse if there is a snapshot from the time before
# the cluster grew, because the restarted server goes back to the members of that time. Here it was
# alone then. Cut off from the others, it elects itself and accepts writes beside the real leader.
#
# Source: NewRaft in api.go looks for changes of the members only in the entries after the last
# applied one. With the option, these are the entries that are not committed. processLogs hands the
# others to the state machine, and does not look for members in them. Leave the option off. It needs
# a log store that keeps the commit index. The one used here comes with the library, for tests.
set -euo pipefail

version=v1.8.0
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >restart_test.go <<'GO'
package restart

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

type empty struct{}

func (empty) Apply(*raft.Log) any                 { return nil }
func (empty) Snapshot() (raft.FSMSnapshot, error) { return empty{}, nil }
func (empty) Restore(r io.ReadCloser) error       { return r.Close() }
func (empty) Persist(s raft.SnapshotSink) error   { return s.Close() }
func (empty) Release()                            {}

// server keeps its log and its snapshots when it restarts.
type server struct {
	*raft.Raft
	config    *raft.Config
	log       *raft.InmemCommitTrackingStore
	snapshots *raft.InmemSnapshotStore
	transport *raft.InmemTransport
}

type cluster []*server

func newCluster(restore bool) cluster {
	var c cluster
	for i := range 3 {
		config := raft.DefaultConfig()
		config.LocalID, config.Logger = raft.ServerID(fmt.Sprint(i)), hclog.NewNullLogger()
		config.RestoreCommittedLogs = restore
		c = append(c, &server{
			config:    config,
			log:       raft.NewInmemCommitTrackingStore(),
			snapshots: raft.NewInmemSnapshotStore(),
		})
	}
	for i := range c {
		c.start(i)
	}
	return c
}

func (c cluster) member(i int) raft.Server {
	return raft.Server{ID: c[i].config.LocalID, Address: raft.ServerAddress(c[i].config.LocalID)}
}

func (c cluster) start(i int) {
	s := c[i]
	_, s.transport = raft.NewInmemTransport(c.member(i).Address)
	for j, other := range c {
		if other.transport != nil {
			s.transport.Connect(c.member(j).Address, other.transport)
			other.transport.Connect(c.member(i).Address, s.transport)
		}
	}
	var err error
	s.Raft, err = raft.NewRaft(s.config, empty{}, s.log, s.log, s.snapshots, s.transport)
	check(err)
}

// write sends a write to each server, and returns how many accept it.
func (c cluster) write() (accepted int) {
	for _, s := range c {
		if s.Apply([]byte("write"), time.Second).Error() == nil {
			accepted++
		}
	}
	return accepted
}

func (c cluster) stop() {
	for _, s := range c {
		s.Shutdown().Error()
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// restartAll restarts a cluster, and returns how many leaders it has an hour later.
func restartAll(t *testing.T, restore bool) (leaders int) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(restore)
		members := []raft.Server{c.member(0), c.member(1), c.member(2)}
		check(c[0].BootstrapCluster(raft.Configuration{Servers: members}).Error())
		time.Sleep(time.Minute)
		c.write()
		time.Sleep(time.Minute)
		c.stop()
		for i := range c {
			c.start(i)
		}
		time.Sleep(time.Hour)
		leaders = c.write()
		c.stop()
	})
	return leaders
}

// restartFirst restarts the first server of a cluster that has grown, and cuts it off from the
// others. It returns the number of leaders afterwards.
func restartFirst(t *testing.T, restore bool) (leaders int) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(restore)
		members := []raft.Server{c.member(0)}
		check(c[0].BootstrapCluster(raft.Configuration{Servers: members}).Error())
		time.Sleep(time.Minute)
		c.write()
		check(c[0].Snapshot().Error())
		for i := 1; i < len(c); i++ {
			check(c[0].AddVoter(c.member(i).ID, c.member(i).Address, 0, 0).Error())
			time.Sleep(time.Minute)
		}
		c.write()
		check(c[0].Shutdown().Error())
		time.Sleep(time.Minute)
		c.start(0)
		time.Sleep(time.Minute)
		c[0].transport.DisconnectAll()
		c[1].transport.Disconnect(c.member(0).Address)
		c[2].transport.Disconnect(c.member(0).Address)
		time.Sleep(time.Minute)
		leaders = c.write()
		c.stop()
	})
	return leaders
}

func TestRestart(t *testing.T) {
	for _, restore := range []bool{false, true} {
		all, first := restartAll(t, restore), restartFirst(t, restore)
		fmt.Printf("RestoreCommittedLogs %v: leaders after a restart of all servers: %d,\n"+
			"  after a restart of one that is cut off later: %d\n", restore, all, first)
		if restore != (all == 0) || restore != (first == 2) {
			t.Error("the behaviour has changed")
		}
	}
}
GO
go mod init restart >/dev/null 2>&1
go get "github.com/hashicorp/raft@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "hashicorp/raft $version"
go test -vet=off -count=1 -v -run TestRestart . | grep -v '^==='
