"""Schedulers for APScheduler 3 that run on several replicas, and run each tick once.

    scheduler = sidelock.apscheduler.BackgroundScheduler(prefix="shop", timezone="UTC")
    scheduler.add_job(send_report, "cron", hour=3, id="report")

See docs/guides/python-schedulers.md for the guarantees. Beta: this module may change in a minor release.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import contextvars
import copy
import functools
import inspect
import threading
import traceback
from collections.abc import Iterator
from datetime import datetime, timezone
from typing import Any

from apscheduler import events
from apscheduler.executors.asyncio import AsyncIOExecutor
from apscheduler.executors.base import BaseExecutor, MaxInstancesReachedError
from apscheduler.executors.pool import ThreadPoolExecutor
from apscheduler.jobstores.memory import MemoryJobStore
from apscheduler.schedulers import asyncio as asyncio_scheduler
from apscheduler.schedulers import background, base, blocking
from apscheduler.triggers.base import BaseTrigger
from apscheduler.triggers.cron import CronTrigger
from apscheduler.triggers.interval import IntervalTrigger
from apscheduler.util import iscoroutinefunction_partial, undefined

from ._callers import is_from_signal
from ._client import Client
from ._errors import InvalidRequestError
from ._grant import run_blocking
from ._options import Duration
from ._scheduling.pool import Pool
from ._scheduling.runner import MAX_SLEEP, Job, Runner, Tick, Work
from ._scheduling.schedules import MILLISECOND, CronSchedule, IntervalSchedule, current_time, to_datetime, to_millis
from ._sync import call_in_loop

__all__ = ["AsyncIOScheduler", "BackgroundScheduler", "BlockingScheduler", "Tick", "current_tick"]

_COROUTINE_THREADS = 4  # which acquire and release the locks of all coroutines
_current_tick: contextvars.ContextVar[Tick] = contextvars.ContextVar("sidelock_tick")


def current_tick() -> Tick:
    """Returns the tick that the calling job runs. Outside a job, it raises InvalidRequestError."""
    if tick := _current_tick.get(None):
        return tick
    raise InvalidRequestError("current_tick must be called from a job of a sidelock scheduler")


class _Trigger(BaseTrigger):
    """Fires at the ticks of a schedule, plus their jitter."""

    def __init__(self, source: Any, *, ignore_start_date: bool = False) -> None:
        if type(source) not in (CronTrigger, IntervalTrigger):
            raise InvalidRequestError(
                f"replicas could disagree about when a {type(source).__name__} fires; use a cron or interval trigger"
            )
        self.schedule = _from_cron(source) if type(source) is CronTrigger else IntervalSchedule(source.interval)
        self.schedule.start = to_millis(source.start_date) if source.start_date and not ignore_start_date else 0
        if source.end_date:
            self.schedule.end = to_millis(source.end_date)
        self.schedule.jitter = round(1000 * (source.jitter or 0))

    def get_next_fire_time(self, previous_fire_time: datetime | None, now: datetime) -> Any:
        tick = self.schedule.next_tick(to_millis(previous_fire_time or now))
        return self._apply_jitter(to_datetime(tick), self.schedule.max_jitter(tick) / 1000, now) if tick else None

    def to_tick(self, fire_time: datetime) -> int | None:
        return self.schedule.latest_tick(to_millis(fire_time), self.schedule.jitter)

    def __str__(self) -> str:
        return self.schedule.description


def _from_cron(source: Any) -> CronSchedule:
    in_utc = copy.copy(source)
    in_utc.timezone = timezone.utc
    in_utc.start_date = in_utc.end_date = in_utc.jitter = None
    hours = next(field for field in source.fields if field.name == "hour")
    hourly = all(hours.get_next_value(datetime(2000, 1, 1, hour)) == hour for hour in range(24))
    return CronSchedule(
        str(source), source.timezone, lambda after: in_utc.get_next_fire_time(None, after + MILLISECOND), hourly=hourly
    )


class _Executor(BaseExecutor):
    """Replaces one of APScheduler's executors. It passes ticks to a Runner, and reports their outcomes as events."""

    def __init__(self, runner: Runner, original: Any) -> None:
        super().__init__()
        self._runner = runner
        self._threads = getattr(original, "_pool", None)  # None stands for the event loop's default executor
        if self._threads and _has_pool_kwargs(self._threads):
            raise InvalidRequestError("pool_kwargs is not supported; pass only max_workers to the executor")

    def start(self, scheduler: Any, alias: str) -> None:
        super().start(scheduler, alias)
        self._loop: asyncio.AbstractEventLoop | None = getattr(scheduler, "_eventloop", None)
        threads = self._threads or getattr(self._loop, "_default_executor", None)
        self._pool = Pool((threads or concurrent.futures.ThreadPoolExecutor())._max_workers)
        self._coroutine_pool = Pool(_COROUTINE_THREADS)
        self._running: dict[Pool, dict[str, int]] = {self._pool: {}, self._coroutine_pool: {}}  # start times, by job
        self._runner.start()

    def shutdown(self, wait: bool = True) -> None:
        # The caller holds locks that a job may need, so the scheduler waits afterward.
        self._runner.stop(wait=False, run_ready=not self._loop)

    def _do_submit_job(self, job: Any, run_times: list[datetime]) -> None:
        pool = self._coroutine_pool if self._loop and iscoroutinefunction_partial(job.func) else self._pool
        if started_at := self._running[pool].get(job.id):
            is_busy = started_at <= to_millis(run_times[0])  # the previous holder may have skipped an earlier tick
        else:
            is_busy = pool is self._pool and len(self._running[pool]) == pool.size and self._runner.is_ready(job.id)
        if is_busy:
            raise MaxInstancesReachedError(job)
        for run_time in run_times:
            tick = job.trigger.to_tick(run_time)
            self._runner.submit(self._convert(job, pool, jitter=(to_millis(run_time) - tick) / 1000), tick)

    submit_job = _do_submit_job  # the base class would also drop ticks while an earlier one waits for the lock

    def _convert(self, job: Any, pool: Pool, jitter: float) -> Job:
        return Job(
            job.id,
            getattr(job.func, "__qualname__", ""),
            job.trigger.schedule,
            functools.partial(self._prepare, job, contextvars.copy_context()),
            pool,
            coalesce=job.coalesce,
            max_delay=job.misfire_grace_time and job.misfire_grace_time + jitter,
            on_missed=functools.partial(self._dispatch, events.EVENT_JOB_MISSED, job),
            is_enabled=functools.partial(self._is_enabled, job),
        )

    def _is_enabled(self, job: Any) -> bool:
        # APScheduler itself removes a job as soon as its last tick is due.
        current = self._scheduler.get_job(job.id)
        is_active = current.next_run_time if current else not job.trigger.schedule.next_tick(current_time())
        return bool(is_active and self._scheduler.state == base.STATE_RUNNING)

    def _dispatch(self, code: int, job: Any, scheduled_at: datetime, **details: object) -> None:
        event = events.JobExecutionEvent(code, job.id, "default", scheduled_at, **details)
        if self._loop and not self._threads:
            call_in_loop(self._loop, lambda: self._scheduler._dispatch_event(event))
        else:
            self._scheduler._dispatch_event(event)

    def _prepare(self, job: Any, context: contextvars.Context) -> contextlib.AbstractContextManager[Work]:
        if self._loop and not self._loop.is_running():
            raise RuntimeError("the event loop is not running")
        if self._loop and iscoroutinefunction_partial(job.func):
            return contextlib.nullcontext(functools.partial(self._run_coroutine, self._loop, context, job))
        return contextlib.nullcontext(functools.partial(contextvars.copy_context().run, self._run_function, job))

    @contextlib.contextmanager
    def _track(self, job: Any, tick: Tick, pool: Pool) -> Iterator[None]:
        """Marks the job as running, and reports its failure."""
        self._logger.info("running job %s, which was due at %s", job.id, tick.scheduled_at)
        _current_tick.set(tick)
        running = self._running[pool]  # a restart of the scheduler replaces the pools
        running[job.id] = current_time()
        try:
            yield
        except GeneratorExit:  # Python is destroying a coroutine whose loop has ended
            raise
        except BaseException as error:
            frames = "".join(traceback.format_tb(error.__traceback__))
            self._dispatch(events.EVENT_JOB_ERROR, job, tick.scheduled_at, exception=error, traceback=frames)
            raise
        finally:
            running.pop(job.id, None)

    def _run_function(self, job: Any, tick: Tick) -> None:
        with self._track(job, tick, self._pool):
            if inspect.iscoroutine(result := job.func(*job.args, **job.kwargs)):
                result.close()
                raise InvalidRequestError("the job returned a coroutine; add an async function to an AsyncIOScheduler")
        self._dispatch(events.EVENT_JOB_EXECUTED, job, tick.scheduled_at, retval=result)

    def _run_coroutine(
        self, loop: asyncio.AbstractEventLoop, context: contextvars.Context, job: Any, tick: Tick
    ) -> Iterator[float]:
        """Starts a job in the event loop, and polls it, because a loop that stops does not notify anyone."""
        poll_interval = 0.0
        future = context.run(lambda: asyncio.run_coroutine_threadsafe(self._await_job(job, tick), loop))
        while not future.done():
            # A loop that has only stopped can run again, unless the process is exiting.
            if (loop.is_closed() or _is_exiting() and not loop.is_running()) and future.cancel():
                self._interrupt(tick)
                raise RuntimeError("the event loop ended before the job did")
            poll_interval = min(poll_interval + 0.001, 0.25)
            yield poll_interval
        if system_exit := future.result():
            raise system_exit

    async def _await_job(self, job: Any, tick: Tick) -> SystemExit | None:
        """Awaits a job. Its own SystemExit is returned, or it would stop the event loop of every replica in turn."""
        # Only a shutdown, which cancels all tasks, cancels the sentinel.
        loop = asyncio.get_running_loop()
        sentinel = loop.create_future()
        sentinel.add_done_callback(lambda _: self._interrupt(tick) if sentinel.cancelled() else None)
        loop.create_task(asyncio.wait_for(sentinel, None))
        try:
            with self._track(job, tick, self._coroutine_pool):
                result = await job.func(*job.args, **job.kwargs)
            self._dispatch(events.EVENT_JOB_EXECUTED, job, tick.scheduled_at, retval=result)
            return None
        except asyncio.CancelledError:
            # The job may just have awaited another canceled task. Python 3.11 and later reveal the difference.
            cancelling = getattr(asyncio.current_task(), "cancelling", None)
            if not cancelling or cancelling():
                self._runner.hold_until_exit(tick)
            raise
        except (KeyboardInterrupt, SystemExit) as error:
            if isinstance(error, SystemExit) and not is_from_signal(error):
                return error
            self._interrupt(tick)
            raise
        finally:
            if not sentinel.done() and not loop.is_closed():
                sentinel.set_result(None)

    def _interrupt(self, tick: Tick) -> None:
        """Handles an event loop that shuts down under a job. Further ticks would fail in that loop."""
        self._logger.warning("the event loop is shutting down under a job; this replica starts no more ticks")
        self._runner.hold_until_exit(tick)
        self._runner.stop(wait=False)


