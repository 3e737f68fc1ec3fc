"""Runs the same configurations on the libraries' own schedulers and on ours, with a fake clock.

Our schedulers sleep for as long as they ask to. The libraries' are polled every minute, because some versions sleep
too long when the UTC offset changes. Scenarios count minutes from midnight UTC.
"""

import asyncio
import contextvars
import os
import subprocess
import tempfile
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from types import SimpleNamespace
from unittest import mock
from zoneinfo import ZoneInfo

import kombu
import redis
import support
from apscheduler import events
from apscheduler.schedulers.asyncio import AsyncIOScheduler
from apscheduler.schedulers.blocking import BlockingScheduler
from apscheduler.triggers.interval import IntervalTrigger
from celery import VERSION, Celery, beat, current_app, signals
from celery.schedules import crontab
from support import TIMEOUT, eventually

import sidelock.apscheduler
import sidelock.celery

ORDINARY_DAY = "2027-01-12"
CLOCK_CHANGES = "2027-03-28", "2027-10-31"  # in Berlin, at minute 60


class DifferentialCase(support.TestCase):
    """A subclass provides step, which runs what is due and returns the seconds to sleep."""

    maxDiff = None

    def setUp(self):
        super().setUp()
        self.patch("sidelock._scheduling.schedules.time", SimpleNamespace(time_ns=self.time_ns))
        for module in "apscheduler", "celery":
            self.patch(f"sidelock.{module}.MAX_SLEEP", 86400)  # the limit would hide a wrong delay

    def patch(self, target, value):
        patcher = mock.patch(target, value)
        patcher.start()
        self.addCleanup(patcher.stop)

    def time_ns(self):
        return round(self.now.timestamp() * 1000) * 1_000_000

    def at(self, minute):
        return self.midnight + timedelta(minutes=minute)

    def record(self, *details):
        self.log.append((round((self.now - self.midnight).total_seconds()) / 60, *details))

    def run_until(self, minute):
        """Runs what is due before the minute."""
        while self.now < self.at(minute) - timedelta(seconds=1):
            delay = self.step()
            self.assertNotEqual(delay, 0, "the scheduler spins")
            self.now = min(self.at(minute), self.now + timedelta(seconds=delay if self.ours and delay else 60))
        self.now = self.at(minute)

    def run_both(self, scenario, day=ORDINARY_DAY):
        """Returns what the library's scheduler and ours recorded, as sorted tuples that start with the minute."""
        logs = []
        for self.ours in False, True:
            self.name, self.log = uuid.uuid4().hex, []
            self.now = self.midnight = datetime.fromisoformat(f"{day}T00:00:00.001+00:00")
            scenario()
            logs.append(sorted(self.log))
        return logs

    def assert_same(self, scenario, count):
        theirs, ours = self.run_both(scenario)
        self.assertEqual(theirs, ours)
        self.assertEqual(len(ours), count, ours)

    def assert_same_across_clock_changes(self, start, spring, autumn):
        """Expects runs at the given minutes. The libraries may differ only within an hour of the change."""
        def scenario():
            self.now = self.at(-120)
            start()
            self.run_until(310)

        for day, expected in zip(CLOCK_CHANGES, (spring, autumn)):
            with self.subTest(day, expected=expected):
                theirs, ours = ([minute for minute, _ in log] for log in self.run_both(scenario, day))
                self.assertEqual(ours, list(expected))
                self.assertEqual(*([minute for minute in log if abs(minute - 60) > 60] for log in (theirs, ours)))


