"""The error handling that both leader loops share."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import threading
from collections.abc import Callable, Iterator

from ._errors import LockLostError, UnavailableError
from ._hold import Hold
from ._sync import log


@contextlib.contextmanager
def log_final_error(name: str, is_canceled: Callable[[], bool] = lambda: False) -> Iterator[None]:
    """Logs the error that ends a leader loop, which often runs in a task or future whose result nobody reads.

    is_canceled reports whether the loop's own task was canceled. The work also raises CancelledError if it awaits
    something else that was canceled, and that is a failure.
    """
    try:
        yield
    except BaseException as error:
        if not (is_canceled() if isinstance(error, asyncio.CancelledError) else _is_exit_request(error)):
            log.error("election %s: the leader loop failed, and will not campaign again", name, exc_info=error)
        raise


def _is_exit_request(error: BaseException) -> bool:
    if isinstance(error, SystemExit):  # other threads discard its status
        return not error.code or threading.current_thread() is threading.main_thread()
    greenlet_exit = getattr(sys.modules.get("greenlet"), "GreenletExit", GeneratorExit)
    return isinstance(error, (KeyboardInterrupt, GeneratorExit, greenlet_exit))


class LeaderErrors:
    """Decides which errors end a leader loop, and logs the others."""

    def __init__(self) -> None:
        self._last_message = ""
        self._outer = sys.exc_info()[1]  # the loop itself may run in an exception handler

    def _hidden_by(self, error: BaseException) -> list[BaseException]:
        """Returns the exceptions of the work that the error has replaced, as in a `finally` clause."""
        chain = [error]
        while (context := chain[-1].__context__) is not None and context is not self._outer and context not in chain:
            chain.append(context)
        return chain[1:]

    def handle(self, error: Exception, term: Hold | None, stopping: bool) -> bool:
        """Returns False if the loop must raise the error. term is None if the work has not started."""
        if term is None:
            if not isinstance(error, (LockLostError, UnavailableError)):
                return False
        elif any(isinstance(hidden, (SystemExit, KeyboardInterrupt)) for hidden in self._hidden_by(error)):
            return False  # the program was exiting
        elif not term.is_own_error(error):
            if not term.was_lost():
                return False
            log.error("%s: the work failed after the leadership was lost", term.spec.label, exc_info=error)
        elif any(isinstance(hidden, Exception) and not term.is_own_error(hidden) for hidden in self._hidden_by(error)):
            log.error("%s: the leadership ended while the work was handling an error", term.spec.label, exc_info=error)
        if not stopping and (term or str(error) != self._last_message):  # log once per outage
            self._last_message = str(error)
            log.warning("%s; campaigning again", error)
        return True
