#!/usr/bin/env bash
# Topic: Leader election
# Patroni 3.0.2: the health check for the primary passes while PostgreSQL is still a read-only
# standby.
#
# Expected by most people: GET /primary answers 200 only if PostgreSQL accepts writes. Load balancers
# rely on that, and Patroni's documentation says that it needs both the lock and a running primary.
#
# Observed: it answers 200 as soon as a standby has the leader lock. Patroni then runs the command
# pre_promote, which can fence the old primary, and promotes PostgreSQL only after that. If the
# command takes 10 s, the load balancer sends writes to a standby for 10 s, and all of them fail.
#
# Source: do_GET in patroni/api.py asks only whether this machine has the lock. 4.1.5 does the same.
# Clients can check the server themselves: libpq does with target_session_attrs=read-write.
#
# The script starts one machine twice: its PostgreSQL begins as a standby the second time. It needs
# Debian's packages patroni, postgresql-15 and etcd-server, and runs as root.
set -euo pipefail

dir=$(mktemp -d)
cd "$dir"
chown postgres .
port=$((20000 + RANDOM % 10000))
url=http://127.0.0.1:$port peer=http://127.0.0.1:$((port + 1)) rest=127.0.0.1:$((port + 2))
etcd --data-dir etcd --listen-client-urls "$url" --advertise-client-urls "$url" \
  --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" \
  --initial-cluster "default=$peer" >etcd.log 2>&1 &
etcd=$!
cat >patroni.yml <<YAML
scope: main
name: db-1
etcd3: {host: "127.0.0.1:$port"}
restapi: {listen: "$rest", connect_address: "$rest"}
bootstrap: {dcs: {ttl: 30}}
postgresql:
  listen: 127.0.0.1:$((port + 3))
  connect_address: 127.0.0.1:$((port + 3))
  data_dir: $dir/data
  bin_dir: /usr/lib/postgresql/15/bin
  pre_promote: sleep 10
  parameters: {unix_socket_directories: $dir}
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
  pg_hba: [local all all trust, host all all 127.0.0.1/32 trust]
YAML

start() {
  HOME=$dir setpriv --reuid postgres --regid postgres --init-groups patroni patroni.yml >>log 2>&1 &
  patroni=$!
  timeout 120 sh -c "until curl -sf -o answer $rest/primary; do sleep 0.2; done"
}

# show prints the answer to the health check, and to a write.
show() {
  echo "$1: GET /primary: $(curl -s -o answer -w '%{http_code}' "$rest/primary")"
  echo "$1: $(psql -X -h "$dir" -p $((port + 3)) -U postgres -c "CREATE TABLE t ()" 2>&1)"
}

trap 'kill "$patroni" || true; wait "$patroni" || true; kill "$etcd"; wait; rm -rf "$dir"' EXIT
dpkg-query --show patroni postgresql-15
start # creates the cluster
kill "$patroni"
wait "$patroni"
start # PostgreSQL begins as a standby
output=$(
  show "at first"
  sleep 15
  show "15 s later"
)
echo "$output"
expected='at first: GET /primary: 200
at first: ERROR:  cannot execute CREATE TABLE in a read-only transaction
15 s later: GET /primary: 200
15 s later: CREATE TABLE'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
