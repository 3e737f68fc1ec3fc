"""Schedules whose ticks are the same on every replica, whenever it started.

All times and durations are integer milliseconds, and times count from the Unix epoch.
"""

from __future__ import annotations

import abc
import math
import time
from collections.abc import Callable
from datetime import datetime, timedelta, timezone, tzinfo
from typing import Any

from .._errors import InvalidRequestError

MILLISECOND = timedelta(milliseconds=1)
_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_DAY = 86_400_000
_MAX_LOOKBACK = 400 * _DAY  # enough for a yearly job
_OFFSET_CHECK_INTERVAL = 7 * _DAY  # a time zone does not change its offset twice within this time


def current_time() -> int:
    return time.time_ns() // 1_000_000


def to_millis(moment: datetime) -> int:
    return (moment - _EPOCH) // MILLISECOND


def to_datetime(millis: int) -> datetime:
    return _EPOCH + millis * MILLISECOND


def format_time(millis: int) -> str:
    """Formats a time in UTC like the rounds of `sidelock run`, with seconds only if they are needed."""
    precision = "milliseconds" if millis % 1000 else "seconds" if millis % 60_000 else "minutes"
    return to_datetime(millis).replace(tzinfo=None).isoformat(timespec=precision)


def _bisect(low: int, high: int, condition: Callable[[int], bool]) -> int:
    """Returns the first time in (low, high] that meets a condition, which must hold from then until high."""
    while high - low > 1:
        middle = (low + high) // 2
        if condition(middle):
            high = middle
        else:
            low = middle
    return high


class Schedule(abc.ABC):
    """A set of ticks between start and end, inclusive."""

    description: str
    start = 0
    end = math.inf
    jitter = 0

    @abc.abstractmethod
    def _next_match(self, after: int) -> int | None:
        """Is like next_tick, but ignores start and end."""

    def next_tick(self, after: int) -> int | None:
        """Returns the first tick that is later than the given time, if any."""
        tick = self._next_match(max(after, self.start - 1))
        return tick if tick is not None and tick <= self.end else None

    def latest_tick(self, at: int, within: int = _MAX_LOOKBACK) -> int | None:
        """Returns the last tick from at - within to at, inclusive, if any."""

        def none_follows(after: int) -> bool:
            tick = self.next_tick(after)
            return tick is None or tick > at

        return None if none_follows(at - within - 1) else _bisect(at - within - 1, at, none_follows)

    def max_jitter(self, tick: int) -> float:
        """Returns the longest delay of a tick. It stays short of the next tick, so that latest_tick can undo it."""
        return min(self.jitter, self.end - tick, (self.next_tick(tick) or math.inf) - tick - 1)

    def tick_id(self, tick: int) -> int:
        """Returns the time that identifies a tick across replicas."""
        return tick


class IntervalSchedule(Schedule):
    """Has a tick at start, and at every multiple of the interval after it."""

    def __init__(self, interval: timedelta) -> None:
        self._period = round(interval / MILLISECOND)
        if self._period <= 0:
            raise InvalidRequestError(f"the interval of a job must be at least 1 ms, not {interval}")
        self.description = f"every {interval}"

    def _next_match(self, after: int) -> int:
        return after + self._period - (after - self.start) % self._period

    def tick_id(self, tick: int) -> int:
        # Replicas with different starts still run the job only once per period.
        return tick - tick % self._period


class CronSchedule(Schedule):
    """Has a tick at certain wall-clock times of a time zone.

    Daylight saving time is handled here, so that the result cannot depend on the scheduler's version or on
    a replica's previous tick. An hourly schedule follows the clock. In any other, a skipped time is due
    when the clocks change, and a repeated time is due only the first time.

    next_wall_time returns the first match after a wall-clock time, or None. Both are expressed as if they were UTC.
    """

    def __init__(self, fields: str, zone: tzinfo, next_wall_time: Callable[[datetime], Any], *, hourly: bool) -> None:
        self._zone = zone
        self._next_wall_time = next_wall_time
        self._hourly = hourly
        self.description = f"{fields} in {zone}"

    def _offset(self, at: int) -> int:
        return (to_datetime(at).astimezone(self._zone).utcoffset() or timedelta()) // MILLISECOND

    def _is_repeated(self, at: int) -> bool:
        earlier_offset = self._offset(at - _DAY)
        shift = earlier_offset - self._offset(at)
        return shift > 0 and self._offset(at - shift) == earlier_offset

    def _next_match(self, after: int) -> int | None:
        offset = self._offset(after)
        while wall_time := self._next_wall_time(to_datetime(after + offset)):
            tick = to_millis(wall_time) - offset
            change = self._next_offset_change(offset, after, tick)
            if change is not None:
                shift = self._offset(change) - offset
                if not self._hourly and tick < change + shift:
                    return change
                after = change - 1
                offset += shift
            elif self._hourly or not self._is_repeated(tick):
                return tick
            else:
                after = tick
        return None

    def _next_offset_change(self, offset: int, after: int, until: int) -> int | None:
        for low in range(after, until, _OFFSET_CHECK_INTERVAL):
            high = min(until, low + _OFFSET_CHECK_INTERVAL)
            if self._offset(high) != offset:
                return _bisect(low, high, lambda at: self._offset(at) != offset)
        return None
