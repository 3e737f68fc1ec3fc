#!/usr/bin/env bash
# Topic: Locks and leases
# etcd3gw 2.0.0 for Python: "with client.lock(NAME):" runs its block while another process holds
# the lock.
#
# Expected by most people: the with statement waits until the lock is free, like the locks of the
# standard library. If it does not wait, it raises an exception.
#
# Observed: two processes run their blocks at the same time, without an exception. A test with one
# process passes: the key of the lock exists during the block, and is deleted after it.
#
# Source: __enter__ of the class Lock in etcd3gw/lock.py calls acquire, which returns False at once
# if the lock is taken. __enter__ ignores the result. The newest source does the same. Call acquire
# in a loop, and check its result.
#
# The script needs Debian's packages etcd-server and python3-etcd3gw.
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
import sys

from etcd3gw.client import Etcd3Client


def lock():
    """Return the lock of a new process."""
    return Etcd3Client(host="127.0.0.1", port=int(sys.argv[1]), api_path="/v3/").lock("job")


with lock() as first:
    print("the first process is in its block, and has the lock:", first.is_acquired())
    print("acquire of another process returns:", lock().acquire())
    with lock() as second:
        print("the second process is in its block, and has the lock:", second.is_acquired())
    print("the first process still has the lock:", first.is_acquired())
PY
dpkg-query --show python3-etcd3gw etcd-server
output=$(/usr/bin/python3 lock.py "$port")
echo "$output"
expected='the first process is in its block, and has the lock: True
acquire of another process returns: False
the second process is in its block, and has the lock: False
the first process still has the lock: True'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
