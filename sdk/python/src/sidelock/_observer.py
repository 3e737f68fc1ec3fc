"""Observation of an election."""

from __future__ import annotations

import time
from typing import NoReturn

from ._callers import forward_exit, new_thread
from ._core import Core
from ._errors import UnavailableError, error_from_problem, is_retryable
from ._options import check_name
from ._sync import Latch, first_of, log, now
from ._unary import Leader, leader_of, poll_election

_RETRY_INTERVAL = 0.5  # seconds


class _BaseObserver:
    def __init__(self, core: Core, name: str) -> None:
        check_name(name)
        core.check_open()
        self._core, self._name = core, name
        self._closed: Latch[None] = Latch()
        self._previous: list[Leader | None] = []  # empty until the first state is returned

    def __reduce__(self) -> NoReturn:
        raise TypeError("an observer cannot be copied or pickled; pass the client, and call observe on it")

    def close(self) -> None:
        """Ends the iteration, even if it is waiting. Any thread or a signal handler may call it."""
        self._closed.set(None)

    def _is_closed(self) -> bool:
        return bool(self._closed.values) or self._core.closed

    def _start(self, result: Latch[Leader | Exception | None], done: Latch[None]) -> None:
        """Polls in a daemon thread. A thread of an executor would delay other calls, and the program's exit."""

        def run() -> None:
            try:
                result.set(self._poll(done))
            except Exception as error:
                result.set(error)
            except (KeyboardInterrupt, SystemExit) as error:
                forward_exit(error)
                result.set(UnavailableError(f"election {self._name}: a signal interrupted the observer; try again"))

        new_thread("sidelock-observe", run).start()

    def _poll(self, done: Latch[None]) -> Leader | None:
        index, in_outage = None, False
        while not done.values:
            retry_at = now() + _RETRY_INTERVAL
            status, response = poll_election(self._core.endpoint, self._name, index)
            if status == 200:
                if [leader := leader_of(self._name, response)] != self._previous:
                    return leader
                if response["index"] != index:
                    index, in_outage = response["index"], False
                    continue
            else:
                error = error_from_problem(f"election {self._name}", response)
                if not is_retryable(response):
                    raise error
                if not in_outage and not done.values:
                    log.warning("%s; the observer is retrying", error)
                index, in_outage = None, True
            time.sleep(max(0, retry_at - now()))
        return None

    def _accept(self, result: Leader | Exception | None) -> Leader | None:
        if isinstance(result, Exception):
            raise result
        self._previous = [result]
        return result


class Observer(_BaseObserver):
    """An iterator over the leaders of an election, for one consumer. See Client.observe."""

    def __iter__(self) -> Observer:
        return self

    def __next__(self) -> Leader | None:
        result: Latch[Leader | Exception | None] = Latch()
        with first_of(result, self._closed, self._core.closing) as done:
            self._start(result, done)
            done.wait()
        if self._is_closed():
            raise StopIteration
        return self._accept(result.values[0])


class AsyncObserver(_BaseObserver):
    """The asyncio counterpart of Observer."""

    def __aiter__(self) -> AsyncObserver:
        return self

    async def __anext__(self) -> Leader | None:
        result: Latch[Leader | Exception | None] = Latch()
        with first_of(result, self._closed, self._core.closing) as done:
            self._start(result, done)
            await done.wait_async()
        if self._is_closed():
            raise StopAsyncIteration
        return self._accept(result.values[0])
