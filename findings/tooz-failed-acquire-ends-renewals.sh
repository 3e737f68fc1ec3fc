#!/usr/bin/env bash
# Topic: Locks and leases
# tooz 3.1.0 with etcd: a thread that asks for a taken lock ends all renewals of its process.
#
# Expected by most people: threads share a lock object, like a threading.Lock. If one thread has the
# lock, acquire(blocking=False) returns False to the others, and changes nothing.
#
# Observed: acquire returns False, and from then on the process renews nothing. After the timeout
# another process gets the lock, while the first thread still works and sees acquired as True. The
# process also disappears from its groups, so the others take over its share of the work. There is
# only a warning in the log, "No lease associated with this lock".
#
# Source: acquire of the class Lock in etcd3/locks.py (python3-etcd3) replaces the lease of the lock
# before it asks etcd, and sets it to None if the lock is taken. After that, refresh raises an
# exception. It ends heartbeat in tooz/drivers/etcd3.py before that renews the membership. Let each
# thread call get_lock for a lock object of its own.
#
# The script needs Debian's packages etcd-server, python3-tooz and python3-etcd3.
set -euo pipefail

dir=$(mktemp -d)
cd "$dir"
port=$((20000 + RANDOM % 10000))
url=http://127.0.0.1:$port peer=http://127.0.0.1:$((port + 1))
etcd --data-dir data --listen-client-urls "$url" --advertise-client-urls "$url" \
  --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" \
  --initial-cluster "default=$peer" 2>log &
trap 'kill "$!"; wait; rm -rf "$dir"' EXIT
timeout 30 sh -c 'until grep -q "serving insecure client" log; do sleep 0.1; done'

cat >lock.py <<'PY'
import logging
import sys
import time
import warnings

from tooz import coordination

logging.disable()
warnings.simplefilter("ignore")


def start(name):
    """Return the coordinator of a new process, which renews its locks and memberships."""
    url = f"etcd3://127.0.0.1:{sys.argv[1]}?timeout=4"
    coordinator = coordination.get_coordinator(url, name)
    coordinator.start(start_heart=True)
    return coordinator


first, second = start(b"first"), start(b"second")
first.create_group(b"workers").get()
first.join_group(b"workers").get()
lock = first.get_lock(b"job")
print("a thread of the first process gets the lock:", lock.acquire())
for another_thread in False, True:
    if another_thread:
        print("another thread gets the lock:", lock.acquire(blocking=False))
    time.sleep(10)
    print("ten seconds later")
    print("  members of the group:", len(second.get_members(b"workers").get()))
    print("  the second process gets the lock:", second.get_lock(b"job").acquire(blocking=False))
    print("  the first process has the lock:", lock.acquired)
PY
dpkg-query --show python3-tooz python3-etcd3 etcd-server
output=$(timeout 60 /usr/bin/python3 lock.py "$port")
echo "$output"
expected='a thread of the first process gets the lock: True
ten seconds later
  members of the group: 1
  the second process gets the lock: False
  the first process has the lock: True
another thread gets the lock: False
ten seconds later
  members of the group: 0
  the second process gets the lock: True
  the first process has the lock: True'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
