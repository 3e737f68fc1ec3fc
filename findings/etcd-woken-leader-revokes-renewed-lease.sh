#!/usr/bin/env bash
# Topic: Locks and leases
# etcd 3.7.5: a leader that wakes up from a pause revokes a lease that has just been renewed.
#
# Expected by most people: a lease lasts for its TTL after a renewal. The other members have elected
# a new leader meanwhile, and only that one decides. Issue 15247 of etcd, about this, is closed.
#
# Observed: the machine of the leader is suspended for longer than the TTL. A client goes on renewing
# its lease at the other members. When the old leader continues, the lease and its key disappear,
# long before the TTL. This happens after about one pause in ten. With Patroni 4.1.5, the old
# primary then took the free leader key, and the commits of the new primary were lost.
#
# Source: ensureLeadership in etcdserver/server.go skips its check if Raft has ticked recently. After
# a pause, that tick can come before the search for expired leases. The old leader then learns of the
# new one, and forwards its revocations to it. Stop such a member instead of resuming it.
set -euo pipefail

version=v3.7.5 ttl=10
dir=$(mktemp -d)
cd "$dir"
go mod init finding >/dev/null 2>&1
go get "go.etcd.io/etcd/etcdctl/v3@$version" "go.etcd.io/etcd/server/v3@$version" >/dev/null 2>&1
go build -o etcdctl go.etcd.io/etcd/etcdctl/v3
go build -o etcd go.etcd.io/etcd/server/v3

port=$((20000 + RANDOM % 10000))
client() { echo "http://127.0.0.1:$((port + $1))"; }
peer() { echo "http://127.0.0.1:$((port + 3 + $1))"; }
pids=()
trap '{ kill -KILL "${pids[@]}"; wait; } 2>/dev/null; rm -rf "$dir"' EXIT
for n in 0 1 2; do
  ./etcd --name "m$n" --data-dir "m$n" --listen-client-urls "$(client $n)" --advertise-client-urls "$(client $n)" \
    --listen-peer-urls "$(peer $n)" --initial-advertise-peer-urls "$(peer $n)" \
    --initial-cluster "m0=$(peer 0),m1=$(peer 1),m2=$(peer 2)" 2>"m$n.log" &
  pids+=($!)
done

# ask MEMBER ARGUMENT… runs etcdctl at one member.
ask() { ./etcdctl --endpoints "$(client "$1")" --command-timeout 30s "${@:2}"; }
leader() { for n in 0 1 2; do ! ask $n endpoint status | grep -q ', true, false, ' || echo $n; done; }

./etcdctl version | sed -n 1p
for pause in {1..100}; do
  for n in 0 1 2; do ask $n get ready; done
  old=$(leader)
  other=$(((old + 1) % 3))
  lease=$(ask $other lease grant $ttl | cut -d ' ' -f 2)
  ask $other put lock holder --lease "$lease" >/dev/null

  kill -STOP "${pids[old]}"
  for _ in 1 2 3; do
    sleep 4
    ask $other lease keep-alive --once "$lease" >/dev/null
  done
  renewed=$SECONDS
  [ "$(ask $other get lock --print-value-only)" = holder ]
  kill -CONT "${pids[old]}"
  sleep 2

  holder=$(ask $other get lock --print-value-only)
  echo "pause $pause: $((SECONDS - renewed)) s after a renewal for $ttl s, the key has: ${holder:-nobody}"
  [ -n "$holder" ] || ((SECONDS - renewed > ttl / 2)) || exit 0
done
echo "this has changed" >&2
exit 1
