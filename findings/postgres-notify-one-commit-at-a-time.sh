#!/usr/bin/env bash
# Topic: SQL databases
# PostgreSQL 15: transactions with NOTIFY commit one at a time, in all databases of a server.
#
# Expected by most people: clients that commit at the same time share one write to the disk, with
# NOTIFY or without. So a queue calls NOTIFY in the transaction that adds a job.
#
# Observed: a write to the disk takes 10 ms. 20 clients add more than 1000 jobs per second, and less
# than 100 if each transaction contains NOTIFY. If clients of another database do so too, both share
# that limit. Nobody needs to listen. With a synchronous standby, its answer counts as well.
#
# Source: PreCommit_Notify in async.c takes one lock for the whole server, so that notifications
# arrive in the order of the commits. The transaction has that lock until its commit is on the disk.
# Call NOTIFY after the commit, in a transaction of its own: that waits for no disk. Let the workers
# look at the table now and then, too, as a crash in between loses the notification.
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
# commit_delay makes each write to the disk take 10 ms longer.
server -o "-k $dir -c listen_addresses= -c commit_delay=10000 -c commit_siblings=0" start

for database in shop bank; do
  "$bin/createdb" -h "$dir" -U postgres "$database"
  "$bin/psql" -h "$dir" -U postgres -q -c "create table jobs (id serial)" "$database"
done
echo "insert into jobs default values;" >without
printf "%s\n" "begin;" "insert into jobs default values;" "notify jobs;" "commit;" >inside
printf "%s\n" "insert into jobs default values;" "notify jobs;" >after

# rate prints how many jobs 20 clients add to the database $1 per second, with the script $2.
rate() {
  "$bin/pgbench" -h "$dir" -U postgres -n -c 20 -T 5 -f "$2" "$1" |
    sed -n 's/^tps = \([0-9]*\).*/\1/p'
}

"$bin/postgres" --version
without=$(rate shop without)
inside=$(rate shop inside)
after=$(rate shop after)
rate bank inside >bank &
shop=$(rate shop inside)
wait "$!"
bank=$(<bank)
echo "jobs per second
  without NOTIFY: $without
  with NOTIFY in the same transaction: $inside
  with NOTIFY after the commit: $after
  with NOTIFY in the same transaction, in two databases: $shop and $bank"
if ((without < 5 * inside || after < 5 * inside || shop + bank > 2 * inside)); then
  echo "this has changed" >&2
  exit 1
fi
