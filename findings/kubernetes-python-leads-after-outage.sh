#!/usr/bin/env bash
# Topic: Leader election
# kubernetes 22.6.0 for Python: a leader that fails to reach the API server once leads on beside
# its successor.
#
# Expected by most people: LeaderElection retries a failed renewal until renew_deadline. Then it
# calls onstopped_leading, where the process stops its work, as with client-go.
#
# Observed: this is true if the API server answers with errors. If the API server refuses the
# connection during one renewal, for example during a restart, run raises an exception.
# onstopped_leading is not called, and the process does not exit. Its work continues without
# renewals. The next candidate acquires the lease, and both lead.
#
# Source: ConfigMapLock in resourcelock/configmaplock.py catches only ApiException, which does not
# cover connection errors. LeaderElection.run in leaderelection.py sets the daemon attribute of the
# threading module instead of the thread, so the work keeps the process alive. The newest source
# fixes the thread, and still does not catch the exception. Catch every exception of run, and call
# os._exit.
#
# The script needs Debian's package python3-kubernetes.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >candidate.py <<'PY'
import os
import sys
import time

from kubernetes import client
from kubernetes.leaderelection import electionconfig, leaderelection
from kubernetes.leaderelection.resourcelock.configmaplock import ConfigMapLock

name, address = sys.argv[1:]


def work():
    while True:
        print(time.time(), flush=True)
        time.sleep(0.2)


def stop():
    print("stopped", flush=True)
    os._exit(0)


client.Configuration.set_default(client.Configuration(host=address))
leaderelection.LeaderElection(electionconfig.Config(
    ConfigMapLock("job", "default", name), lease_duration=5, renew_deadline=3, retry_period=1,
    onstarted_leading=work, onstopped_leading=stop)).run()
PY
cat >main.py <<'PY'
import http.server
import json
import subprocess
import sys
import threading
import time

config_map = None  # the only object of the API server
failing = False


class API(http.server.BaseHTTPRequestHandler):
    """The part of an API server that leader election uses."""

    def answer(self, code, body):
        self.send_response(code)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body or {"code": code}).encode())

    def do_GET(self):
        self.answer(500 if failing else 200 if config_map else 404, None if failing else config_map)

    def write(self):
        global config_map
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        version = config_map["metadata"]["resourceVersion"] if config_map else None
        if failing or body["metadata"].get("resourceVersion") != version:
            return self.answer(500 if failing else 409, None)
        body["metadata"]["resourceVersion"] = str(int(version or 0) + 1)
        config_map = body
        self.answer(200, body)

    do_POST = do_PUT = write

    def log_message(self, *_):
        pass


def serve(port=0):
    server = http.server.HTTPServer(("127.0.0.1", port), API)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


def candidate(name):
    address = "http://127.0.0.1:%d" % server.server_port
    process = subprocess.Popen([sys.executable, "candidate.py", name, address], text=True,
                               stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    process.start = float(process.stdout.readline())  # waits until it leads
    return process


server = serve()
for outage, seconds in ("answers with errors", 5), ("refuses connections", 2):
    config_map = None
    first = candidate("first")
    if outage == "answers with errors":
        failing = True
        time.sleep(seconds)
        failing = False
    else:
        server.shutdown()
        server.server_close()
        time.sleep(seconds)
        server = serve(server.server_port)
    second = candidate("second")
    result = "ended"
    for line in first.stdout:
        if line == "stopped\n":
            result = "stopped"
            break
        if float(line) > second.start + 1:
            result = "works beside the second"
            break
    print("the API server %s for %d s: the first leader %s" % (outage, seconds, result))
    for process in first, second:
        process.kill()
        process.wait()
PY
dpkg-query --show python3-kubernetes
output=$(/usr/bin/python3 main.py)
echo "$output"
expected='the API server answers with errors for 5 s: the first leader stopped
the API server refuses connections for 2 s: the first leader works beside the second'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
