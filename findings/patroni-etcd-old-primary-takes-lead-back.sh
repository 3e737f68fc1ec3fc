#!/usr/bin/env bash
# Topic: Leader election
# Patroni 3.0.2 with etcd: an old primary takes the leader key away from the new one.
#
# Expected by most people: if a primary hangs for longer than the ttl, a standby takes the leader
# key. When the old primary wakes up, its renewal fails, and it steps down.
#
# Observed: a primary hangs after it has read the cluster and before it renews the key. Its lease
# expires, and a standby takes the key. The old primary wakes up, and overwrites the key with its
# own name. So the new primary has to step down, whatever it has committed meanwhile.
#
# Source: if the lease has expired, _update_leader in patroni/dcs/etcd3.py writes the key without a
# condition. 4.1.5 compares the key first, and the renewal fails, but Debian 12 has 3.0.2.
#
# The script needs Debian's packages patroni and etcd-server.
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

cat >leader.py <<'PY'
import sys
import time

from patroni.dcs import get_dcs


def patroni(name):
    """Return the part of Patroni that talks to etcd."""
    return get_dcs({"scope": "main", "name": name, "ttl": 5, "loop_wait": 1, "retry_timeout": 5,
                    "etcd3": {"host": f"127.0.0.1:{sys.argv[1]}"}})


def leader():
    """Return the leader that a third machine reads."""
    return patroni("db-3").get_cluster().leader.name


old, new = patroni("db-1"), patroni("db-2")
print("db-1 takes the key:", old.attempt_to_acquire_leader())
print("db-1 reads the leader:", old.get_cluster().leader.name)
while not new.attempt_to_acquire_leader():  # db-1 hangs, and its lease expires
    time.sleep(1)
print("db-2 takes the key, the leader is", leader())
print("db-1 renews the key:", old.update_leader(None))
print("the leader is", leader())
PY
dpkg-query --show patroni
etcd --version | grep "etcd Version"
output=$(timeout 60 /usr/bin/python3 leader.py "$port")
echo "$output"
expected='db-1 takes the key: True
db-1 reads the leader: db-1
db-2 takes the key, the leader is db-2
db-1 renews the key: True
the leader is db-1'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
