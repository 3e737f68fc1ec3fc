"""What Client and AsyncClient have in common."""

from __future__ import annotations

import copy
import os
import socket
import weakref

from ._endpoint import Endpoint, fork_lock
from ._errors import InvalidRequestError
from ._grant import reject_nested_acquire
from ._hold import Hold
from ._manager import Manager
from ._options import Duration, Spec, to_seconds
from ._tls import Path, TLSFiles

CLOSE_TIMEOUT = 2  # seconds for which close waits for releases


def _close_manager(managers: list[Manager]) -> Manager | None:
    if not managers or managers[0].pid != os.getpid():
        return None
    managers[0].post(managers[0].close)
    return managers[0]


class Core:
    """A client's configuration, and its manager for the current process."""

    def __init__(
        self,
        server: str | None,
        api_key: str | None,
        api_key_file: Path | None,
        tls: TLSFiles,
        owner: str | None,
        unavailable_timeout: Duration,
    ) -> None:
        self.endpoint = Endpoint(server, api_key, api_key_file, tls)
        self.unavailable_timeout = to_seconds("unavailable_timeout", unavailable_timeout)
        self._owner, self._hostname = owner, socket.gethostname()
        self.closed = False
        self._managers: list[Manager] = []  # at most one; a list, so that the finalizer can share it
        weakref.finalize(self, _close_manager, self._managers).atexit = False

    def owner(self, override: str | None) -> str:
        return override or self._owner or f"{self._hostname}:{os.getpid()}"

    def check_open(self) -> None:
        if self.closed:
            raise InvalidRequestError("the client is closed")

    def new_hold(self, spec: Spec, caller: object) -> Hold:
        """Returns a hold that has not been started."""
        self.check_open()
        reject_nested_acquire(spec, self.endpoint.url, caller)
        return Hold(self._current_manager() or self._start_manager(), spec)

    def _current_manager(self) -> Manager | None:
        for manager in self._managers:
            if manager.pid == os.getpid() and not manager.failure:
                return manager
        return None

    def _start_manager(self) -> Manager:
        """Starts an I/O thread on first use, after a fork, and after the previous one has failed."""
        with fork_lock:
            self.check_open()
            if manager := self._current_manager():
                return manager
            for inherited in self._managers:
                if inherited.pid != os.getpid():  # servers that fork from C skip Python's fork handlers
                    inherited.close_descriptors()
            manager = Manager(self.endpoint, self.unavailable_timeout)
            self._managers[:] = [manager]
        manager.start()
        return manager

    def close(self) -> Manager | None:
        """Starts closing, and returns the manager to wait for."""
        with fork_lock:
            self.closed = True
        return _close_manager(self._managers)


def raise_if_failed(hold: Hold) -> None:
    if error := hold.acquired.values[0]:
        raise copy.copy(error)
