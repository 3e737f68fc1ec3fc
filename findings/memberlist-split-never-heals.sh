#!/usr/bin/env bash
# Topic: Membership and sharding
# memberlist 0.7.0: a cluster that is partitioned for 30 s stays split after the network recovers.
#
# Expected by most people: gossip repairs the membership after a partition. The option
# GossipToTheDeadTime, 30 s by default, lets dead members return. Consul, which is built on
# memberlist, recovers as well.
#
# Observed: after a partition of 5 s, all four members know each other. After a partition of 30 s,
# there are two clusters of two members, and they are still separate an hour later. If each member
# derives the leader or the owner of a key from its list, there are two leaders.
#
# Source: gossip in state.go sends to dead members only while there are updates to broadcast. In a
# quiet cluster the last update is their death, which is broadcast for about a second. Full state
# syncs go only to live members. Serf, which Consul uses, has its own reconnect loop. Call Join
# with the known addresses every minute.
set -euo pipefail

version=v0.7.0
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >split_test.go <<'GO'
package finding

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A network connects all members, or those of each half, or none.
type network struct {
	memberlist.MockNetwork
	split, down atomic.Bool
}

// A transport is that of one member.
type transport struct {
	*memberlist.MockTransport
	network *network
	half    string
}

func (t transport) reaches(address memberlist.Address) bool {
	return !t.network.down.Load() && (!t.network.split.Load() || address.Name[:1] == t.half)
}

func (t transport) WriteToAddress(data []byte, address memberlist.Address) (time.Time, error) {
	if t.reaches(address) {
		go t.MockTransport.WriteToAddress(slices.Clone(data), address) // the sender does not wait
	}
	return time.Now(), nil
}

func (t transport) DialAddressTimeout(address memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if !t.reaches(address) {
		time.Sleep(timeout)
		return nil, errors.New("timeout")
	}
	return t.MockTransport.DialAddressTimeout(address, timeout)
}

func run(t *testing.T, split time.Duration) {
	var network network
	var members []*memberlist.Memberlist
	for _, name := range []string{"a1", "a2", "b1", "b2"} {
		config := memberlist.DefaultLANConfig()
		config.Name = name
		config.Transport = transport{network.NewTransport(name), &network, name[:1]}
		config.LogOutput = io.Discard
		member, err := memberlist.Create(config)
		check(t, err)
		members = append(members, member)
		first := members[0].LocalNode()
		_, err = member.Join([]string{first.Name + "/" + first.Address()})
		check(t, err)
	}
	report := func(when string) {
		fmt.Print("  ", when, ", members that each one knows:")
		for _, member := range members {
			fmt.Print(" ", member.NumMembers())
		}
		fmt.Println()
	}

	time.Sleep(time.Minute)
	fmt.Println("split of", split)
	network.split.Store(true)
	time.Sleep(split)
	network.split.Store(false)
	time.Sleep(time.Hour)
	report("an hour later")
	_, err := members[0].Join([]string{"b1/" + members[2].LocalNode().Address()})
	check(t, err)
	time.Sleep(time.Minute)
	report("after one Join")

	network.down.Store(true)
	time.Sleep(time.Minute)
	for _, member := range members {
		check(t, member.Shutdown())
	}
}

func TestSplit(t *testing.T) {
	for _, split := range []time.Duration{5 * time.Second, 30 * time.Second} {
		synctest.Test(t, func(t *testing.T) { run(t, split) })
	}
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/hashicorp/memberlist@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "memberlist $version"
output=$(go test -vet=off -count=1 -v . | grep split -A2) || { go test -vet=off .; exit 1; }
echo "$output"
expected='split of 5s
  an hour later, members that each one knows: 4 4 4 4
  after one Join, members that each one knows: 4 4 4 4
split of 30s
  an hour later, members that each one knows: 2 2 2 2
  after one Join, members that each one knows: 4 4 4 4'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
