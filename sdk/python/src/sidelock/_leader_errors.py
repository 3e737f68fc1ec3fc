"""The error handling that both leader loops share."""

from __future__ import annotations

from ._errors import LockLostError, UnavailableError
from ._hold import Hold
from ._sync import log


class LeaderErrors:
    """Decides which errors end a leader loop, and logs the others (issue 67)."""

    def __init__(self) -> None:
        self._last_message = ""

    def handle(self, error: Exception, term: Hold | None, stopping: bool) -> bool:
        """Returns False if the loop must raise the error. term is None if the work has not started."""
        if term is None:
            if not isinstance(error, (LockLostError, UnavailableError)):
                return False
        elif not term.is_own_error(error):
            if not term.was_lost():
                return False
            log.error("%s: the work failed after the leadership was lost", term.spec.label, exc_info=error)
        if not stopping and (term or str(error) != self._last_message):  # log once per outage
            self._last_message = str(error)
            log.warning("%s; campaigning again", error)
        return True