def _has_pool_kwargs(pool: Any) -> bool:
    # Since Python 3.14, the initializer belongs to the worker's context.
    initializer = pool._initializer if hasattr(pool, "_initializer") else pool._create_worker_context().initializer
    return bool(initializer) or not pool._thread_name_prefix.startswith("ThreadPoolExecutor-")


def _is_exiting() -> bool:
    # The main thread still counts as alive while Python joins the threads of executors.
    return getattr(threading, "_SHUTTING_DOWN", False) or not threading.main_thread().is_alive()


class _Scheduler(base.BaseScheduler):
    def __init__(
        self,
        gconfig: dict[str, Any] | None = None,
        *,
        prefix: str,
        client: Client | None = None,
        max_attempts: int = 1,
        ttl: Duration | None = None,
        **options: Any,
    ) -> None:
        """Takes APScheduler's options, of which timezone is required, and the following.

        Args:
            prefix: A name that only this application uses. The lock of a job is named PREFIX/ID.
            client: Defaults to a Client that is configured by the environment. It is not closed.
            max_attempts: How many times a tick may start until it succeeds.
            ttl: For how many seconds a job's lock stays held after its machine or sidecar fails.
                Defaults to a tenth of the period, from 15 s to 5 minutes.

        Raises:
            InvalidRequestError: An option is invalid, or cannot be used with several replicas.
                The methods that add or change a job raise it for the same reasons.
        """
        if gconfig and not any(key.startswith("apscheduler.") for key in gconfig):
            raise InvalidRequestError('prefix only names the locks; start the keys of gconfig with "apscheduler."')
        self._runner = Runner(prefix, client, max_attempts, ttl)
        super().__init__(gconfig or {}, **options)

    def _configure(self, config: dict[str, Any]) -> None:
        if not config.setdefault("timezone", getattr(self, "timezone", None)):
            raise InvalidRequestError('pass a timezone, such as "UTC", so that all replicas use the same one')
        # APScheduler's own default would drop every tick that a failover delays by a second.
        config["job_defaults"] = {"misfire_grace_time": None, **config.get("job_defaults", {})}
        super()._configure(config)
        _check_options(self._job_defaults, None)

    def _create_trigger(self, trigger: Any, trigger_args: dict[str, Any]) -> _Trigger:
        if isinstance(trigger, _Trigger):
            return trigger
        has_default_start = trigger == "interval" and not trigger_args.get("start_date")  # from this replica's clock
        return _Trigger(super()._create_trigger(trigger, trigger_args), ignore_start_date=has_default_start)

    def add_executor(self, executor: Any, alias: str = "default", **options: Any) -> None:
        if isinstance(executor, str):
            executor = self._create_plugin_instance("executor", executor, options)
        if alias != "default" or type(executor) not in (ThreadPoolExecutor, AsyncIOExecutor):
            raise InvalidRequestError('use only one executor: a ThreadPoolExecutor or AsyncIOExecutor named "default"')
        super().add_executor(_Executor(self._runner, executor))

    def add_jobstore(self, jobstore: Any, alias: str = "default", **options: Any) -> None:
        if alias != "default" or jobstore != "memory" and type(jobstore) is not MemoryJobStore:
            raise InvalidRequestError(
                "replicas that share a job store hide ticks from each other; use only the default store in "
                "memory, and add the jobs at startup"
            )
        super().add_jobstore(jobstore, alias, **options)

    def add_job(self, *args: Any, **kwargs: Any) -> Any:
        options = inspect.signature(super().add_job).bind(*args, **kwargs).arguments
        if not options.get("id"):
            raise InvalidRequestError("pass an id that is the same on every replica; the default is random")
        self._runner.lock_name(options["id"])
        _check_options(options, None)
        return super().add_job(*args, **kwargs)

    def modify_job(self, job_id: str, jobstore: str | None = None, **changes: Any) -> Any:
        with self._jobstores_lock:
            job, _ = self._lookup_job(job_id, jobstore)
            if "trigger" in changes:
                changes["trigger"] = trigger = self._create_trigger(changes["trigger"], {})
                if getattr(job, "next_run_time", None):  # it may not be a tick of the new trigger
                    changes.setdefault("next_run_time", trigger.get_next_fire_time(None, datetime.now(self.timezone)))
            _check_options(changes, changes.get("trigger", job.trigger))
            return super().modify_job(job_id, jobstore, **changes)

    def _process_jobs(self) -> float | None:
        if super()._process_jobs() is None:
            return None
        # APScheduler's own delay can be a difference of local times, which is wrong when the UTC offset changes.
        with self._jobstores_lock:
            due = self._lookup_jobstore("default").get_next_run_time()
        return min(max(1, to_millis(due) - current_time()) / 1000, MAX_SLEEP) if due else None


