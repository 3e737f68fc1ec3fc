#!/usr/bin/env bash
# Topic: Membership and sharding
# tooz 3.1.0 with Redis: a worker that hangs for half a minute gets no work until it restarts.
#
# Expected by most people: the members of a partitioned group share the work. If one of them does
# not renew its membership for 30 s, the others take over its share. Once it renews it again, it
# gets a share again.
#
# Observed: three workers share 100 jobs. One of them is paused for longer than that, like a virtual
# machine during a migration. Afterwards it runs, and renews its membership without an error, but no
# job belongs to it any more. So each long pause costs a worker, until one does all the work.
#
# Source: get_members in tooz/drivers/redis.py removes members that are late from the group.
# heartbeat only renews the sign of life, and does not join the group again. Look for your own name
# in the result of get_members. If it is missing, call join_partitioned_group again.
#
# The script needs Debian's packages redis-server and python3-tooz.
set -euo pipefail

dir=$(mktemp -d)
cd "$dir"
port=$((20000 + RANDOM % 10000))
redis-server --bind 127.0.0.1 --port "$port" --save "" >log &
trap 'kill "$!"; wait; rm -rf "$dir"' EXIT
timeout 30 sh -c 'until grep -q "Ready to accept connections" log; do sleep 0.1; done'

cat >worker.py <<'PY'
import sys

from tooz import coordination

url, name = sys.argv[1:]
coordinator = coordination.get_coordinator(url, name.encode())
coordinator.start(start_heart=True)
group = coordinator.join_partitioned_group(b"workers")
for _ in sys.stdin:
    coordinator.run_watchers()
    print(sum(group.belongs_to_self(f"job {i}") for i in range(100)), flush=True)
PY
cat >workers.py <<'PY'
import signal
import subprocess
import sys
import time

url = f"redis://127.0.0.1:{sys.argv[1]}?membership_timeout=4"
workers = [
    subprocess.Popen([sys.executable, "worker.py", url, name],
                     stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    for name in ("first", "second", "third")
]


def jobs(workers):
    """Return the number of jobs of each worker, as soon as the workers agree on them."""
    numbers = []
    while sum(numbers) != 100:
        numbers = []
        for worker in workers:
            print(file=worker.stdin, flush=True)
            numbers.append(int(worker.stdout.readline()))
    return numbers


print("jobs of three workers:", *jobs(workers))
workers[0].send_signal(signal.SIGSTOP)
time.sleep(8)
print("the first one is paused, jobs of the others:", *jobs(workers[1:]))
workers[0].send_signal(signal.SIGCONT)
time.sleep(8)
print("the first one runs again, jobs of all:", *jobs(workers))
for worker in workers:
    worker.kill()
PY
dpkg-query --show python3-tooz redis-server
output=$(timeout 60 /usr/bin/python3 workers.py "$port")
echo "$output"
expected='jobs of three workers: 32 32 36
the first one is paused, jobs of the others: 42 58
the first one runs again, jobs of all: 0 42 58'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
