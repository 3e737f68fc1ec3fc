"""Runs each tick of a job on one replica.

Every replica queues every tick, and requests the job's lock for that tick's round. The holder records the
start in the job's History, does the work, and reports the outcome with the release. A tick stays in the
queue until the replica knows that it has started somewhere, or coalesces it with a later one.
"""

from __future__ import annotations

import atexit
import contextlib
import copy
import functools
import hashlib
import multiprocessing.util
import os
import random
import threading
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass, field
from datetime import datetime

from .._callers import forward_exit, is_from_signal
from .._client import Client
from .._errors import InvalidRequestError, LockHeldError, RoundDoneError, RoundFailedError, SidelockError
from .._grant import Grant
from .._hold import Hold
from .._options import DEFAULT_TTL, Duration, check_name, to_seconds
from .._sync import log
from .._sync import now as monotonic_now
from .history import History, Start
from .pool import Pool
from .schedules import Schedule, current_time, format_time, to_datetime

_MAX_ROUND_ATTEMPTS = 100  # the cluster's limit; History enforces max_attempts
_EXIT_PRIORITY = 100  # before multiprocessing closes the pools and queues that a job may use

# These durations are in seconds.
MAX_SLEEP = 5.0  # so that a step of the clock is noticed
_MAX_DEFAULT_TTL = 300
_MIN_POLL_INTERVAL = 0.025
_MAX_POLL_INTERVAL = 2
_RETRY_INTERVAL = 0.5
_RELEASE_TIMEOUT = 5  # for which a shutdown waits until jobs that lost their locks stop, and outcomes are recorded


@dataclass(frozen=True)
class Tick:
    """One scheduled run of a job.

    Attributes:
        scheduled_at: When the tick was due, in UTC and without jitter.
        grant: The job's lock, for check, wait, on_lost and token. Do not release it or save a value.
    """

    scheduled_at: datetime
    grant: Grant


Work = Callable[[Tick], object]  # if it is a generator, it runs like a task of a Pool


@dataclass(frozen=True)
class Job:
    """What to run, and when. Durations are in seconds."""

    name: str
    function_name: str
    schedule: Schedule
    # Provides the work before the lock is requested. An error on entry leaves the tick to any replica.
    prepare: Callable[[], contextlib.AbstractContextManager[Work]]
    pool: Pool
    coalesce: bool = False
    max_delay: float | None = None
    on_missed: Callable[[datetime], object] = lambda _: None
    is_enabled: Callable[[], bool] = lambda: True  # otherwise, delayed ticks are dropped


@dataclass(eq=False)
class _QueuedTick:
    job: Job
    due: int
    only_if_missed: bool  # it was due before this replica had the job
    failed_rounds: int = 0
    has_conflict: bool = False  # another function has requested its round
    poll_interval: float = _MIN_POLL_INTERVAL
    unused_tokens: set[int] = field(default_factory=set)  # may have recorded a start, but did not run the work

    @property
    def id(self) -> int:
        return self.job.schedule.tick_id(self.due)

    @property
    def round(self) -> str:
        return format_time(self.id) + (f"/{self.failed_rounds + 1}" if self.failed_rounds else "")


