"""A real one-node sidecar for the tests of an application. It requires a POSIX system."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import subprocess
import tempfile
import threading
import urllib.parse
from typing import Any

from ._client import Client
from ._errors import InvalidRequestError, UnavailableError, error_from_problem
from ._grant import AsyncGrant, Grant
from ._hold_table import is_outcome_unknown
from ._sync import Latch
from ._unary import force_release

__all__ = ["Sidecar"]

_TIMEOUT = 60  # seconds
_MAX_TMPDIR_BYTES = 70  # the path of the admin socket must fit in a socket address
# Runs a command until standard input has a line or is closed, and then deletes the directory $0. Unlike an exit
# handler, this also cleans up after a test process that was killed.
_SUPERVISOR = '"$@" & exec 2>/dev/null; read -r _; kill -9 $!; wait; command -p rm -rf "$0"'


class Sidecar:
    """Runs SIDELOCK_BINARY, or sidelock from the PATH, on free ports. Close it, or use it in a `with` statement.

    The sidecar and its clients ignore all other SIDELOCK_* variables. The constructor raises
    UnavailableError if the binary is missing, or is not ready within 60 s.

    Attributes:
        server: The sidecar's URL.
    """

    def __init__(self) -> None:
        name = os.environ.get("SIDELOCK_BINARY") or "sidelock"
        if not (binary := shutil.which(name)):
            raise UnavailableError(f"{name} was not found; put sidelock on the PATH, or set SIDELOCK_BINARY")
        parent = None if len(os.fsencode(tempfile.gettempdir())) <= _MAX_TMPDIR_BYTES else "/tmp"
        directory = tempfile.mkdtemp(prefix="sidelock-", dir=parent)
        self._admin = Client(f"unix://{urllib.parse.quote(directory)}/admin.sock")
        self._clients: list[Client] = []
        self._last_line = "it logged nothing"
        self._process = subprocess.Popen(
            ["/bin/sh", "-c", _SUPERVISOR, directory, binary, "serve", "--node=test", "--bootstrap-expect=1",
             "--cluster-state=new", f"--data-dir={directory}", "--api-addr=127.0.0.1:0", "--peer-addr=127.0.0.1:0",
             "--log-format=json"],
            env={key: value for key, value in os.environ.items() if not key.startswith("SIDELOCK_")},
            stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, start_new_session=True,
        )
        try:
            port: Latch[int | None] = Latch()
            threading.Thread(target=self._read_log, args=(port,), name="sidelock-sidecar", daemon=True).start()
            if not port.wait(_TIMEOUT) or not port.values[0]:
                raise UnavailableError(f"{binary} did not become ready: {self._last_line}")
        except BaseException:
            self.close()
            raise
        self.server = f"http://127.0.0.1:{port.values[0]}"

    def _read_log(self, port: Latch[int | None]) -> None:
        assert self._process.stderr
        with self._process.stderr as lines:
            for line in lines:
                self._last_line = line.decode(errors="replace").strip()
                with contextlib.suppress(KeyError, TypeError, ValueError):
                    if (entry := json.loads(line))["msg"] == "ready":
                        port.set(urllib.parse.urlsplit(entry["api"]).port)
        port.set(None)

    def client(self, **options: Any) -> Client:
        """Returns a new Client that is closed with the sidecar. Its `aio` property is an AsyncClient."""
        client = Client(self.server, **options)
        self._clients.append(client)
        return client

    def lose(self, grant: Grant | AsyncGrant) -> None:
        """Force-releases only this grant, and blocks until its client has seen the loss.

        It also works in a coroutine. It raises InvalidRequestError if the grant has already ended.
        """
        hold = grant._hold
        if hold.ended.values:
            raise InvalidRequestError(f"{hold.spec.label} has already been lost or released")
        ok, response = force_release(self._admin._core.endpoint, hold, "revoked by a test")
        if not ok and not is_outcome_unknown(response):  # without a response, the grant shows the outcome
            raise error_from_problem(hold.spec.label, response)
        if not hold.ended.wait(_TIMEOUT):
            raise UnavailableError(f"{hold.spec.label}: the client did not report the loss within {_TIMEOUT} s")

    def close(self) -> None:
        """Closes the clients, stops the sidecar, and deletes its data. It is idempotent."""
        try:
            while self._clients:
                self._clients.pop().close()
        finally:
            if (stdin := self._process.stdin) and not stdin.closed:
                with contextlib.suppress(BrokenPipeError), stdin:
                    stdin.write(b"\n")  # a forked child may keep the pipe open
            self._process.wait()

    def __enter__(self) -> Sidecar:
        return self

    def __exit__(self, exc_type: object, error: object, traceback: object) -> None:
        self.close()
