"""What Client and AsyncClient have in common."""

from __future__ import annotations

import copy
import os
import pathlib
import socket
import sys
import weakref
from typing import TypeVar

from ._callers import current_caller
from ._endpoint import Endpoint, fork_lock
from ._errors import InvalidRequestError, LockHeldError
from ._hold import Hold
from ._manager import Manager
from ._nesting import current_context, is_nested
from ._options import Duration, Spec, to_seconds
from ._sync import Latch
from ._tls import Path, TLSFiles

RELEASE_TIMEOUT = 2  # seconds for which close waits for releases

ClientT = TypeVar("ClientT", bound="BaseClient")


def _close_manager(managers: list[Manager]) -> Manager | None:
    if not managers or managers[0].pid != os.getpid():
        return None
    managers[0].post(managers[0].close)
    return managers[0]


def _absolute(path: Path | None) -> str | None:
    return str(pathlib.Path(path).absolute()) if path else None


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
        close_timeout: Duration,
    ) -> None:
        # The program may change its working directory later.
        api_key_file, tls = _absolute(api_key_file), TLSFiles(*map(_absolute, tls))
        self._arguments = server, api_key, api_key_file, tls, owner, unavailable_timeout, close_timeout
        self.endpoint = Endpoint(server, api_key, api_key_file, tls)
        self.unavailable_timeout = to_seconds("unavailable_timeout", unavailable_timeout)
        self.close_timeout = to_seconds("close_timeout", close_timeout)
        self._owner, self._hostname = owner, socket.gethostname()
        self.closing: Latch[None] = Latch()
        self._managers: list[Manager] = []  # at most one; a list, so that the finalizer can share it
        weakref.finalize(self, _close_manager, self._managers).atexit = False

    def __reduce__(self) -> tuple[object, ...]:
        """Builds a copy from the arguments alone, so that it has no state and nothing from this environment."""
        return Core, self._arguments

    @property
    def closed(self) -> bool:
        return bool(self.closing.values)

    def owner(self, override: str | None) -> str:
        return override or self._owner or f"{self._hostname}:{os.getpid()}"

    def check_open(self) -> None:
        if self.closed:
            raise InvalidRequestError("the client is closed")

    def new_hold(self, spec: Spec, *, blocking: bool) -> Hold:
        """Returns a hold that has not been started."""
        self.check_open()
        manager = self._current_manager()
        if sys.is_finalizing() or manager and not manager.can_respond():
            raise InvalidRequestError(f"{spec.label} cannot be acquired in a finalizer; clean up explicitly instead")
        manager, caller = manager or self._start_manager(), current_caller()
        hold = Hold(manager, spec.as_nested() if is_nested(spec, manager, caller, blocking) else spec)
        hold.client = self
        hold.context = current_context() if blocking else None
        hold.callers.append(weakref.ref(caller))
        return hold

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
            manager = Manager(self.endpoint, self.unavailable_timeout, self.close_timeout)
            self._managers[:] = [manager]
        manager.start()
        return manager

    def close(self) -> Manager | None:
        """Starts closing, and returns the manager to wait for."""
        with fork_lock:
            self.closing.set(None)
        return _close_manager(self._managers)


class BaseClient:
    """Gives a shallow copy of a client its own Core, as a deep copy and a pickle have."""

    _core: Core

    def __copy__(self: ClientT) -> ClientT:
        client = object.__new__(type(self))
        vars(client).update(vars(self), _core=copy.copy(self._core))
        return client


def raise_if_failed(hold: Hold) -> None:
    if error := hold.acquired.values[0]:
        if hold.spec.is_nested and isinstance(error, LockHeldError):
            raise LockHeldError(
                f"{hold.spec.label} is already held by this thread or task, and a nested acquire does not wait "
                "because it could deadlock; use the existing grant, or detach it before you pass it on", error.code,
            )
        raise copy.copy(error)