class Runner:
    """Runs the ticks of each job in order, in the job's pool. It is safe for concurrent use.

    After max_hold seconds, the other replicas and stop no longer wait for a tick.
    """

    def __init__(
        self, prefix: str, client: Client | None, max_attempts: int, ttl: Duration | None, max_hold: float | None = None
    ) -> None:
        check_name(prefix)
        if client is not None and not isinstance(client, Client):
            raise InvalidRequestError(f"client must be a sidelock.Client, not {client!r}")
        if type(max_attempts) is not int or not 1 <= max_attempts <= _MAX_ROUND_ATTEMPTS:
            raise InvalidRequestError(f"max_attempts must be from 1 to {_MAX_ROUND_ATTEMPTS}, not {max_attempts!r}")
        self.ttl = None if ttl is None else to_seconds("ttl", ttl)
        if self.ttl is not None and self.ttl < 1:
            raise InvalidRequestError(f"ttl must be at least 1 s, not {ttl!r}")
        self.client = client or Client()
        self.max_attempts = max_attempts
        self.max_hold = max_hold
        self.changed = threading.Condition()  # guards queues, and their ticks and flags
        self.queues: dict[str, _JobQueue] = {}  # of the jobs that have ticks left
        self.replica = ""
        self.interrupted: set[Grant] = set()  # see hold_until_exit
        self.exit_releases: list[Callable[[], None]] = []
        self._prefix = prefix
        self.accepting = False
        self._pid = 0

    def lock_name(self, job_name: str) -> str:
        name = f"{self._prefix}/{job_name}"
        check_name(name)
        return name

    def start(self) -> None:
        self._pid = os.getpid()
        self.replica = os.urandom(8).hex()
        self.accepting = True
        atexit.register(self._exit)
        # A process that multiprocessing has forked skips atexit.
        self._finalizer = multiprocessing.util.Finalize(None, self.stop, exitpriority=_EXIT_PRIORITY)

    def submit(self, job: Job, *times: int, only_if_missed: bool = False) -> None:
        """Queues the ticks that were due at the given times. It does not block."""
        with self.changed:
            if not self.accepting or not times:
                return
            if not (queue := self.queues.get(job.name)):
                queue = _JobQueue(self, job.name)
                job.pool.submit(queue.run())
                self.queues[job.name] = queue
            queue.ticks += [_QueuedTick(job, due, only_if_missed) for due in times]
            if job.coalesce:
                del queue.ticks[1:-1]  # replacing the first would starve a job whose start takes longer than its period

    def is_ready(self, job_name: str) -> bool:
        """Reports whether the job has a tick that has waited only for a thread."""
        with self.changed:
            queue = self.queues.get(job_name)
            return bool(queue and queue.ticks and not queue.was_delayed)

    def stop(self, wait: bool = True, *, run_ready: bool = False) -> None:
        """Drops the queued ticks, limits running ones to close_timeout, and optionally waits. It is idempotent.

        With run_ready, ticks that wait only for a thread still start, unless the wait outlasts close_timeout.
        """
        if self._pid != os.getpid():  # a forked child has none of the threads
            return
        with self.changed:
            self.accepting = False
            queues = self.queues.values()
            for queue in queues:
                if queue.was_delayed or not run_ready:
                    queue.ticks.clear()
                # This cannot be left to atexit: Python first joins threads, and a stuck job may have started one.
                if queue.hold:
                    queue.hold.start_close_timeout()
            if not wait or any(queue.holder is threading.current_thread() for queue in queues):
                return
            if run_ready:
                timeout = min(self.client._core.close_timeout, threading.TIMEOUT_MAX)
                self.changed.wait_for(lambda: all(queue.was_delayed or not queue.ticks for queue in queues), timeout)
                self.stop(wait=False)
            self._drain(list(queues))
            if not self.interrupted:
                atexit.unregister(self._exit)
                self._finalizer.cancel()

    def hold_until_exit(self, tick: Tick) -> None:
        """Delays the release if a running tick fails, because threads may continue its work.

        Python joins those threads before it exits. If that takes longer than close_timeout, the lock is lost.
        """
        self.interrupted.add(tick.grant)
        tick.grant._hold.start_close_timeout()

    def _exit(self) -> None:
        self.stop()
        while self.exit_releases and self._pid == os.getpid():
            self.exit_releases.pop()()

    def _drain(self, queues: list[_JobQueue]) -> None:
        """Waits for running ticks. One that outlasts the close timeout loses its lock, which expires."""
        deadlines = [min(queue.hold.drain_until, queue.hold.max_hold_at) for queue in queues if queue.hold]
        timeout = max([0, *(deadline - monotonic_now() for deadline in deadlines)]) + _RELEASE_TIMEOUT
        self.changed.wait_for(lambda: not any(queue.holder for queue in queues), min(timeout, threading.TIMEOUT_MAX))


