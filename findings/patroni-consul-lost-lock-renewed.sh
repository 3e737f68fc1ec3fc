#!/usr/bin/env bash
# Topic: Leader election
# Patroni 3.0.2 with Consul: an old primary renews the leader key successfully, although another
# machine has taken it.
#
# Expected by most people: the renewal fails if another machine holds the key. The old primary then
# steps down at once.
#
# Observed: a primary hangs after it has read the cluster and before it renews the key. Its session
# expires, and a standby takes the key. The old primary wakes up, and its renewal returns True. The
# only sign is the warning "Recreating the leader key due to session mismatch".
#
# Source: _update_leader in patroni/dcs/consul.py asks Consul for the key with a new session. Consul
# answers false, and _update_leader ignores that. Patroni notices the new leader when it reads the
# cluster again, after loop_wait, which is 10 s by default. 4.1.5 does the same.
#
# The server below is a small model of Consul, with one key. The script needs Debian's packages
# patroni and python3-consul.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >leader.py <<'PY'
import base64
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlparse

from patroni.dcs import get_dcs

sessions = []
keys = []  # the leader key, if it exists
writes = 0


class Consul(BaseHTTPRequestHandler):
    def answer(self, value, status=200):
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("X-Consul-Index", str(writes + 1))
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        self.answer(keys, 200 if keys else 404)

    def do_DELETE(self):
        index = int(parse_qs(urlparse(self.path).query)["cas"][0])
        found = bool(keys) and keys[0]["ModifyIndex"] == index
        if found:
            keys.clear()
        self.answer(found)

    def do_PUT(self):
        global writes
        writes += 1
        url = urlparse(self.path)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if url.path == "/v1/session/create":
            sessions.append(f"session-{writes}")
            return self.answer({"ID": sessions[-1]})
        if url.path.startswith("/v1/session/renew/"):
            session = url.path.rpartition("/")[2]
            return self.answer([{"ID": session}], 200 if session in sessions else 404)
        session = parse_qs(url.query)["acquire"][0]
        free = not keys or keys[0]["Session"] == session
        if free:
            keys[:] = [{"Key": url.path.removeprefix("/v1/kv/"), "Session": session,
                        "Value": base64.b64encode(body).decode(), "ModifyIndex": writes}]
        self.answer(free)

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Consul)
threading.Thread(target=server.serve_forever, daemon=True).start()


def patroni(name):
    """Return the part of Patroni that talks to Consul."""
    return get_dcs({"scope": "main", "name": name, "ttl": 30, "loop_wait": 10, "retry_timeout": 10,
                    "consul": {"host": "127.0.0.1:%d" % server.server_port}})


old = patroni("db-1")
print("db-1 takes the key:", old.attempt_to_acquire_leader())
print("db-1 reads the leader:", old.get_cluster().leader.name)
sessions.clear()  # db-1 is paused, and its session expires
keys.clear()
new = patroni("db-2")
print("db-2 takes the key:", new.attempt_to_acquire_leader())
print("db-1 renews the key:", old.update_leader(None))
print("db-1 reads the leader:", old.get_cluster().leader.name)
PY
dpkg-query --show patroni python3-consul
output=$(timeout 60 /usr/bin/python3 leader.py)
echo "$output"
expected='db-1 takes the key: True
db-1 reads the leader: db-1
db-2 takes the key: True
db-1 renews the key: True
db-1 reads the leader: db-2'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
