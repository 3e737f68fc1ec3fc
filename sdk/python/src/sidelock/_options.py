"""Validation and encoding of the arguments of an acquire.

This runs in the caller's thread, so that an invalid argument cannot disturb the I/O thread.
"""

from __future__ import annotations

import json
import math
from collections.abc import Iterable
from datetime import timedelta
from typing import Union

from ._errors import InvalidRequestError

Duration = Union[float, timedelta]

DEFAULT_TTL = 15.0
_MAX_REQUEST_BYTES = 16 * 1024 - 256  # the sidecar's limit on a line, less the fields that are added later

_encode = json.JSONEncoder(separators=(",", ":"), allow_nan=False).encode


def to_seconds(parameter: str, value: Duration) -> float:
    seconds = value.total_seconds() if isinstance(value, timedelta) else value
    if isinstance(seconds, bool) or not isinstance(seconds, (int, float)) or not 0 <= seconds < math.inf:
        raise InvalidRequestError(f"{parameter} must be a non-negative number of seconds or a timedelta, not {value!r}")
    return seconds


def format_duration(seconds: float) -> str:
    return f"{round(1000 * seconds)}ms"


def to_names(names: Iterable[str]) -> tuple[str, ...]:
    result = () if isinstance(names, str) else tuple(names)
    if not result:
        raise InvalidRequestError(f"names must be a non-empty list of strings, not {names!r}")
    return result


class Spec:
    """What to acquire, and how. The *_fields attributes are JSON objects without their braces."""

    def __init__(
        self,
        kind: str,
        names: tuple[str, ...],
        owner: str,
        *,
        ttl: Duration,
        wait: Duration | None,
        grace: Duration | None,
        shared: bool = False,
        next_run_in: Duration | None = None,
        **parameters: object,
    ) -> None:
        for name in names:
            if not isinstance(name, str):
                raise InvalidRequestError(f"name must be a string, not {name!r}")
        self.kind, self.names, self.name = kind, names, ",".join(names)
        self.label = f"{kind} {self.name}"
        self.ttl = to_seconds("ttl", ttl)
        self.wait = None if wait is None else to_seconds("wait", wait)
        self.next_run_in = None if next_run_in is None else to_seconds("next_run_in", next_run_in)
        self.grace = max(0.05, self.ttl / 20) if grace is None else to_seconds("grace", grace)
        if grace is not None and self.grace > self.ttl / 2:
            raise InvalidRequestError(f"grace must be at most half of the TTL, which is {self.ttl} s")
        self.has_round = parameters.get("round") is not None
        self.is_exclusive = not shared and parameters.get("limit") in (None, 1)

        given = {key: value for key, value in parameters.items() if value is not None}
        if shared:
            given["mode"] = "shared"
        try:
            self.release_fields = f'"kind":"{kind}","name":{_encode(names[0])}'
            target = self.release_fields if len(names) == 1 else f'"names":{_encode(names)}'
            self.resume_fields = f'{target},"owner":{_encode(owner)}'
            self.acquire_fields = f'{self.resume_fields},"ttl":"{format_duration(self.ttl)}"'
            if given:
                self.acquire_fields += "," + json.dumps(given, allow_nan=False, default=dict)[1:-1]
        except (TypeError, ValueError) as error:
            raise InvalidRequestError(f"{self.label}: an argument has the wrong type: {given!r}") from error
        if len(self.acquire_fields) > _MAX_REQUEST_BYTES:
            raise InvalidRequestError(f"{kind} request exceeds 16 KiB; pass fewer names or less metadata")
