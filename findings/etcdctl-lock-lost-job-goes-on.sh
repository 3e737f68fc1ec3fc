#!/usr/bin/env bash
# Topic: Locks and leases
# etcdctl 3.7.4: a job under "etcdctl lock" goes on after the lock is lost, beside the next one.
#
# Expected by most people: "etcdctl lock NAME COMMAND" runs the command while it has the lock. If it
# loses the lock, it stops the command, as "consul lock" does, or at least reports an error.
#
# Observed: one machine cannot reach etcd for longer than the lease of 10 s. The next machine gets
# the lock, and runs the same job at the same time. The first job is not told. At its end, etcdctl
# prints nothing and exits with 0, as if it had held the lock all the time.
#
# Source: lockUntilSignal in lock_command.go looks at the session only if there is no command, and
# ends with "session expired" then. With a command it waits for the command alone. Unlock deletes a
# key that is gone, which is no error. Let the storage refuse an old ETCD_LOCK_REV.
#
# The script needs Debian's package socat.
set -euo pipefail

version=v3.7.4
dir=$(mktemp -d)
cd "$dir"
go mod init finding >/dev/null 2>&1
go get "go.etcd.io/etcd/etcdctl/v3@$version" "go.etcd.io/etcd/server/v3@$version" >/dev/null 2>&1
go build -o etcdctl go.etcd.io/etcd/etcdctl/v3
go build -o etcd go.etcd.io/etcd/server/v3

etcd_port=$((20000 + RANDOM % 10000))
link_port=$((etcd_port + 1))
client=http://127.0.0.1:$etcd_port
peer=http://127.0.0.1:$((etcd_port + 2))
./etcd --data-dir data --log-level error \
  --listen-client-urls "$client" --advertise-client-urls "$client" --listen-peer-urls "$peer" \
  --initial-advertise-peer-urls "$peer" --initial-cluster "default=$peer" &
etcd=$!
# The first machine reaches etcd through socat, which swallows everything while it is stopped.
setsid socat "TCP-LISTEN:$link_port,bind=127.0.0.1,fork" "TCP:127.0.0.1:$etcd_port" &
link=$!
disown -a
trap 'kill -KILL -- "$etcd" "-$link"; rm -rf "$dir"' EXIT
./etcdctl --endpoints "127.0.0.1:$etcd_port" --command-timeout 30s get ready

# run runs a job of $3 seconds on machine $1, which reaches etcd at port $2.
run() {
  status=0
  ./etcdctl --endpoints "127.0.0.1:$2" lock report -- \
    sh -c "echo '$1 machine: job starts'; sleep $3; echo '$1 machine: job ends'" || status=$?
  echo "$1 machine: etcdctl exits with $status"
}

./etcdctl version | sed -n 1p
run first "$link_port" 40 >>log 2>&1 &
first=$!
timeout 30 sh -c 'until grep -q starts log; do sleep 0.1; done'
kill -STOP -- "-$link"
run second "$etcd_port" 1 >>log 2>&1
kill -CONT -- "-$link"
wait "$first"
cat log
expected='first machine: job starts
second machine: job starts
second machine: job ends
second machine: etcdctl exits with 0
first machine: job ends
first machine: etcdctl exits with 0'
if [ "$(cat log)" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
