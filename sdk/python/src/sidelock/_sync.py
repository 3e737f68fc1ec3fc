"""The clock, and a one-time event that threads, greenlets and asyncio tasks can all wait for."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any, Generic, TypeVar

T = TypeVar("T")

log = logging.getLogger("sidelock")

# Deadlines need a monotonic clock that includes suspended time, which time.monotonic omits.
now: Callable[[], float]
if sys.platform == "linux":
    now = functools.partial(time.clock_gettime, time.CLOCK_BOOTTIME)
elif sys.platform == "darwin":
    now = functools.partial(time.clock_gettime, time.CLOCK_MONOTONIC)
else:
    now = time.monotonic


class Latch(Generic[T]):
    """A value that is set once. The first call to set wins.

    It has no mutex, and relies on single list operations being atomic. A signal handler can
    therefore use it, and neither KeyboardInterrupt nor a fork can leave it locked.
    """

    __slots__ = ("_listeners", "values")

    def __init__(self) -> None:
        self.values: list[T] = []  # empty until the latch is set; only the first item counts
        self._listeners: list[Callable[[], object]] = []

    def set(self, value: T) -> bool:
        """Sets the value, calls the listeners, and reports whether this call won."""
        if self.values:
            return False
        self.values.append(value)
        self._notify()
        return self.values[0] is value

    def add_listener(self, listener: Callable[[], object]) -> None:
        """Calls listener once the latch is set. It must neither block nor raise."""
        self._listeners.append(listener)
        if self.values:
            self._notify()

    def remove_listener(self, listener: Callable[[], object]) -> None:
        if not self.values:
            with contextlib.suppress(ValueError):
                self._listeners.remove(listener)

    def _notify(self) -> None:
        while self._listeners:
            try:
                listener = self._listeners.pop(0)
            except IndexError:  # another thread took the last one
                return
            listener()

    def wait(self, timeout: float | None = None) -> bool:
        """Blocks until the latch is set or the timeout passes, and reports whether it is set."""
        if not self.values:
            gate = threading.Lock()
            gate.acquire()
            self.add_listener(gate.release)
            try:
                gate.acquire(timeout=-1 if timeout is None else min(max(0, timeout), threading.TIMEOUT_MAX))
            finally:
                self.remove_listener(gate.release)
        return bool(self.values)

    async def wait_async(self, timeout: float | None = None) -> bool:
        """Is like wait, but suspends only the current task."""
        if not self.values:
            loop = asyncio.get_running_loop()
            future: asyncio.Future[None] = loop.create_future()
            listener = functools.partial(_wake, future)
            timer = None if timeout is None else loop.call_later(timeout, _resolve, future)
            self.add_listener(listener)
            try:
                await future
            finally:
                self.remove_listener(listener)
                if timer:
                    timer.cancel()
        return bool(self.values)


@contextlib.contextmanager
def first_of(*latches: Latch[Any]) -> Iterator[Latch[None]]:
    """Yields a latch that is set when one of the given ones is, or when the block exits."""
    first: Latch[None] = Latch()
    listener = functools.partial(first.set, None)
    try:
        for latch in latches:
            latch.add_listener(listener)
        yield first
    finally:
        first.set(None)
        for latch in latches:
            latch.remove_listener(listener)


# A thread-local would be shared by all greenlets if it were created before gevent's monkey-patching.
_batches: dict[threading.Thread, dict[asyncio.AbstractEventLoop, list[asyncio.Future[None]]]] = {}


@contextlib.contextmanager
def batched_wakeups() -> Iterator[None]:
    """Wakes each event loop once for all latches that the block sets, because a wakeup takes a system call."""
    thread = threading.current_thread()
    _batches[thread] = {}
    try:
        yield
    finally:
        for loop, futures in _batches.pop(thread).items():
            call_in_loop(loop, functools.partial(_resolve, *futures))


def _wake(future: asyncio.Future[None]) -> None:
    if (batch := _batches.get(threading.current_thread())) is None:
        call_in_loop(future.get_loop(), functools.partial(_resolve, future))
    else:
        batch.setdefault(future.get_loop(), []).append(future)


def _resolve(*futures: asyncio.Future[None]) -> None:
    for future in futures:
        if not future.done():
            future.set_result(None)


def call_in_loop(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    """Schedules a callback from any thread. It does nothing if the loop is closed."""
    try:
        loop.call_soon_threadsafe(callback)
    except RuntimeError:
        pass
