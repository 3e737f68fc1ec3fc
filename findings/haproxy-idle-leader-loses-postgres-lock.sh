#!/usr/bin/env bash
# Topic: Proxies and load balancers
# HAProxy 2.6 before PostgreSQL 15: a leader loses its advisory lock while it works without a query.
#
# Expected by most people: a session keeps its advisory lock until it disconnects. TCP keep-alive
# keeps a quiet connection open. A proxy in TCP mode, as used with Patroni, changes nothing of that.
#
# Observed: the leader takes the lock, and then works without a query. After HAProxy's timeout, here
# 3 s, somebody else gets the lock, and there are two leaders. The first one gets an error at its
# next query on this connection, which may be hours later. Keep-alive is on, and does not help. With
# a query every second the leader keeps the lock, and so it does without HAProxy.
#
# Source: "timeout client" and "timeout server" count the time without data, and keep-alive packets
# carry none. HAProxy then closes both connections. The usual configuration for Patroni has 30
# minutes (issue 820 of Patroni), so short tests find nothing. Let the leader send a query on the
# connection of the lock regularly, and stop its work if that fails.
#
# The script needs Debian's packages haproxy and postgresql-15, and runs as root.
set -euo pipefail

bin=/usr/lib/postgresql/15/bin
dir=$(mktemp -d)
server() { runuser -u postgres -- "$bin/pg_ctl" -D "$dir/data" -l "$dir/log" -w -s "$@"; }
trap 'kill "$haproxy"; server -m immediate stop; rm -rf "$dir"' EXIT
chown postgres "$dir"
cd "$dir"
direct=$((20000 + RANDOM % 10000))
proxy=$((direct + 1))
cat >haproxy.cfg <<CFG
defaults
  mode tcp
  option tcpka
  timeout connect 3s
  timeout client 3s
  timeout server 3s
listen primary
  bind 127.0.0.1:$proxy
  server one 127.0.0.1:$direct
CFG
haproxy -f haproxy.cfg &
haproxy=$!
runuser -u postgres -- "$bin/initdb" -D "$dir/data" -A trust --no-sync >/dev/null
server -o "-k $dir -h 127.0.0.1 -p $direct -c fsync=off -c tcp_keepalives_idle=1" start
psql=("$bin/psql" -h 127.0.0.1 -U postgres -qAt)

# run starts a leader at port $2, which sends the query $3 every second. It prints whether somebody
# else gets the lock within 8 s, and the last answer to the leader before and after its next query.
run() {
  exec 3> >(exec "${psql[@]}" -p "$2" >leader 2>&1)
  leader=$!
  echo "select 'has the lock' from pg_advisory_lock(1);" >&3
  timeout 30 sh -c 'until grep -q lock leader; do sleep 0.1; done'
  second=no
  for _ in {1..8}; do
    sleep 1
    echo "$3" >&3
    if [ "$("${psql[@]}" -p "$2" -c "select pg_try_advisory_lock(1)")" = t ]; then
      second=yes
      break
    fi
  done
  echo "$1: second leader: $second, the first one is told: $(cat leader)"
  echo "select 'is connected';" >&3
  exec 3>&-
  wait "$leader" || true
  echo "  after its next query: $(sed -n 2p leader)"
}

haproxy -v | sed -n 1p
"$bin/postgres" --version
output=$(
  run 'without HAProxy' "$direct" ''
  run HAProxy "$proxy" ''
  run 'HAProxy, and a query every second' "$proxy" 'select;'
)
echo "$output"
expected='without HAProxy: second leader: no, the first one is told: has the lock
  after its next query: is connected
HAProxy: second leader: yes, the first one is told: has the lock
  after its next query: server closed the connection unexpectedly
HAProxy, and a query every second: second leader: no, the first one is told: has the lock
  after its next query: is connected'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
