"""A Celery beat scheduler that runs on several replicas, and sends each due task once.

    celery -A shop beat --scheduler sidelock.celery:Scheduler

See docs/guides/python-schedulers.md for the guarantees. Beta: this module may change in a minor release.
"""

from __future__ import annotations

import contextlib
import copy
import functools
import signal
from collections.abc import Iterator
from datetime import datetime, timezone
from typing import Any

from celery import beat, signals
from celery.schedules import crontab, schedule

from ._errors import InvalidRequestError
from ._options import to_seconds
from ._scheduling.pool import Pool
from ._scheduling.runner import MAX_SLEEP, Job, Runner, Tick, Work
from ._scheduling.schedules import CronSchedule, IntervalSchedule, Schedule, current_time

__all__ = ["Scheduler"]

_SEND_TIMEOUT = 30  # seconds, so that a replica that hangs in a publish does not block the others
# The cluster stores this description. A crontab's repr differs between versions of Celery.
_CRONTAB_FORMAT = "{0._orig_minute} {0._orig_hour} {0._orig_day_of_month} {0._orig_month_of_year} {0._orig_day_of_week}"


class Scheduler(beat.Scheduler):
    """Sends the tasks of beat_schedule. It keeps its state in the cluster, and writes no schedule file.

    It reads these settings of the Celery app:
        sidelock_prefix: Required. The lock of an entry is named PREFIX/ENTRY.
        sidelock_client: A Client. The default is configured by the environment.
        sidelock_coalesce: Whether only the latest of several missed ticks is sent. Defaults to True.
        sidelock_max_attempts: How many times a tick may be sent until that succeeds. Defaults to 1.
        sidelock_ttl: For how many seconds a failed machine can delay an entry. Defaults to a tenth of
            the period, from 15 s to 5 minutes.

    Raises:
        InvalidRequestError: A setting is invalid, or the replicas could disagree about an entry's ticks.
    """

    def __init__(self, app: Any, *args: Any, **kwargs: Any) -> None:
        setting = app.conf.get
        if not (prefix := setting("sidelock_prefix")):
            raise InvalidRequestError("set app.conf.sidelock_prefix to a name that only this application uses")
        if (kwargs.get("schedule_filename") or app.conf.beat_schedule_filename) != "celerybeat-schedule":
            raise InvalidRequestError("the cluster stores the schedule; remove beat_schedule_filename and --schedule")
        max_attempts = setting("sidelock_max_attempts", 1)
        self._runner = Runner(prefix, setting("sidelock_client"), max_attempts, setting("sidelock_ttl"), _SEND_TIMEOUT)
        self._sender = Pool(1)
        self._was_sent = False
        self._checked_at = 0  # the ticks up to this time have been queued
        super().__init__(app, *args, **kwargs)

    def setup_schedule(self) -> None:
        self.merge_inplace(self.app.conf.beat_schedule)
        self.install_default_entries(self.schedule)
        for entry in self.schedule.values():
            self._to_job(entry)  # fail before any task is sent
        self._runner.start()

    def tick(self, *args: Any, **kwargs: Any) -> float:
        """Queues the ticks that are due, and returns the seconds until the next one. It does not block."""
        now = current_time()
        wake_at = now + 1000 * min(float(self.max_interval), MAX_SLEEP)
        for job in map(self._to_job, list(self.schedule.values())):
            if not self._checked_at and (latest := job.schedule.latest_tick(now)):
                self._runner.submit(job, latest, only_if_missed=True)  # as Celery does with its schedule file
            times = []
            due = job.schedule.next_tick(self._checked_at or now)
            while due and due <= now:
                times.append(due)
                due = job.schedule.next_tick(due)
            self._runner.submit(job, *times)
            wake_at = min(wake_at, due or wake_at)
        self._checked_at = now
        return max(0, wake_at - current_time()) / 1000

    def apply_async(self, *args: Any, **kwargs: Any) -> Any:
        """Publishes a task, and records that, because apply_entry only logs a failure."""
        result = super().apply_async(*args, **kwargs)
        self._was_sent = True
        return result

    def close(self) -> None:
        """Waits for the tasks that are being sent, and leaves the other ticks to the other replicas."""
        self._runner.stop()
        super().close()

    def _to_job(self, entry: Any) -> Job:
        self._runner.lock_name(entry.name)
        setting = self.app.conf.get
        deadline = setting("beat_cron_starting_deadline") if type(entry.schedule) is crontab else None
        return Job(
            entry.name,
            entry.task,
            self._to_schedule(entry),
            functools.partial(self._connect, entry),
            self._sender,
            coalesce=setting("sidelock_coalesce", True),
            max_delay=None if deadline is None else to_seconds("beat_cron_starting_deadline", deadline),
        )

    def _to_schedule(self, entry: Any) -> Schedule:
        source = entry.schedule
        if type(source) not in (schedule, crontab) or source.nowfun or getattr(source, "relative", False):
            raise InvalidRequestError(
                f"entry {entry.name!r}: replicas could disagree about when {source!r} is due; "
                "use an interval or a crontab, without nowfun or relative"
            )
        if type(source) is schedule:
            return IntervalSchedule(source.run_every)
        if not self.app.conf.timezone and not self.app.conf.enable_utc:
            raise InvalidRequestError(f"entry {entry.name!r} depends on the machine's time zone; set app.conf.timezone")
        next_match = functools.partial(_next_match, source)
        if not next_match(datetime(2000, 1, 1, tzinfo=timezone.utc)):
            raise InvalidRequestError(f"entry {entry.name!r} is never due; check its day and month")
        return CronSchedule(_CRONTAB_FORMAT.format(source), self.app.timezone, next_match, hourly=len(source.hour) == 24)

    @contextlib.contextmanager
    def _connect(self, entry: Any) -> Iterator[Work]:
        """Opens a connection for one tick. An idle one could turn out to be broken only after the tick has started."""
        self.app.set_current()
        with self.app.connection_for_write() as connection:
            connection.ensure_connection(max_retries=len(connection.alt) or 1, interval_start=0)  # try every broker
            yield functools.partial(self._send, entry, self.Producer(connection.default_channel, auto_declare=False))

    def _send(self, entry: Any, producer: Any, tick: Tick) -> None:
        entry = copy.copy(entry)
        headers = {**(entry.options.get("headers") or {}), "sidelock_scheduled_at": tick.scheduled_at.isoformat()}
        # Beat reads no results. The option keeps it away from the result backend, and the header is for the worker.
        task = self.app.tasks.get(entry.task)
        headers.setdefault("ignore_result", entry.options.get("ignore_result", bool(task and task.ignore_result)))
        # By default, Celery repeats a publish whose outcome is unknown, which can deliver the task twice.
        entry.options = {"retry": False, **entry.options, "headers": headers, "ignore_result": True}
        self._was_sent = False
        self.apply_entry(entry, producer=producer)
        if not self._was_sent:
            raise RuntimeError("failed to publish the task; Celery has logged the cause")


def _exit_on_first_sigterm(sender: Any, **_: Any) -> None:
    """Keeps a second SIGTERM from killing the beat process of a worker while it sends a task.

    It receives two if the whole service is signaled, as by systemd, because the worker sends its own.
    """

    def handle(*_: object) -> None:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        raise SystemExit

    if isinstance(sender.scheduler, Scheduler):
        signal.signal(signal.SIGTERM, handle)


signals.beat_embedded_init.connect(_exit_on_first_sigterm)


def _next_match(source: Any, after: datetime) -> Any:
    """Returns the next time that matches, as if the crontab were in UTC."""
    in_utc = copy.copy(source)
    in_utc.tz, in_utc.nowfun = timezone.utc, lambda: after
    try:
        return after + in_utc.remaining_delta(after)[1]
    except RuntimeError:  # Celery found no matching date
        return None
