#!/usr/bin/env bash
# Topic: Leader election
# etcd gRPC proxy 3.7.4: a serializable read returns the key of an expired leader forever.
#
# Expected by most people: a serializable read can be slightly stale, because a single member
# answers it. The documentation says that the proxy caches responses only where that does not break
# consistency. So the key of a leader disappears soon after its lease has expired.
#
# Observed: the key is gone for serializable reads at etcd, and for linearizable reads through the
# proxy. A serializable read through the proxy still returns it, without a time limit. The same is
# true for every key that is later changed at etcd, or through another proxy.
#
# Source: Range in proxy/grpcproxy/kv.go of the server answers serializable reads from a cache. An
# entry is evicted by 2048 newer entries, or by a write through the same proxy. The proxy does not
# watch etcd for other changes. Use linearizable reads, the default, through a proxy.
set -euo pipefail

version=v3.7.4
dir=$(mktemp -d)
cd "$dir"
go mod init finding >/dev/null 2>&1
go get "go.etcd.io/etcd/etcdctl/v3@$version" "go.etcd.io/etcd/server/v3@$version" >/dev/null 2>&1
go build -o etcdctl go.etcd.io/etcd/etcdctl/v3
go build -o etcd go.etcd.io/etcd/server/v3

port=$((20000 + RANDOM % 10000))
etcd=127.0.0.1:$port proxy=127.0.0.1:$((port + 1)) peer=http://127.0.0.1:$((port + 2))
./etcd --data-dir data --log-level error \
  --listen-client-urls "http://$etcd" --advertise-client-urls "http://$etcd" \
  --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" \
  --initial-cluster "default=$peer" 2>etcd.log &
./etcd grpc-proxy start --endpoints "$etcd" --listen-addr "$proxy" 2>proxy.log &
trap 'kill $(jobs -p); wait; rm -rf "$dir"' EXIT

# read_leader ADDRESS CONSISTENCY prints the leader that a read returns.
read_leader() {
  leader=$(./etcdctl --endpoints "$1" get leader --consistency "$2" --print-value-only)
  echo "${leader:-nobody}"
}
report() {
  echo "$1: $(read_leader "$proxy" s), read at etcd: $(read_leader "$etcd" s)"
}

./etcdctl version | sed -n 1p
./etcdctl --endpoints "$proxy" --command-timeout 30s get ready
lease=$(./etcdctl --endpoints "$proxy" lease grant 5 | cut -d ' ' -f 2)
./etcdctl --endpoints "$proxy" put leader one --lease "$lease" >/dev/null
output=$(
  report 'leader read through the proxy'
  sleep 10
  report 'after its lease has expired'
  sleep 10
  report 'after 10 s more'
  echo "after a linearizable read of $(read_leader "$proxy" l): $(read_leader "$proxy" s)"
)
echo "$output"
expected='leader read through the proxy: one, read at etcd: one
after its lease has expired: one, read at etcd: nobody
after 10 s more: one, read at etcd: nobody
after a linearizable read of nobody: nobody'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
