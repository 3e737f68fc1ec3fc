#!/usr/bin/env bash
# Topic: Locks and leases
# PySyncObj 0.3.11 for Python: one member with a wrong clock frees the locks of all others.
#
# Expected by most people: the locks are replicated with Raft, so all members agree on the holders.
# A member with a wrong clock does no harm, least of all if it never asks for a lock.
#
# Observed: a lock expires if its holder does not renew it for 20 s. Two members ask for the same
# lock, and the first one gets it. A third member joins, whose clock is a minute ahead. Within
# seconds the first member loses the lock, although it runs and renews it, and the second one gets
# it. The first member is not told. Only isAcquired shows the loss.
#
# Source: each ReplLockManager regularly sends the time of its own clock to all members. They delete
# each lock that is too old by that time, whoever holds it (prolongate of the class
# _ReplLockManagerImpl in pysyncobj/batteries.py). Make autoUnlockTime much longer than the largest
# difference between the clocks, and watch that difference.
#
# The script needs Debian's package python3-pysyncobj.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >lock.py <<'PY'
import subprocess
import sys
import time

from pysyncobj import SyncObj
from pysyncobj.batteries import ReplLockManager

port = int(sys.argv[1])
addresses = [f"127.0.0.1:{port + i}" for i in range(3)]


def start(member):
    """Start a member of the cluster, and return it and its locks."""
    locks = ReplLockManager(autoUnlockTime=20)
    others = [address for address in addresses if address != addresses[member]]
    return SyncObj(addresses[member], others, consumers=[locks]), locks


if len(sys.argv) > 2:
    clock, ahead = time.time, int(sys.argv[2])
    time.time = lambda: clock() + ahead
    third = start(2)
    time.sleep(60)

(cluster, first), (_, second) = start(0), start(1)
while not cluster.isReady():
    time.sleep(0.1)
print("the first member gets the lock:", first.tryAcquire("job", sync=True, timeout=10))
for ahead in 0, 60:
    third = subprocess.Popen([sys.executable, "lock.py", str(port), str(ahead)])
    time.sleep(10)
    print(f"a third member takes part, whose clock is {ahead} s ahead")
    print("  the first member has the lock:", first.isAcquired("job"))
    print("  the second member gets the lock:", second.tryAcquire("job", sync=True, timeout=10))
    third.kill()
    third.wait()
PY
dpkg-query --show python3-pysyncobj
output=$(timeout 60 /usr/bin/python3 lock.py "$((20000 + RANDOM % 10000))")
echo "$output"
expected='the first member gets the lock: True
a third member takes part, whose clock is 0 s ahead
  the first member has the lock: True
  the second member gets the lock: False
a third member takes part, whose clock is 60 s ahead
  the first member has the lock: False
  the second member gets the lock: True'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
