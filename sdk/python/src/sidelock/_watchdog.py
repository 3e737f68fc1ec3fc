"""Detection of a blocked event loop."""

from __future__ import annotations

import asyncio

from ._sync import call_in_loop, now

_PROBES_PER_LIMIT = 12


class LoopWatchdog:
    """Measures how long an event loop has not run its callbacks.

    The I/O thread keeps sending keepalives while a loop is blocked, so the sidecar cannot tell that
    the program is stuck. The client therefore applies max_silence to the loop itself.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, limit: float) -> None:
        self._loop, self._limit = loop, limit
        self._ran_at = now()
        self._probing = False

    def time_left(self, at: float) -> float:
        """Returns the seconds until the loop counts as frozen. The I/O thread calls it on every tick."""
        if not self._probing and at - self._ran_at >= self._limit / _PROBES_PER_LIMIT:
            self._probing = True
            call_in_loop(self._loop, self._record_run)
        return self._ran_at + self._limit - at

    def _record_run(self) -> None:
        self._ran_at, self._probing = now(), False
