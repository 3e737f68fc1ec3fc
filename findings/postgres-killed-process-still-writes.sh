#!/usr/bin/env bash
# Topic: SQL databases
# PostgreSQL 15: a killed leader that waited to write still writes, beside its successor.
#
# Expected by most people: if a process is killed, its connections close, and PostgreSQL rolls back
# what it has not committed. So the next leader can look what is done, and do the rest.
#
# Observed: the process waits to insert a payment, because somebody creates an index on the table.
# It is killed, and its advisory lock is free at once. The next leader finds no payment, and inserts
# one. When the index is ready, both inserts succeed, although one client has been dead all along.
# There is one payment if the process had its lock on the connection that writes: the lock then
# stays taken until the dead process has written. A pool of connections does not ensure that.
#
# Source: the server notices a closed connection when it reads or sends, and not while a statement
# runs or waits. client_connection_check_interval changes that, and is off by default. With it there
# is one payment, if the next leader waits for so long.
#
# The script needs Debian's package postgresql-15, and runs as root.
set -euo pipefail

bin=/usr/lib/postgresql/15/bin
dir=$(mktemp -d)
server() { runuser -u postgres -- "$bin/pg_ctl" -D "$dir/data" -l "$dir/log" -w -s "$@"; }
trap 'server -m immediate stop; rm -rf "$dir"' EXIT
chown postgres "$dir"
cd "$dir"
runuser -u postgres -- "$bin/initdb" -D "$dir/data" -A trust --no-sync >/dev/null
server -o "-k $dir -c listen_addresses= -c fsync=off" start
psql=("$bin/psql" -h "$dir" -U postgres -v ON_ERROR_STOP=1 -qAt)
"${psql[@]}" -c "create table payment (amount int)"

lock='select from pg_advisory_lock(1);'
pay='select count(*) = 0 as missing from payment \gset
\if :missing
insert into payment values (10);
\endif'

# await waits until the condition $1 holds for $2 locks, for 30 s at most.
await() {
  for _ in {1..300}; do
    if [ "$("${psql[@]}" -c "select count(*) from pg_locks where $1")" = "$2" ]; then return; fi
    sleep 0.1
  done
}

# run kills a leader that has the lock and the payment on $1 connections. It prints how many
# payments there are after the next leader has done its work.
run() {
  "${psql[@]}" -c "truncate payment"
  exec 3> >(exec "${psql[@]}") # It locks the table as CREATE INDEX does.
  echo "begin; lock table payment in share mode;" >&3
  await "mode = 'ShareLock' and granted" 1

  if [ "$1" = 1 ]; then
    "${psql[@]}" <<<"$lock $pay" 3>&- &
    leader=($!)
  else
    exec 4> >(exec "${psql[@]}" 3>&-)
    leader=($!)
    echo "$lock" >&4
    await "locktype = 'advisory' and granted" 1
    "${psql[@]}" <<<"$pay" 3>&- 4>&- &
    leader+=($!)
  fi
  await "not granted" 1
  kill -KILL "${leader[@]}"
  sleep 2

  "${psql[@]}" <<<"$lock $pay" 3>&- 4>&- &
  next=$!
  sleep 2
  exec 3>&- 4>&-
  wait "$next"
  await "locktype = 'relation' and relation = 'payment'::regclass" 0
  "${psql[@]}" -c "select count(*) from payment"
}

"$bin/postgres" --version
output=$(
  echo "lock and payment on one connection: payments $(run 1)"
  echo "lock and payment on two connections: payments $(run 2)"
  export PGOPTIONS='-c client_connection_check_interval=500ms'
  echo "the same with client_connection_check_interval: payments $(run 2)"
)
echo "$output"
expected='lock and payment on one connection: payments 1
lock and payment on two connections: payments 2
the same with client_connection_check_interval: payments 1'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