def _check_options(options: dict[str, Any], trigger: _Trigger | None) -> None:
    if options.get("executor", "default") != "default":
        raise InvalidRequestError("only the default executor is supported; remove the executor argument")
    if options.get("max_instances", 1) not in (1, undefined):
        raise InvalidRequestError("the ticks of a job run one at a time; remove max_instances")
    at = options.get("next_run_time")
    if at not in (None, undefined) and not (trigger and isinstance(at, datetime) and at.tzinfo and trigger.to_tick(at)):
        raise InvalidRequestError("next_run_time would add a tick that only this replica has; remove it")


class _ThreadScheduler(_Scheduler):
    def shutdown(self, wait: bool = True) -> None:
        """Starts only the ticks that are waiting for a thread. Each job gets close_timeout, even without wait."""
        super().shutdown(wait)
        self._runner.stop(wait, run_ready=True)


class BackgroundScheduler(_ThreadScheduler, background.BackgroundScheduler):
    """APScheduler's BackgroundScheduler, except that each tick runs on only one replica."""


class BlockingScheduler(_ThreadScheduler, blocking.BlockingScheduler):
    """APScheduler's BlockingScheduler, except that each tick runs on only one replica."""

    def _main_loop(self) -> None:
        try:
            super()._main_loop()
        except BaseException:  # usually from a signal handler
            self._runner.stop(wait=False, run_ready=True)
            raise


class AsyncIOScheduler(_Scheduler, asyncio_scheduler.AsyncIOScheduler):
    """APScheduler's AsyncIOScheduler, except that each tick runs on only one replica.

    Coroutines run in the event loop, and other functions in threads. shutdown neither waits for them nor
    cancels them, but they lose their locks after close_timeout.
    """

    async def aclose(self) -> None:
        """Shuts down, and waits up to close_timeout for running jobs. A job must not await it."""
        self.shutdown()
        await run_blocking(lambda _: self._runner.stop())  # stuck jobs may have filled the default executor
