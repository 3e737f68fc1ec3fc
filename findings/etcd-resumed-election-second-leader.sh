#!/usr/bin/env bash
# Topic: Leader election
# etcd client 3.7.4: a candidate that campaigns in a resumed election leads beside another leader.
#
# Expected by most people: NewElection and ResumeElection take the same name for the same election.
# A leader that restarts can resume its election, resign, and campaign again later. etcd's own
# gRPC service passes one name to both functions (v3election/election.go).
#
# Observed: the two functions use different keys for one name. After its second campaign the old
# leader leads, and so does the next candidate with NewElection. Leader of the resumed election
# "job" also returns the leader of the older election "jobs". There is no error in either case.
#
# Source: in concurrency/election.go, NewElection appends a slash to the name, and ResumeElection
# does not (issue 13469). Pass the name with a slash to ResumeElection, as in "job/".
set -euo pipefail

version=v3.7.4
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"context"
	"fmt"
	"net/url"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func newSession(client *clientv3.Client) *concurrency.Session {
	session, err := concurrency.NewSession(client)
	check(err)
	return session
}

// campaign reports whether the candidate leads within a second.
func campaign(election *concurrency.Election, value string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	err := election.Campaign(ctx, value)
	if err != nil && ctx.Err() == nil {
		panic(err)
	}
	return err == nil
}

// restart makes a leader resume its election under the given name, resign, and campaign again.
func restart(client *clientv3.Client, name string) {
	ctx := context.Background()
	first, second := newSession(client), newSession(client)
	other := concurrency.NewElection(second, "jobs")
	check(other.Campaign(ctx, "leader of jobs"))
	election := concurrency.NewElection(first, "job")
	check(election.Campaign(ctx, "first"))

	resumed := concurrency.ResumeElection(first, name, election.Key(), election.Rev())
	leader, err := resumed.Leader(ctx)
	check(err)
	check(other.Resign(ctx))
	check(resumed.Resign(ctx))
	firstLeads := campaign(resumed, "first")
	secondLeads := campaign(concurrency.NewElection(second, "job"), "second")
	fmt.Printf("resumed as %q: Leader returns %q, first leads: %t, second leads too: %t\n",
		name, leader.Kvs[0].Value, firstLeads, secondLeads)
	check(first.Close())
	check(second.Close())
}

func main() {
	config := embed.NewConfig()
	config.Dir = "data"
	config.LogLevel = "error"
	loopback := []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	config.ListenPeerUrls, config.ListenClientUrls = loopback, loopback
	config.AdvertisePeerUrls, config.AdvertiseClientUrls = loopback, loopback
	config.InitialCluster = config.InitialClusterFromName(config.Name)
	etcd, err := embed.StartEtcd(config)
	check(err)
	defer etcd.Close()
	<-etcd.Server.ReadyNotify()
	client := v3client.New(etcd.Server)
	restart(client, "job/")
	restart(client, "job")
}
GO
go mod init finding >/dev/null 2>&1
go get "go.etcd.io/etcd/server/v3@$version" "go.etcd.io/etcd/client/v3@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go build -o finding .
echo "etcd client $version"
output=$(./finding 2>log) || { cat log; exit 1; }
echo "$output"
expected='resumed as "job/": Leader returns "first", first leads: true, second leads too: false
resumed as "job": Leader returns "leader of jobs", first leads: true, second leads too: true'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
