#!/usr/bin/env bash
# Topic: Scheduled jobs
# RQ 1.13 for Python: after a rolling restart, scheduled jobs wait for 13 minutes.
#
# Expected by most people: if the worker that enqueues the scheduled jobs stops, another one
# continues. All workers have the option --with-scheduler, and share a lock.
#
# Observed: a new worker starts, and then the old one stops, as in each rolling restart. A job that
# is due one second later does not run within a minute. In a longer test, it ran after 13.4 minutes.
# If the old worker stops first, the job runs in time.
#
# Source: a worker asks for the lock when it starts, and after that only in run_maintenance_tasks in
# worker.py. That runs ten minutes later at the earliest, and an idle worker looks only every 405 s
# whether it is time (issue 2084). Stop the old workers before you start new ones.
#
# The script needs Debian's packages redis-server and python3-rq.
set -euo pipefail

dir=$(mktemp -d)
cd "$dir"
port=$((20000 + RANDOM % 10000))
redis-server --bind 127.0.0.1 --port "$port" --save "" >log &
trap 'kill $(jobs -p); wait; rm -rf "$dir"' EXIT
timeout 30 sh -c 'until grep -q "Ready to accept connections" log; do sleep 0.1; done'

# start starts a worker for the queue $1. Its output goes to the file $2.
start() {
  rq worker --with-scheduler --url "redis://127.0.0.1:$port" "$1" >"$2" 2>&1 &
  timeout 30 sh -c "until grep -q Listening $2; do sleep 0.1; done"
  sleep 1
}

# stop stops the worker $1, which releases the lock.
stop() {
  kill "$1"
  wait "$1"
}

cat >job.py <<'PY'
import datetime
import sys
import time

import redis
import rq

port, name = sys.argv[1:]
queue = rq.Queue(name, connection=redis.Redis(port=int(port)))
job = queue.enqueue_in(datetime.timedelta(seconds=1), "time.time")
end = time.time() + 60
while time.time() < end and not job.is_finished:
    time.sleep(0.1)
print("a job for the next second:", job.get_status())
PY

dpkg-query --show python3-rq
output=$(
  echo "the old worker stops, and a new one starts"
  start first old
  stop "$!"
  start first new
  /usr/bin/python3 job.py "$port" first
  stop "$!"
  echo "a new worker starts, and the old one stops"
  start second old2
  old=$!
  start second new2
  new=$!
  stop "$old"
  /usr/bin/python3 job.py "$port" second
  stop "$new"
)
echo "$output"
expected='the old worker stops, and a new one starts
a job for the next second: finished
a new worker starts, and the old one stops
a job for the next second: scheduled'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
