"""Helpers for the tests, which need a sidecar at SIDELOCK_SERVER. README.md says how to run them."""

import json
import logging
import os
import subprocess
import sys
import textwrap
import time
import unittest
import urllib.parse
import urllib.request
import uuid
from concurrent.futures import ThreadPoolExecutor

SOURCE = os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "src")
sys.path.insert(0, SOURCE)

import sidelock  # noqa: E402

TIMEOUT = 60  # seconds, for anything that is expected to happen
LONG_TTL = 600  # seconds, for a lease that must not expire during a test

logging.getLogger("sidelock").addHandler(logging.NullHandler())


def call(method, path, **form):
    data = urllib.parse.urlencode(form).encode() or None
    request = urllib.request.Request(f"{os.environ['SIDELOCK_SERVER']}/v1/{path}", data, method=method)
    with urllib.request.urlopen(request) as response:
        return json.load(response)


def lock_state(name):
    return call("GET", f"locks/{name}")


def revoke(grant):
    """Releases a grant's lease behind the client's back, as if it had expired."""
    call("DELETE", f"{grant._hold.spec.kind}s/{grant._hold.spec.names[0]}", lease=grant._hold.lease)


def eventually(condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        if time.monotonic() > deadline:
            raise AssertionError("condition was not met in time")
        time.sleep(0.01)


class TestCase(unittest.TestCase):
    def setUp(self):
        self.name = "py-" + uuid.uuid4().hex[:8]
        self.pool = ThreadPoolExecutor(4)
        self.addCleanup(self.pool.shutdown)
        self.client = self.new_client()

    def new_client(self, *args, **options):
        client = sidelock.Client(*args, **{"unavailable_timeout": TIMEOUT, **options})
        self.addCleanup(client.close)
        return client

    def await_queue(self, length):
        eventually(lambda: lock_state(self.name)["queue_length"] == length)

    def await_free(self):
        eventually(lambda: lock_state(self.name)["state"] == "free")

    def run_script(self, script, python=sys.executable):
        """Runs a program with the lock's name as its argument, and returns the words that it prints."""
        result = subprocess.run(
            [python, "-c", textwrap.dedent(script), self.name], capture_output=True, text=True,
            timeout=TIMEOUT, env={**os.environ, "PYTHONPATH": os.pathsep.join([SOURCE, os.path.dirname(__file__)])},
        )
        self.assertEqual((result.returncode, result.stderr), (0, ""))
        return result.stdout.split()