class _JobQueue:
    """The ticks of one job that this replica has yet to run, or to see started elsewhere."""

    def __init__(self, runner: Runner, job_name: str) -> None:
        self.lock_name = runner.lock_name(job_name)
        self.ticks: list[_QueuedTick] = []
        self.holder: threading.Thread | None = None  # set until the lock is released
        self.hold: Hold | None = None  # set once application code may run under the lock
        self.was_delayed = False  # a tick has had to wait for more than a thread
        self._runner = runner
        self._job_name = job_name
        self._history = History()  # as last read from the cluster

    def run(self) -> Iterator[float]:
        """Attempts the ticks until none is left, as a task of a Pool."""
        last_message = None
        while tick := self._next_tick():
            delay: float | None = _RETRY_INTERVAL
            try:
                delay = yield from self._attempt(tick)
                last_message = None
            except BaseException as error:
                forward_exit(error)  # the program may handle it and continue
                if str(error) != last_message:  # log once per outage
                    last_message = str(error)
                    log.warning("job %s: failed to start tick %s; retrying: %r", self.lock_name, tick.round, error)
            with self._runner.changed:
                if delay is None and tick in self.ticks:
                    self.ticks.remove(tick)
                self.was_delayed |= bool(delay)
                self._runner.changed.notify_all()
            yield delay or 0

    def _next_tick(self) -> _QueuedTick | None:
        with self._runner.changed:
            if not self.ticks:
                del self._runner.queues[self._job_name]
                return None
            if self.ticks[-1].job.coalesce:
                del self.ticks[:-1]
            return self.ticks[0]

    def _attempt(self, tick: _QueuedTick) -> Generator[float, None, float | None]:
        """Requests the lock once. Returns the seconds until the next attempt, or None if the tick needs no other."""
        if not tick.unused_tokens and not self._history.may_start(tick.id, self._runner.max_attempts):
            return None
        if not tick.unused_tokens and self.was_delayed and not (self._runner.accepting and tick.job.is_enabled()):
            return None
        try:
            with tick.job.prepare() as work:
                exit_code = yield from self._run_and_release(tick, self._acquire(tick), work)
            return 0 if exit_code and self._runner.max_attempts > 1 and self._runner.accepting else None
        except RoundDoneError:
            return None
        except RoundFailedError:  # a later round has closed this one, which does not prove that the work started
            tick.failed_rounds += 1
        except LockHeldError:
            # A fixed interval could match the job's period, and find the lock held every time.
            tick.poll_interval = min(2 * tick.poll_interval, _MAX_POLL_INTERVAL)
            return random.SystemRandom().uniform(0, tick.poll_interval)
        except InvalidRequestError as error:
            if error.code != "round_conflict" or tick.has_conflict:
                raise
            if not tick.only_if_missed:  # otherwise a deployment may have renamed the function since
                log.error("%s; unless the function was renamed, give each application its own prefix", error)
            tick.has_conflict = True  # which does not prove that the work started
        return 0

    def _run_and_release(self, tick: _QueuedTick, grant: Grant, work: Work) -> Generator[float, None, int | None]:
        exit_code = None
        self.holder = threading.current_thread()
        try:
            exit_code = yield from self._run_if_needed(tick, grant, work)
            return exit_code
        finally:
            if exit_code and grant in self._runner.interrupted:
                self._runner.exit_releases.append(functools.partial(self._release, tick, grant, exit_code))
            else:
                self._release(tick, grant, exit_code)
            with self._runner.changed:
                self.holder = self.hold = None
                self._runner.changed.notify_all()

    def _acquire(self, tick: _QueuedTick) -> Grant:
        job = tick.job
        now = current_time()
        period = ((job.schedule.next_tick(tick.due) or tick.due) - tick.due) / 1000
        ttl = self._runner.ttl or max(DEFAULT_TTL, min(_MAX_DEFAULT_TTL, period / 10))  # as in `sidelock run`
        upcoming = job.schedule.next_tick(max(now, tick.due))
        return self._runner.client.lock(
            self.lock_name,
            ttl=ttl,
            wait=0,  # a waiter would occupy a thread, and be granted the lock even if its replica froze
            max_hold=self._runner.max_hold,
            round=tick.round,
            max_attempts=_MAX_ROUND_ATTEMPTS,
            next_run_in=(upcoming + job.schedule.max_jitter(upcoming) - now) / 1000 if upcoming else None,
            job=None if tick.has_conflict else f"py-{hashlib.sha256(job.function_name.encode()).hexdigest()[:8]}",
        )

    def _release(self, tick: _QueuedTick, grant: Grant, exit_code: int | None) -> None:
        try:
            if exit_code is None:
                grant._release_unstarted()
            else:
                grant.release(exit_code)
        except SidelockError as error:
            log.warning("job %s: the outcome of tick %s may not be recorded: %s", self.lock_name, tick.round, error)

    def _run_if_needed(self, tick: _QueuedTick, grant: Grant, work: Work) -> Generator[float, None, int | None]:
        """Returns the work's exit code, or None if it did not start."""
        self._history = History.decode(grant.load())
        schedule = tick.job.schedule.description
        if tick.only_if_missed and not tick.unused_tokens and not self._history.was_scheduled(tick.id, schedule):
            if not self._history.schedule:  # a new job can miss only the ticks after this one
                grant.save(History(schedule, last_started=tick.id).encode())
            return None
        with self._runner.changed:
            if tick not in self.ticks:
                return None
            self.hold = grant._hold
            if not self._runner.accepting:
                self.hold.start_close_timeout()
        recorded = any(start.token in tick.unused_tokens for start in self._history.starts.values())
        if not recorded and not self._history.may_start(tick.id, self._runner.max_attempts) or self._skip_if_late(tick):
            return None
        if not recorded:
            tick.unused_tokens.add(grant.token)
            self._record_start(tick, grant)
        grant.check()
        tick.unused_tokens.clear()
        try:
            if isinstance(steps := work(Tick(to_datetime(tick.due), grant)), Generator):
                yield from steps
        except BaseException as error:  # a job that calls sys.exit must not end every replica in turn
            log.exception("job %s: tick %s failed", self.lock_name, tick.round)
            if not isinstance(error, Exception) and is_from_signal(error):
                forward_exit(error)
            return 1
        return 0

    def _skip_if_late(self, tick: _QueuedTick) -> bool:
        job = tick.job
        delay = (current_time() - tick.due) / 1000
        if job.max_delay is None or delay <= job.max_delay:
            return False
        log.warning("job %s: skipping tick %s, which is %.1f s late", self.lock_name, tick.round, delay)
        job.on_missed(to_datetime(tick.due))
        return True

    def _record_start(self, tick: _QueuedTick, grant: Grant) -> None:
        schedule = tick.job.schedule
        history = copy.deepcopy(self._history)  # the write may fail
        if history.schedule not in ("", schedule.description):
            log.warning(
                "job %s: the schedule changed from %r to %r; check that all replicas have the same one",
                self.lock_name, history.schedule, schedule.description,
            )
        history.schedule = schedule.description
        following = schedule.next_tick(tick.due)
        start = Start(tick.id, grant.token)
        history.record_start(self._runner.replica, start, following and schedule.tick_id(following))
        grant.save(history.encode())
