#!/usr/bin/env bash
# Topic: SQL databases
# PostgreSQL 15: a worker that takes one job from a queue takes all, if ANALYZE last saw one row.
#
# Expected by most people: UPDATE ... WHERE id IN (SELECT id ... LIMIT 1 FOR UPDATE SKIP LOCKED)
# takes one job, or none. Many libraries for queues and locks are built on it.
#
# Observed: the query takes one of 100 jobs, as long as the table had no row or more than one at the
# last ANALYZE. If it had exactly one, the same query takes all 100. Autovacuum chooses that moment,
# and a queue that is empty most of the time offers many. The program handles the first job of the
# answer, and nobody works on the others, which are marked as taken. There is no error.
#
# Source: the planner expects one row, and chooses a nested loop without a copy of the inner result.
# It runs the SELECT again for each row of the table. SKIP LOCKED passes over the jobs that the same
# UPDATE has taken, so the next run finds the next job (queue_classic, pull request 320). Write "id
# = (SELECT ...)", which runs once.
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
server -o "-k $dir -c listen_addresses= -c fsync=off -c autovacuum=off" start
sql() { "$bin/psql" -h "$dir" -U postgres -v ON_ERROR_STOP=1 -qAt "$@"; }

# take creates a queue that has $1 jobs at the time of ANALYZE, and 100 later. It prints how many
# jobs one worker takes if it selects them with the operator $2.
take() {
  sql <<SQL
create table jobs (id int primary key, taken bool default false);
insert into jobs select generate_series(1, $1);
analyze jobs;
insert into jobs select generate_series($1 + 1, 100);
update jobs set taken = true where id $2
  (select id from jobs where not taken order by id limit 1 for update skip locked);
select count(*) from jobs where taken;
drop table jobs;
SQL
}

"$bin/postgres" --version
output=$(
  for rows in 0 1 2 10; do
    echo "rows at the last ANALYZE: $rows," \
      "jobs taken with IN: $(take $rows in), with =: $(take $rows =)"
  done
)
echo "$output"
expected='rows at the last ANALYZE: 0, jobs taken with IN: 1, with =: 1
rows at the last ANALYZE: 1, jobs taken with IN: 100, with =: 1
rows at the last ANALYZE: 2, jobs taken with IN: 1, with =: 1
rows at the last ANALYZE: 10, jobs taken with IN: 1, with =: 1'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
