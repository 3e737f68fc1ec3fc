#!/usr/bin/env bash
# Topic: Membership and sharding
# serf 0.11.0: two members that send the same user event at the same time send only one.
#
# Expected by most people: with coalesce off, every user event reaches every member. The
# documentation of UserEvent says that nodes may merge events only if coalesce is on.
#
# Observed: two members each announce a free slot at the same time, and each other member hears of
# one slot. So one waiter sleeps on. Events with a different payload all arrive, and so do equal
# ones with seconds between them. The members of a quiet cluster agree on the next Lamport time, so
# no rare coincidence is needed.
#
# Source: handleUserEvent in serf/serf.go takes an event for a copy if its Lamport time, name and
# payload are known. It does not compare the sender, which the message does not contain. Put a
# unique ID into the payload.
set -euo pipefail

version=v0.11.0
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	heard := make(chan serf.Event, 100) // by the last member
	var members []*serf.Serf
	for i := range 3 {
		config := serf.DefaultConfig()
		config.NodeName = fmt.Sprint("member", i)
		config.LogOutput = io.Discard
		config.MemberlistConfig = memberlist.DefaultLocalConfig()
		config.MemberlistConfig.LogOutput = io.Discard
		config.MemberlistConfig.BindAddr = "127.0.0.1"
		config.MemberlistConfig.BindPort = 0
		if i == 2 {
			config.EventCh = heard
		}
		member, err := serf.Create(config)
		check(err)
		defer member.Shutdown()
		members = append(members, member)
		if i > 0 {
			_, err := member.Join([]string{members[0].Memberlist().LocalNode().Address()}, false)
			check(err)
		}
	}
	const settled = 5 * time.Second // far longer than an event needs to reach all members
	time.Sleep(settled)
	for _, test := range []struct {
		name, one, two string
		between        time.Duration
	}{
		{"different payloads at the same time", "0", "1", 0},
		{"the same payload, one after the other", "", "", settled},
		{"the same payload at the same time", "", "", 0},
	} {
		check(members[0].UserEvent("slot free", []byte(test.one), false))
		time.Sleep(test.between)
		check(members[1].UserEvent("slot free", []byte(test.two), false))
		time.Sleep(settled)
		events := 0
		for len(heard) > 0 {
			if event := <-heard; event.EventType() == serf.EventUser {
				events++
			}
		}
		fmt.Printf("two members send %s, events that arrive: %d\n", test.name, events)
	}
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/hashicorp/serf@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "serf $version"
output=$(go run .)
echo "$output"
expected='two members send different payloads at the same time, events that arrive: 2
two members send the same payload, one after the other, events that arrive: 2
two members send the same payload at the same time, events that arrive: 1'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
