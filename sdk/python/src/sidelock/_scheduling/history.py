"""The record of a job's started ticks, which is stored as the value of its lock.

Rounds alone are not enough, for two reasons. The cluster retains only 16 of them, so a replica that was
cut off for longer would repeat old ticks. And a round's attempt is used up by the grant, so a sidecar that
failed at that moment would cost a tick that never started.

The record is a set of ranges rather than the latest tick, because ticks can start out of order: a new
replica does not know about the backlog of the others, and a clock can be far ahead.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field
from typing import NamedTuple

from .._errors import SidelockError

_MAX_RANGES = 64
_MAX_REPLICAS = 64


class Range(NamedTuple):
    """Consecutive ticks that have started."""

    first: int
    last: int
    following: int | None  # the tick that would extend the range


class Start(NamedTuple):
    tick: int
    token: int  # of the grant under which the start was recorded


@dataclass
class History:
    """All ticks are given by their IDs; see Schedule.tick_id."""

    schedule: str = ""  # of the replica that recorded the last start
    ranges: list[Range] = field(default_factory=list)  # oldest first
    last_started: int = 0
    attempts: int = 0  # at last_started, or 0 if that is only the tick before the job was first added
    # Each replica's last start, oldest first. A replica that got no response to its write finds out here
    # that the tick is still its own to run.
    starts: dict[str, Start] = field(default_factory=dict)

    @classmethod
    def decode(cls, data: bytes | None) -> History:
        if data is None:
            return cls()
        try:
            fields = json.loads(data)
            ranges = [Range(*item) for item in fields["ranges"]]
            starts = {replica: Start(*item) for replica, item in fields["starts"].items()}
            return cls(fields["schedule"], ranges, fields["last_started"], fields["attempts"], starts)
        except (AttributeError, KeyError, TypeError, ValueError):
            raise SidelockError("the lock's value was not written by a scheduler; rename the job") from None

    def encode(self) -> str:
        return json.dumps(asdict(self), separators=(",", ":"))

    def _has_started(self, tick: int) -> bool:
        return any(first <= tick <= last for first, last, _ in self.ranges)

    def may_start(self, tick: int, max_attempts: int) -> bool:
        """Only the last tick may be retried, because only its round is certain to tell whether it succeeded."""
        return not self._has_started(tick) or tick == self.last_started and self.attempts < max_attempts

    def was_scheduled(self, tick: int, schedule: str) -> bool:
        """Reports whether the tick is the last that started, or the job last ran before it and on this schedule."""
        return self.attempts > 0 if tick == self.last_started else self.schedule == schedule and self.last_started < tick

    def record_start(self, replica: str, start: Start, following: int | None) -> None:
        self.attempts = self.attempts + 1 if start.tick == self.last_started else 1
        self.last_started = start.tick
        others = [(key, other) for key, other in self.starts.items() if key != replica and other.tick != start.tick]
        self.starts = dict([*others, (replica, start)][-_MAX_REPLICAS:])
        if not self._has_started(start.tick):
            self._add_range(Range(start.tick, start.tick, following))

    def _add_range(self, added: Range) -> None:
        merged: list[Range] = []
        for item in sorted([*self.ranges, added]):
            if merged and merged[-1].following == item.first:
                item = item._replace(first=merged.pop().first)
            merged.append(item)
        if len(merged) > _MAX_RANGES:  # giving up the oldest gap cannot make a tick run twice
            merged[:2] = [merged[1]._replace(first=merged[0].first)]
        self.ranges = merged