class CeleryTest(DifferentialCase):
    def setUp(self):
        super().setUp()
        self.addCleanup(current_app.set_current)
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = directory.name
        self.describe = lambda sender, **_: sender
        signals.before_task_publish.connect(self.on_publish)
        self.addCleanup(signals.before_task_publish.disconnect, self.on_publish)

    def on_publish(self, **message):
        self.record(self.describe(**message))

    def start(self, schedules, fields=(), **settings):
        app = Celery()  # entries from the schedule file use the current app
        app.now = lambda: self.now.astimezone(app.timezone)
        app.conf.update({"broker_url": "memory://", "timezone": "Europe/Berlin", "result_expires": None, **settings})
        app.conf.update(sidelock_prefix=self.name, sidelock_client=self.client)
        app.conf.beat_schedule = {name: dict(fields, task=name, schedule=when) for name, when in schedules.items()}
        if self.ours:
            self.scheduler = sidelock.celery.Scheduler(app)
        else:
            self.scheduler = beat.PersistentScheduler(app, schedule_filename=os.path.join(self.directory, self.name))
        self.addCleanup(self.scheduler.close)
        return app

    def step(self):
        delay = self.scheduler.tick()
        if self.ours:
            eventually(lambda: not self.scheduler._runner.queues)
            return delay
        return delay or self.step()  # it sends one task per call

    def test_schedules_across_daylight_saving_changes(self):
        for schedule, *expected in (
            (crontab(minute=20), range(-100, 310, 60), range(-100, 310, 60)),
            (crontab(minute=0, hour=6), [240], [300]),
            (crontab(minute=30, hour=2), [60], [30]),
            (3600, range(-60, 310, 60), range(-60, 310, 60)),
        ):
            self.assert_same_across_clock_changes(lambda: self.start({"job": schedule}), *expected)

    def test_intervals_are_aligned(self):
        def scenario():
            self.now = self.at(10)
            self.start({"job": 3600})
            self.run_until(100)

        self.assertEqual(self.run_both(scenario), [[(70, "job")], [(60, "job")]])

    def run_with_outage(self, restart):
        def start():
            schedules = {"interval": 1800, "recent": crontab(minute=50), "old": crontab(minute=10)}
            self.start(schedules, {"options": {"expires": 60}})

        start()
        self.run_until(55)
        self.now = self.at(300)
        if restart:
            self.scheduler.close()
            start()
        self.run_until(355)

    def test_missed_ticks_are_coalesced(self):
        for restart in False, True:
            with self.subTest(restart=restart):
                self.assert_same(lambda: self.run_with_outage(restart), 9)

    def test_restart_sends_a_missed_first_tick(self):
        def scenario():
            for minute in 0, 5, 20:
                self.now = self.at(minute)
                self.start({"job": crontab(minute=10)})
                self.step()
                self.scheduler.close()

        self.assert_same(scenario, 1)

    def test_failover_reaches_the_last_broker(self):
        def scenario():
            self.start({"job": 60}, broker_url=["redis://127.0.0.1:1", "redis://127.0.0.1:2", "memory://"])
            self.run_until(2)

        self.assert_same(scenario, 1)

    def test_starting_deadline(self):
        def scenario():
            self.start({"job": crontab(minute=10)})
            self.run_until(20)
            self.scheduler.close()
            self.now = self.at(restart)
            self.start({"job": crontab(minute=10)}, beat_cron_starting_deadline=1800)
            self.step()

        for restart, expected in (90, [(10, "job"), (90, "job")]), (110, [(10, "job")]):
            theirs, ours = self.run_both(scenario)
            self.assertEqual(ours, expected)
            if VERSION >= (5, 3):  # which introduced the setting
                self.assertEqual(theirs, expected)

    def test_broker_outage(self):
        def end_outage():
            self.now = self.at(190)

        def scenario():
            self.start({"job": crontab(minute=30)})
            self.run_until(30)
            refusal = mock.Mock(side_effect=kombu.Connection("memory://").connection_errors[0])
            outage = mock.patch.object(kombu.Connection, "_establish_connection", refusal)
            outage.start()
            self.addCleanup(outage.stop)
            if self.ours:
                for minute in 30, 90, 190:
                    self.now = self.at(minute)
                    self.scheduler.tick()
                eventually(lambda: refusal.called and len(self.scheduler._runner.queues["job"].ticks) == 1)
                outage.stop()
            else:  # it blocks until the broker is back
                with mock.patch("kombu.utils.functional.sleep", lambda _: (end_outage(), outage.stop())):
                    self.step()
            self.run_until(220)

        theirs, ours = self.run_both(scenario)
        self.assertEqual(ours, [(190, "job"), (210, "job")])
        self.assertEqual(set(theirs), set(ours))  # it sends the blocked task as well as the latest

    def test_entries_change_while_beat_runs(self):
        def scenario():
            self.start({"kept": 1800, "removed": 1800})
            self.run_until(60)
            del self.scheduler.schedule["removed"]
            self.scheduler.add(name="added", task="added", schedule=crontab(minute=10))
            self.run_until(80)

        self.assert_same(scenario, 4)

    def test_messages_pass_through_apply_entry(self):
        def monitor(scheduler, entry, producer, apply_entry=beat.Scheduler.apply_entry):
            entry.options = {**entry.options, "headers": {**entry.options["headers"], "monitor": entry.name}}
            apply_entry(scheduler, entry, producer)

        def describe(body, headers, routing_key, properties, **_):
            fields = [headers[key] for key in ("task", "ignore_result", "tenant", "monitor")]
            return fields, body, routing_key, properties["priority"], properties["expiration"]

        def scenario():
            options = {"queue": "slow", "priority": 3, "expires": 60, "headers": {"tenant": "a"}}
            fields = {"args": [beat.BeatLazyFunc(int, "1")], "kwargs": {"b": 2}, "options": options}
            app = self.start(dict.fromkeys(["stored", "ignored", "unregistered"], 60), fields)
            for name in "stored", "ignored":
                app.task(name=name, ignore_result=name == "ignored", shared=False)(task)
            self.run_until(2)

        def task(a, b):
            pass

        self.describe = describe
        self.patch("celery.beat.Scheduler.apply_entry", monitor)
        self.assert_same(scenario, 3)

    def test_threads_and_connections(self):
        def scenario():
            path = os.path.join(self.directory, f"{self.ours}.sock")
            command = ["redis-server", "--port", "0", "--unixsocket", path, "--save", "", "--maxclients", "20"]
            server = subprocess.Popen(command, stdout=subprocess.PIPE)
            self.addCleanup(server.communicate)
            self.addCleanup(server.kill)
            self.assertTrue(any(b"ready to accept" in line.lower() for line in server.stdout))
            with redis.Redis(unix_socket_path=path) as broker:
                self.describe = lambda **_: (len(broker.client_list()), threading.current_thread().ident)
                url = f"redis+socket://{path}"
                self.start({f"job-{n}": 60 for n in range(30)}, broker_url=url, result_backend=url)
                self.run_until(3)
                self.assertEqual(broker.llen("celery"), 60)
            connections, threads = zip(*(usage for _, usage in self.log))
            self.assertEqual(len(set(threads)), 1)
            self.log = [max(connections)]

        theirs, ours = self.run_both(scenario)
        self.assertLessEqual(ours, theirs)


