"""Converts APScheduler's triggers into ones that fire at the same times on every replica."""

from __future__ import annotations

import copy
from datetime import datetime, timezone
from typing import Any

from apscheduler.triggers.base import BaseTrigger
from apscheduler.triggers.cron import CronTrigger
from apscheduler.triggers.interval import IntervalTrigger

from .._errors import InvalidRequestError
from .schedules import MILLISECOND, CronSchedule, IntervalSchedule, Schedule, current_time, to_datetime, to_millis


class Trigger(BaseTrigger):
    """Fires at the ticks of a schedule. The runner applies the jitter, so that it does not change a tick's ID."""

    def __init__(self, source: Any) -> None:
        if type(source) not in (CronTrigger, IntervalTrigger):
            raise InvalidRequestError(
                f"replicas could disagree about when a {type(source).__name__} fires; use a cron or interval trigger"
            )
        self.schedule = _from_cron(source) if type(source) is CronTrigger else _from_interval(source)
        if source.end_date:
            self.schedule.end = to_millis(source.end_date)
        self.jitter = source.jitter or 0

    def get_next_fire_time(self, previous_fire_time: datetime | None, now: datetime) -> datetime | None:
        tick = self.schedule.next_tick(to_millis(previous_fire_time or now))
        return None if tick is None else to_datetime(tick)

    def __str__(self) -> str:
        return self.schedule.description


def _from_interval(source: Any) -> Schedule:
    start = to_millis(source.start_date)
    # A start with a fraction of a second comes from this replica's clock. The default is one interval from now.
    from_clock = source.start_date.microsecond != 0
    schedule = IntervalSchedule(source.interval, anchor=0 if from_clock else start)
    if not from_clock or to_millis(source.start_date - source.interval) > current_time():
        schedule.start = start
    return schedule


def _from_cron(source: Any) -> Schedule:
    in_utc = copy.copy(source)
    in_utc.timezone = timezone.utc
    in_utc.start_date = in_utc.end_date = in_utc.jitter = None

    def next_wall_time(after: datetime) -> Any:
        return in_utc.get_next_fire_time(None, after + MILLISECOND)

    hours = next(field for field in source.fields if field.name == "hour")
    hourly = all(hours.get_next_value(datetime(2000, 1, 1, hour)) == hour for hour in range(24))
    schedule = CronSchedule(str(source), source.timezone, next_wall_time, hourly=hourly)
    if source.start_date:
        schedule.start = to_millis(source.start_date)
    return schedule
