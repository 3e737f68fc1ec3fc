#!/usr/bin/env bash
# Topic: SQL databases
# MariaDB 10.11: two workers share a long queue, and of a short one the second gets nothing.
#
# Expected by most people: SELECT ... ORDER BY priority LIMIT 1 FOR UPDATE SKIP LOCKED locks one
# job, and the next worker gets the next one. The table has an index for the state and one for the
# priority. A test under load confirms that the workers do not disturb each other.
#
# Observed: that holds if 1,000 of 10,000 jobs wait. If only 10 wait, the first worker locks all of
# them until it commits. The others see an empty queue, and sleep until their next poll. There is no
# error. READ COMMITTED, as used here, does not help.
#
# Source: InnoDB locks each row that a query reads. For a long queue the planner reads the jobs by
# priority, and stops at the first that waits. For a short one it is cheaper to read all that wait,
# and to sort them. An index on both columns, (state, priority), gives each worker its job. MySQL's
# manual describes the locks in "Locks Set by Different SQL Statements in InnoDB".
#
# The script needs Debian's packages mariadb-server-core and mariadb-client-core.
set -euo pipefail

dir=$(mktemp -d)
server=
trap '[ -z "$server" ] || { kill "$server"; wait "$server" || true; }; rm -rf "$dir"' EXIT
mariadb-install-db --no-defaults --datadir="$dir/data" --user=root --skip-test-db \
  --auth-root-authentication-method=normal >/dev/null
mariadbd --no-defaults --datadir="$dir/data" --user=root --socket="$dir/socket" --skip-networking \
  --transaction-isolation=READ-COMMITTED >"$dir/log" 2>&1 &
server=$!
sql() { mariadb --no-defaults --socket="$dir/socket" --skip-column-names --unbuffered "$@"; }
for _ in {1..100}; do
  if sql -e "create database queue" 2>/dev/null; then break; fi
  sleep 0.2
done
take="select id from jobs where state = 'waiting' order by priority limit 1 for update skip locked"

# work creates a table of 10,000 jobs with the indexes $2, of which $1 jobs wait. It prints which
# jobs two workers get at the same time.
work() {
  sql queue >/dev/null <<SQL
create or replace table jobs (id int primary key, priority int, state varchar(10), $2);
insert into jobs select seq, seq % 10, if(seq <= $1, 'waiting', 'done') from seq_1_to_10000;
analyze table jobs;
SQL
  coproc first { sql queue; }
  local input=${first[1]} job second
  echo "begin; $take;" >&"$input"
  read -r -t 60 job <&"${first[0]}"
  second=$(sql queue -e "begin; $take")
  echo "$2, $1 jobs wait: first worker gets job $job, second ${second:-none}"
  exec {input}>&-
  wait "$first_PID"
}

sql -e "select version()"
output=$(
  work 1000 "index (state), index (priority)"
  work 10 "index (state), index (priority)"
  work 10 "index (state, priority)"
)
echo "$output"
expected='index (state), index (priority), 1000 jobs wait: first worker gets job 10, second 20
index (state), index (priority), 10 jobs wait: first worker gets job 10, second none
index (state, priority), 10 jobs wait: first worker gets job 10, second 1'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