class APSchedulerTest(DifferentialCase):
    def setUp(self):
        super().setUp()

        class FakeDatetime(datetime):
            now = staticmethod(lambda zone: self.now.astimezone(zone))

        for module in "schedulers.base", "executors.base", "triggers.interval":
            self.patch(f"apscheduler.{module}.datetime", FakeDatetime)

    def start(self, kind=BlockingScheduler, **options):
        if self.ours:
            kind = getattr(sidelock.apscheduler, kind.__name__)
            options.update(prefix=self.name, client=self.client)
        self.scheduler = scheduler = kind(**{"timezone": "Europe/Berlin", **options})
        scheduler._main_loop = scheduler.wakeup = lambda: None
        scheduler.start()
        self.addCleanup(lambda: scheduler.running and scheduler.shutdown())

    def add(self, job_id, *args, **options):
        return self.scheduler.add_job(self.record, *args, **{"id": job_id, "args": [job_id], **options})

    def step(self):
        delay = self.scheduler._process_jobs()
        if self.ours:
            eventually(lambda: not self.scheduler._runner.queues)
            return delay
        eventually(lambda: not any(self.scheduler._executors["default"]._instances.copy().values()))

    def test_schedules_across_daylight_saving_changes(self):
        def start():
            # Before 3.11, the library prefers pytz, which would hide a delay that is computed from local times.
            self.start(timezone=ZoneInfo("Europe/Berlin") if self.ours else "Europe/Berlin")
            self.add("job", trigger, **fields)

        for trigger, fields, *expected in (
            ("cron", {"minute": 20}, range(-100, 310, 60), range(-100, 310, 60)),
            ("cron", {"hour": 6}, [240], [300]),
            ("cron", {"hour": 2, "minute": 30}, [60], [30]),
            ("interval", {"hours": 1}, range(-60, 310, 60), range(-60, 310, 60)),
        ):
            self.assert_same_across_clock_changes(start, *expected)

    def test_intervals_are_aligned(self):
        def scenario():
            self.now = self.at(10)
            self.start()
            self.add("job", "interval", hours=1)
            self.run_until(100)

        self.assertEqual(self.run_both(scenario), [[(70, "job")], [(60, "job")]])

    def test_start_and_end_dates(self):
        def scenario():
            self.now = self.at(10)
            self.start()
            self.add("soon", "interval", hours=1, start_date=self.at(65))
            self.add("past", "interval", days=1, start_date=self.at(100 - 1440))
            self.add("object", IntervalTrigger(hours=1, start_date=self.at(66), end_date=self.at(70), timezone="UTC"))
            self.add("default", IntervalTrigger(hours=1, timezone="UTC"))
            self.add("cron", "cron", minute=30, start_date=self.at(40), end_date=self.at(100))
            self.run_until(160)

        self.assert_same(scenario, 7)

    def test_job_arguments(self):
        def scenario():
            self.start()
            self.add("paused", "cron", minute=5, next_run_time=None)
            self.add("job", "cron", minute=5)
            job = self.scheduler.add_job(
                lambda a, b: self.record(a, b, job.name), "cron", [1], {"b": 2}, "job", "Report",
                max_instances=1, jobstore="default", executor="default", replace_existing=True, minute=10,
            )
            self.run_until(20)

        self.assert_same(scenario, 1)

    def run_with_outage(self, paused=False, **defaults):
        self.start(job_defaults=defaults)
        self.add("job", "cron", minute=30)
        missed = []
        self.scheduler.add_listener(missed.append, events.EVENT_JOB_MISSED)
        self.run_until(40)
        if paused:
            self.scheduler.pause()
        self.now = self.at(220)
        self.scheduler.resume()
        self.run_until(280)
        self.scheduler.shutdown()
        for event in missed:
            self.record("missed", event.scheduled_run_time)

    def test_missed_ticks(self):
        for grace in None, 60, 3600:
            for options, count in ({}, 3), ({"paused": True}, 3), ({"coalesce": False}, 5):
                with self.subTest(grace=grace, **options):
                    self.assert_same(lambda: self.run_with_outage(misfire_grace_time=grace, **options), count)

    def test_no_grace_time_by_default(self):
        theirs, ours = self.run_both(self.run_with_outage)
        self.assertEqual(set(ours) - set(theirs), {(220, "job")})

    def test_job_is_turned_off_and_on(self):
        def scenario():
            self.start()
            removed, paused, moved = (self.add(name, "cron", minute=30) for name in ("removed", "paused", "moved"))
            self.run_until(40)
            removed.remove()
            paused.pause()
            moved.reschedule("cron", minute=50)
            self.run_until(100)
            self.add("removed", "cron", minute=30)
            paused.resume()
            self.run_until(160)

        self.assert_same(scenario, 7)

    def test_restart_waits_for_the_next_tick(self):
        def scenario():
            for first, last in (0, 40), (45, 48), (220, 280):
                self.now = self.at(first)
                self.start(job_defaults={"misfire_grace_time": None, "coalesce": coalesce})
                self.add("ran before", "cron", minute=30)
                self.add("never ran", "cron", minute=50)
                self.add("started meanwhile", "cron", minute=0, start_date=self.at(100))
                self.add("ended meanwhile", "cron", minute=20, end_date=self.at(100))
                self.run_until(last)
                self.scheduler.shutdown()

        for coalesce in True, False:
            with self.subTest(coalesce=coalesce):
                self.assert_same(scenario, 5)

    def test_job_is_turned_off_during_its_jitter(self):
        def scenario():
            self.start(job_defaults={"misfire_grace_time": None})
            removed, paused, _ = (self.add(name, "cron", minute=1, jitter=1800) for name in ("removed", "paused", "on"))
            self.add("last tick", "cron", minute=1, jitter=1800, end_date=self.at(35))
            self.now = self.at(1)
            self.step()
            removed.remove()
            paused.pause()
            self.now = self.at(40)
            self.step()

        self.patch("apscheduler.triggers.base.random", SimpleNamespace(uniform=max))
        self.assert_same(scenario, 2)

    def test_run_that_ends_during_the_next_jitter_skips_no_tick(self):
        def scenario():
            finish = threading.Event()
            self.start(job_defaults={"misfire_grace_time": None})
            self.scheduler.add_job(lambda: (self.record(), finish.wait(TIMEOUT)), "cron", minute=1, jitter=1800, id="job")
            self.step()
            for minute in 40, 61:
                self.now = self.at(minute)
                self.scheduler._process_jobs()
                eventually(lambda: self.log)
            finish.set()
            self.step()
            self.now = self.at(100)
            self.step()

        self.patch("apscheduler.triggers.base.random", SimpleNamespace(uniform=max))
        self.assert_same(scenario, 2)

    def test_jitter_delays_ticks(self):
        def scenario():
            self.start()
            self.add("job", "cron", minute=1, jitter=600).pause().resume()
            self.run_until(130)

        self.patch("apscheduler.triggers.base.random", SimpleNamespace(uniform=max))
        self.assert_same(scenario, 2)

    def test_jitter_is_shorter_than_the_period(self):
        def scenario():
            self.start()
            self.log.append(self.add("job", "cron", minute=1, jitter=10**6).next_run_time)

        self.patch("apscheduler.triggers.base.random", SimpleNamespace(uniform=max))
        _, (ours,) = self.run_both(scenario)
        self.assertEqual(ours, self.at(61) - timedelta(milliseconds=2))

    def test_jitter_does_not_count_as_lateness(self):
        def scenario():
            self.start(job_defaults={"misfire_grace_time": 90})
            for name in "abcd":
                self.add(f"moved {name}", "cron", minute=50).reschedule("cron", minute=1, jitter=1800)
                self.add(f"copy {name}", self.add(name, "cron", minute=1, jitter=1800).trigger)
            self.run_until(40)
            self.log = [name for _, name in self.log]

        self.assert_same(scenario, 12)

    def test_jitter_ends_at_the_end_date(self):
        def scenario():
            self.start()
            self.add("job", "cron", minute=1, jitter=1800, end_date=self.at(1))
            self.run_until(2)

        self.assert_same(scenario, 1)

    def occupy_only_worker(self, **defaults):
        """Starts a job that runs until the returned event is set, and makes another wait for its thread."""
        finish = threading.Event()
        executors = {"default": {"type": "threadpool", "max_workers": 1}}
        self.start(executors=executors, job_defaults={"misfire_grace_time": None, **defaults})
        self.scheduler.add_job(lambda: (self.record("slow"), finish.wait(TIMEOUT)), "cron", minute=30, id="slow")
        self.add("waiting", "cron", minute=31)
        self.step()
        for minute in 30, 31:
            self.now = self.at(minute)
            self.scheduler._process_jobs()
            eventually(lambda: self.log)
        return finish

    def test_tick_is_skipped_while_its_job_runs_or_waits_for_a_worker(self):
        def scenario():
            finish = self.occupy_only_worker(coalesce=coalesce)
            self.scheduler.add_listener(lambda _: self.record("skipped"), events.EVENT_JOB_MAX_INSTANCES)
            self.now = self.at(91)
            self.scheduler._process_jobs()
            finish.set()
            self.run_until(160)

        for coalesce in True, False:
            with self.subTest(coalesce=coalesce):
                self.assert_same(scenario, 6)

    def test_tick_is_kept_while_an_earlier_one_waits_for_the_sidecar(self):
        def lock(*args, lock=self.client.lock, **options):
            available.wait(TIMEOUT)
            return lock(*args, **options)

        self.ours, self.log, available = True, [], threading.Event()
        self.now = self.midnight = datetime.fromisoformat(f"{ORDINARY_DAY}T00:00:00.001+00:00")
        self.start()
        self.add("job", "cron", minute=30, coalesce=False)
        self.step()
        with mock.patch.object(self.client, "lock", lock):
            for minute in 30, 90:
                self.now = self.at(minute)
                self.scheduler._process_jobs()
            available.set()
            self.step()
        self.assertEqual(len(self.log), 2)

    def test_job_is_added_while_all_workers_are_busy(self):
        def scenario():
            finish = self.occupy_only_worker()
            self.add("added", "cron", minute=40)
            self.now = self.at(40)
            self.scheduler._process_jobs()
            finish.set()
            self.step()

        self.assert_same(scenario, 3)

    def test_shutdown_runs_the_ticks_that_wait_for_a_worker(self):
        def scenario():
            finish = self.occupy_only_worker()
            stopped = self.pool.submit(self.scheduler.shutdown, wait)
            eventually(lambda: not (self.scheduler._runner.accepting if self.ours else self.scheduler.running))
            finish.set()
            stopped.result(TIMEOUT)
            eventually(lambda: wait or len(self.log) == 2)

        for wait in True, False:
            with self.subTest(wait=wait):
                self.assert_same(scenario, 2)

    def run_together(self, function, count):
        for n in range(count):
            self.scheduler.add_job(function, "cron", minute=1, id=f"job-{n}", misfire_grace_time=None)
        self.run_until(2)

    def assert_threads(self, count):
        """Runs jobs that finish only if that many run at once."""
        barrier, threads = threading.Barrier(count, timeout=TIMEOUT), []
        self.run_together(lambda: (barrier.wait(), threads.append(threading.current_thread())), 2 * count)
        self.assertEqual((len(threads), len(set(threads))), (2 * count, count))

    def test_max_workers(self):
        def scenario():
            self.start()
            self.assert_threads(10)
            self.now, self.name = self.midnight, self.name + "-limited"
            self.start(executors={"default": {"type": "threadpool", "max_workers": 3}})
            self.assert_threads(3)

        self.run_both(scenario)

    def run_in_loop(self, scenario):
        async def main():
            loop = asyncio.get_running_loop()
            loop.set_default_executor(ThreadPoolExecutor(2))
            self.start(AsyncIOScheduler)
            process_jobs = self.scheduler._process_jobs

            async def process():
                return process_jobs()

            self.scheduler._process_jobs = lambda: asyncio.run_coroutine_threadsafe(process(), loop).result()
            await loop.run_in_executor(self.pool, scenario)
            self.scheduler.shutdown()

        asyncio.run(main())

    def test_event_loop_limits_functions(self):
        self.run_both(lambda: self.run_in_loop(lambda: self.assert_threads(2)))

    def test_coroutines_run_at_once_without_a_thread_each(self):
        async def job():
            self.record()
            while len(self.log) < 30:
                await asyncio.sleep(0.01)
            added.append(len(set(threading.enumerate()) - existing))

        existing, added = set(threading.enumerate()), []
        self.assert_same(lambda: self.run_in_loop(lambda: self.run_together(job, 30)), 30)
        self.assertLess(max(added), 15)

    def test_coroutines_inherit_context_variables(self):
        async def job():
            self.record(tenant.get(None))

        def scenario():
            tenant.set("shop")
            self.run_together(job, 1)

        tenant = contextvars.ContextVar("tenant")
        self.assert_same(lambda: self.run_in_loop(scenario), 1)

    def test_listeners_run_in_the_event_loop(self):
        def scenario():
            self.scheduler.add_listener(lambda _: self.record(threading.get_ident()), events.EVENT_JOB_EXECUTED)
            self.scheduler.add_job(asyncio.sleep, "cron", [0], minute=1, id="coroutine", misfire_grace_time=None)
            self.scheduler.add_job(lambda: None, "cron", minute=1, id="function", misfire_grace_time=None)
            self.now = self.at(1)
            self.step()
            eventually(lambda: len(self.log) == 2)

        self.assert_same(lambda: self.run_in_loop(scenario), 2)
