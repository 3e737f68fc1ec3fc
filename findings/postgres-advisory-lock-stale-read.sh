#!/usr/bin/env bash
# Topic: SQL databases
# PostgreSQL 15: the holder of an advisory lock can miss what the holder before it has committed.
#
# Expected by most people: sessions that take the same advisory lock first, and then read and write,
# do so one after the other. Each sees what the one before has committed.
#
# Observed: that holds at the level READ COMMITTED, if the lock has a statement of its own. A query
# that takes the lock and reads at once gives the next session the same number again. So do two
# statements at the level REPEATABLE READ. There is no error. LOCK TABLE has no such fault.
#
# Source: a query reads from a snapshot that is made before it runs, so also before it waits for the
# lock. At REPEATABLE READ, the query that takes the lock makes the snapshot for the whole
# transaction. LOCK TABLE makes none; chapter 13.4.2 of the documentation relies on that.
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
sql() { "$bin/psql" -h "$dir" -U postgres -v ON_ERROR_STOP=1 -qAt "$@"; }
until_true() { until [ "$(sql -c "$1")" = t ]; do sleep 0.1; done; }

# tickets has two sessions run the same transaction, and prints the ticket numbers that they take.
# The second session waits for the lock of the first one.
tickets() {
  local begin="begin isolation level $1" first
  shift
  sql -c 'truncate tickets' -c 'insert into tickets values (0)'
  exec {first}> >(sql >/dev/null)
  printf '%s;\n' "$begin" "$@" >&$first
  until_true "select count(*) = 1 from pg_stat_activity
    where query ~ '^insert' and state = 'idle in transaction'"
  printf '%s;\n' "$begin" "$@" commit | sql >/dev/null &
  until_true 'select count(*) = 1 from pg_locks where not granted'
  echo 'commit;' >&$first
  exec {first}>&-
  wait $!
  sql -c "select string_agg(number::text, ' ' order by number) from tickets where number > 0"
}

sql -c 'create table tickets (number int)'
lock='select pg_advisory_xact_lock(1)'
take='insert into tickets select max(number) + 1 from tickets'
output=$(
  echo "read committed, two statements: $(tickets 'read committed' "$lock" "$take")"
  echo "read committed, one statement: $(tickets 'read committed' "$take, ($lock) as lock")"
  echo "repeatable read, two statements: $(tickets 'repeatable read' "$lock" "$take")"
  echo "repeatable read, LOCK TABLE: $(tickets 'repeatable read' 'lock table tickets' "$take")"
)
"$bin/postgres" --version
echo "$output"
expected='read committed, two statements: 1 2
read committed, one statement: 1 1
repeatable read, two statements: 1 1
repeatable read, LOCK TABLE: 1 2'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
