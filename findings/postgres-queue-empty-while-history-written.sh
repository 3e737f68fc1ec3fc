#!/usr/bin/env bash
# Topic: SQL databases
# PostgreSQL 15: workers find an empty queue while a transaction adds rows to the jobs' history.
#
# Expected by most people: SELECT ... FOR UPDATE SKIP LOCKED skips only the jobs that other workers
# have. An INSERT into another table locks no job.
#
# Observed: a table with the history of the jobs has a foreign key. A transaction adds a row for
# each of ten jobs, and stays open for a while, like an import or a call of another service. Until
# it ends, workers get no job, and no error. With FOR NO KEY UPDATE, they get all ten.
#
# Source: RI_FKey_check in ri_triggers.c locks the row that a foreign key refers to, with FOR KEY
# SHARE. FOR UPDATE conflicts with that, as it is the lock for a DELETE, and SKIP LOCKED skips every
# row that it cannot lock. A worker that only updates the state of a job needs FOR NO KEY UPDATE.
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

# take prints how many of the waiting jobs a worker gets if it selects them with the lock $1.
take() {
  sql -c "with taken as (select id from jobs for $1 skip locked) select count(*) from taken"
}

"$bin/postgres" --version
sql <<SQL
create table jobs (id int primary key);
create table history (job int references jobs, event text);
insert into jobs select generate_series(1, 10);
SQL
mkfifo open
sql <open &
exec 3>open
echo "begin; insert into history select id, 'priced' from jobs; \o written
select 1;" >&3
timeout 30 sh -c 'until [ -s written ]; do sleep 0.1; done'
output="jobs for a worker while the history is written
  with FOR UPDATE SKIP LOCKED: $(take update)
  with FOR NO KEY UPDATE SKIP LOCKED: $(take 'no key update')"
echo "commit;" >&3
exec 3>&-
wait "$!"
output="$output
jobs for a worker after the commit
  with FOR UPDATE SKIP LOCKED: $(take update)"
echo "$output"
expected='jobs for a worker while the history is written
  with FOR UPDATE SKIP LOCKED: 0
  with FOR NO KEY UPDATE SKIP LOCKED: 10
jobs for a worker after the commit
  with FOR UPDATE SKIP LOCKED: 10'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
