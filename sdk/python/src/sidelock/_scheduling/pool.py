"""A pool of daemon threads. Those of concurrent.futures would let a stuck job prevent the process's exit."""

from __future__ import annotations

import heapq
import threading
from collections.abc import Iterator

from .._callers import new_thread
from .._sync import now

_IDLE_TIMEOUT = 90  # seconds, after which a thread exits


class Pool:
    """Runs tasks in up to size threads. A task is a generator that yields the seconds for which it frees its thread."""

    def __init__(self, size: int) -> None:
        self.size = size
        self._changed = threading.Condition()
        self._waiting: list[tuple[float, int, Iterator[float]]] = []  # a heap, by the time to resume
        self._busy = 0
        self._threads = 0

    def submit(self, task: Iterator[float], delay: float = 0) -> None:
        with self._changed:
            if self._threads < min(self.size, self._busy + len(self._waiting) + 1):
                new_thread("sidelock-job", self._run).start()
                self._threads += 1
            heapq.heappush(self._waiting, (now() + delay, id(task), task))
            self._changed.notify_all()

    def _run(self) -> None:
        while task := self._await_task():
            delay = next(task, None)
            with self._changed:
                self._busy -= 1
                if delay is not None:
                    self.submit(task, delay)

    def _await_task(self) -> Iterator[float] | None:
        with self._changed:
            while self._changed.wait_for(lambda: self._waiting, _IDLE_TIMEOUT):
                if (delay := self._waiting[0][0] - now()) <= 0:
                    self._busy += 1
                    return heapq.heappop(self._waiting)[-1]
                self._changed.wait(delay)
            self._threads -= 1
            return None
