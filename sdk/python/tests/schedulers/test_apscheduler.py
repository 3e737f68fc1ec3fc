import asyncio
import contextlib
import queue
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone
from unittest import mock

import support
from apscheduler import events
from apscheduler.jobstores.memory import MemoryJobStore
from support import TIMEOUT, eventually

import sidelock
from sidelock.apscheduler import AsyncIOScheduler, BackgroundScheduler, BlockingScheduler, current_tick

OFTEN = {"trigger": "interval", "seconds": 0.05, "id": "job"}
PAST = datetime(2020, 1, 1, tzinfo=timezone.utc)


def await_loss():
    grant = current_tick().grant
    grant.wait(TIMEOUT)
    grant.check()


class APSchedulerTest(support.TestCase):
    def scheduler(self, kind=BackgroundScheduler, **options):
        scheduler = kind(**{"prefix": self.name, "client": self.client, "timezone": "UTC", **options})
        self.addCleanup(lambda: scheduler.running and scheduler.shutdown())
        self.events = queue.Queue()
        mask = events.EVENT_JOB_EXECUTED | events.EVENT_JOB_ERROR | events.EVENT_JOB_MISSED
        scheduler.add_listener(self.events.put, mask)
        return scheduler

    def await_round(self, state):
        eventually(lambda: support.lock_state(f"{self.name}%2Fjob")["round"]["state"] == state)

    def start_with_past_ticks(self, function, **options):
        """Starts a job whose only two ticks are long overdue."""
        scheduler = self.scheduler()
        scheduler.add_job(function, "cron", year=2020, month=1, day="1,2", id="job", **options)
        scheduler.modify_job("job", next_run_time=PAST)
        scheduler.start()

    def test_late_ticks_run_and_report_events(self):
        self.start_with_past_ticks(lambda: 1 / (2 - current_tick().scheduled_at.day), coalesce=False)
        self.assertEqual(self.events.get(timeout=TIMEOUT).retval, 1)
        self.assertIsInstance(self.events.get(timeout=TIMEOUT).exception, ZeroDivisionError)
        self.await_round("failed")

    def test_default_coalesce_and_explicit_misfire_grace_time_apply(self):
        self.start_with_past_ticks(lambda: None, misfire_grace_time=1)
        event = self.events.get(timeout=TIMEOUT)
        self.assertEqual((event.code, event.scheduled_run_time.day), (events.EVENT_JOB_MISSED, 2))

    def test_backlog_is_dropped_when_its_job_is_turned_off(self):
        for method, *args in ("remove_job", "job"), ("pause_job", "job"), ("pause",), ("shutdown",):
            with self.subTest(method):
                scheduler = self.scheduler()
                scheduler.add_job(lambda: None, coalesce=False, **OFTEN)
                with self.client.lock(f"{self.name}/job"):
                    with mock.patch.object(self.client, "lock", wraps=self.client.lock) as lock:
                        scheduler.start()
                        eventually(lambda: lock.call_count > 2)
                    getattr(scheduler, method)(*args)
                    eventually(lambda: not scheduler._runner.queues)

    def test_backlog_of_a_replaced_job_is_dropped_when_it_is_paused(self):
        scheduler = self.scheduler()
        scheduler.add_job(lambda: None, **OFTEN)
        with self.client.lock(f"{self.name}/job"):
            scheduler.start()
            eventually(lambda: scheduler._runner.queues)
            scheduler.add_job(lambda: None, replace_existing=True, next_run_time=None, **OFTEN)
            eventually(lambda: not scheduler._runner.queues)

    def test_job_that_outlasts_a_restart_of_its_scheduler_succeeds(self):
        scheduler = self.scheduler()

        @scheduler.scheduled_job(**OFTEN)
        def job():
            scheduler.shutdown(wait=False)
            scheduler.start()

        scheduler.start()
        self.assertEqual(self.events.get(timeout=TIMEOUT).code, events.EVENT_JOB_EXECUTED)

    def test_coroutine_whose_start_is_recorded_during_a_shutdown_runs(self):
        def save(grant, data, save=sidelock.Grant.save):
            saving.set()
            stopped.wait(TIMEOUT)
            save(grant, data)

        async def main():
            scheduler = self.scheduler(AsyncIOScheduler)
            scheduler.add_job(asyncio.sleep, "cron", [0], year=2020, id="job").modify(next_run_time=PAST)
            scheduler.start()
            await asyncio.to_thread(saving.wait, TIMEOUT)
            scheduler.shutdown()
            await asyncio.sleep(0)
            stopped.set()
            return await asyncio.to_thread(self.events.get, timeout=TIMEOUT)

        saving, stopped = threading.Event(), threading.Event()
        with mock.patch.object(sidelock.Grant, "save", save):
            self.assertEqual(asyncio.run(main()).code, events.EVENT_JOB_EXECUTED)

    def test_coroutine_that_nothing_awaits_fails_its_tick(self):
        self.start_with_past_ticks(lambda: asyncio.sleep(0))
        self.assertIsInstance(self.events.get(timeout=TIMEOUT).exception, sidelock.InvalidRequestError)

    def test_scheduler_arguments_apply(self):
        logger = mock.Mock()
        scheduler = self.scheduler(
            gconfig={"apscheduler.job_defaults.coalesce": "false"},
            jobstores={"default": MemoryJobStore()},
            jobstore_retry_interval=3,
            logger=logger,
            daemon=False,
        )
        scheduler.add_executor("threadpool", max_workers=1)
        scheduler.start()
        self.assertFalse(scheduler.add_job(lambda: None, **OFTEN).coalesce)
        self.assertEqual((scheduler.jobstore_retry_interval, scheduler._thread.daemon), (3, False))
        logger.info.assert_called()
        with self.assertRaisesRegex(KeyError, "No such job store"):
            scheduler.add_job(lambda: None, jobstore="other", **OFTEN)

    def test_coroutine_runs_in_the_given_event_loop(self):
        async def job():
            return asyncio.get_running_loop()

        with contextlib.closing(asyncio.new_event_loop()) as loop:
            scheduler = self.scheduler(AsyncIOScheduler, event_loop=loop)
            scheduler.add_job(job, **OFTEN)
            scheduler.start()
            event = loop.run_until_complete(asyncio.to_thread(self.events.get, timeout=TIMEOUT))
            loop.run_until_complete(scheduler.aclose())
        self.assertIs(event.retval, loop)

    def test_sleep_is_short_enough_to_notice_a_step_of_the_clock(self):
        scheduler = self.scheduler()
        scheduler.add_job(lambda: None, "interval", days=1, start_date="2100-01-01", id="job")
        scheduler.start()
        self.assertEqual(scheduler._process_jobs(), 5)

    def test_shutdown_waits_for_a_job_that_uses_the_scheduler(self):
        scheduler = self.scheduler()
        started = threading.Event()

        @scheduler.scheduled_job(**OFTEN)
        def job():
            started.set()
            eventually(lambda: not scheduler.running)
            scheduler.get_jobs()

        scheduler.start()
        started.wait(TIMEOUT)
        scheduler.shutdown()
        self.assertEqual(self.events.get_nowait().code, events.EVENT_JOB_EXECUTED)

    def test_exit_waits_for_a_running_job(self):
        output = self.run_script("""
            import logging, sys, threading, time, warnings
            warnings.simplefilter("ignore")
            logging.disable(logging.WARNING)
            from sidelock.apscheduler import BackgroundScheduler
            scheduler = BackgroundScheduler(prefix=sys.argv[1], timezone="UTC")
            started = threading.Event()

            @scheduler.scheduled_job("interval", seconds=0.05, id="job")
            def job():
                started.set()
                threading.main_thread().join()
                time.sleep(0.2)
                print("finished")

            scheduler.start()
            started.wait()
        """)
        self.assertIn("finished", output)
        self.await_round("done")

    def test_exit_of_a_multiprocessing_child_waits_for_a_running_job(self):
        output = self.run_script("""
            import logging, multiprocessing, support, sys, threading, warnings
            logging.disable(logging.WARNING)
            warnings.simplefilter("ignore")
            from sidelock.apscheduler import BackgroundScheduler
            scheduler = BackgroundScheduler(prefix=sys.argv[1], timezone="UTC")
            started = threading.Event()

            @scheduler.scheduled_job("interval", seconds=0.05, id="job")
            def job():
                started.set()
                support.eventually(lambda: not scheduler._runner.accepting)
                print("finished")

            child = multiprocessing.get_context("fork").Process(target=lambda: (scheduler.start(), started.wait()))
            child.start()
            child.join()
        """)
        self.assertEqual(output, ["finished"])

    def run_coroutine_job(self, close):
        async def main():
            scheduler = self.scheduler(AsyncIOScheduler)
            grants = asyncio.Queue()

            @scheduler.scheduled_job(**OFTEN)
            async def job():
                grants.put_nowait(current_tick().grant)
                while scheduler.running or not close:
                    await asyncio.sleep(0.01)
                current_tick().grant.check()

            scheduler.start()
            grant = await grants.get()
            if close:
                await scheduler.aclose()
            else:
                scheduler.shutdown()
            return grant

        return asyncio.run(main())

    def test_aclose_waits_for_a_coroutine(self):
        self.run_coroutine_job(close=True)
        self.assertEqual(self.events.get_nowait().code, events.EVENT_JOB_EXECUTED)

    def test_canceled_coroutine_loses_its_lock_after_the_close_timeout(self):
        self.client = self.new_client(close_timeout=0.1)
        grant = self.run_coroutine_job(close=False)
        grant.wait(TIMEOUT)
        with self.assertRaises(sidelock.LockLostError) as caught:
            grant.check()
        self.assertEqual(caught.exception.reason, "close_timeout")

    def test_thread_of_an_interrupted_coroutine_keeps_the_lock(self):
        for index, ending in enumerate([
            "asyncio.run(start())",
            "asyncio.run(cancel_and_close())",
            "loop = asyncio.new_event_loop(); loop.run_until_complete(start()); loop.close()",
            "asyncio.new_event_loop().run_until_complete(start())",
            "asyncio.run(cancel_only_the_job())",
        ]):
            with self.subTest(ending):
                self.name += str(index)
                output = self.run_script(f"""
                    import asyncio, logging, sidelock, support, sys, warnings
                    warnings.simplefilter("ignore")
                    logging.disable()
                    from sidelock.apscheduler import AsyncIOScheduler
                    client = sidelock.Client(close_timeout=support.LONG_TTL)
                    scheduler = AsyncIOScheduler(prefix=sys.argv[1], client=client, timezone="UTC")
                    started = []

                    def work(task):
                        scheduler.pause()
                        started.append(task)
                        support.eventually(lambda: not scheduler._runner.queues)
                        print(support.lock_state(sys.argv[1] + "%2Fjob")["state"])

                    @scheduler.scheduled_job("interval", seconds=0.05, id="job")
                    async def job():
                        await asyncio.to_thread(work, asyncio.current_task())

                    async def start():
                        scheduler.start()
                        while not started:
                            await asyncio.sleep(0.01)

                    async def cancel_and_close():
                        await start()
                        for task in asyncio.all_tasks().difference([asyncio.current_task()]):
                            task.cancel()
                        await scheduler.aclose()

                    async def cancel_only_the_job():
                        await start()
                        started[0].cancel()
                        await scheduler.aclose()

                    {ending}
                """)
                self.assertEqual(output, ["held"])
                self.await_round("failed")

    def test_coroutine_that_survives_a_shutdown_is_done_and_the_last_to_start(self):
        async def main():
            scheduler = AsyncIOScheduler(prefix=self.name, client=self.client, timezone="UTC")
            started = asyncio.Event()

            @scheduler.scheduled_job(**OFTEN)
            async def job():
                started.set()
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.sleep(TIMEOUT)

            scheduler.start()
            await started.wait()
            return scheduler

        self.assertFalse(asyncio.run(main())._runner.accepting)
        self.await_round("done")

    def test_close_timeout_bounds_a_coroutine_that_defers_its_cancellation(self):
        async def main():
            scheduler = self.scheduler(AsyncIOScheduler, client=self.new_client(close_timeout=0.1))
            started = asyncio.Event()

            @scheduler.scheduled_job(**OFTEN)
            async def job():
                started.set()
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.sleep(TIMEOUT)
                try:
                    await asyncio.to_thread(await_loss)
                finally:
                    scheduler.shutdown()

            scheduler.start()
            await started.wait()

        asyncio.run(main())
        self.assert_close_timeout()

    def test_coroutine_that_awaits_a_canceled_task_releases_its_lock(self):
        async def job():
            task = asyncio.create_task(asyncio.sleep(TIMEOUT))
            task.cancel()
            await task

        self.run_one_tick(job)
        self.await_round("failed")

    def test_aclose_times_out_while_a_job_fills_the_default_executor(self):
        async def main():
            asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
            scheduler = self.scheduler(AsyncIOScheduler, client=self.new_client(close_timeout=0.1))
            started = asyncio.Event()

            @scheduler.scheduled_job(**OFTEN)
            async def job():
                started.set()
                await asyncio.to_thread(await_loss)

            scheduler.start()
            await started.wait()
            await scheduler.aclose()

        asyncio.run(main())
        self.assert_close_timeout()

    def interrupt_blocking_scheduler(self, interrupt):
        scheduler = self.scheduler(BlockingScheduler, client=self.new_client(close_timeout=0.1))
        started = threading.Event()

        @scheduler.scheduled_job(**OFTEN)
        def job():
            started.set()
            await_loss()

        run = scheduler._process_jobs
        with mock.patch.object(scheduler, "_process_jobs", lambda: interrupt(scheduler) if started.is_set() else run()):
            scheduler.start()

    def test_exit_from_blocking_scheduler_starts_the_close_timeout(self):
        self.assertRaises(SystemExit, self.interrupt_blocking_scheduler, lambda _: sys.exit())
        self.assert_close_timeout()

    def test_error_from_blocking_scheduler_starts_the_close_timeout(self):
        self.assertRaises(ZeroDivisionError, self.interrupt_blocking_scheduler, lambda _: 1 / 0)
        self.assert_close_timeout()

    def test_shutdown_without_wait_starts_the_close_timeout(self):
        self.interrupt_blocking_scheduler(lambda scheduler: scheduler.shutdown(wait=False))
        self.assert_close_timeout()

    def test_shutdown_from_a_job_starts_the_close_timeout(self):
        scheduler = self.scheduler(BlockingScheduler, client=self.new_client(close_timeout=0.1))

        @scheduler.scheduled_job(**OFTEN)
        def job():
            scheduler.shutdown()
            await_loss()

        scheduler.start()
        self.assert_close_timeout()

    def test_close_timeout_bounds_a_tick_that_starts_after_the_shutdown(self):
        def job():
            if scheduler.running:
                eventually(lambda: all(map(scheduler._runner.is_ready, "ab")))
                scheduler.shutdown(wait=False)
            else:
                await_loss()

        executors = {"default": {"type": "threadpool", "max_workers": 1}}
        scheduler = self.scheduler(BlockingScheduler, client=self.new_client(close_timeout=1), executors=executors)
        for name in "ab":
            scheduler.add_job(job, "cron", year=2020, month=1, day=1, id=name).modify(next_run_time=PAST)
        scheduler.start()
        self.events.get(timeout=TIMEOUT)
        self.assert_close_timeout()

    def test_close_timeout_bounds_a_listener_for_missed_ticks(self):
        scheduler = self.scheduler(client=self.new_client(close_timeout=0.1), ttl=2)
        finish = threading.Event()
        self.addCleanup(finish.set)
        scheduler.add_listener(lambda _: finish.wait(), events.EVENT_JOB_MISSED)
        scheduler.add_job(lambda: None, "cron", month=1, day=1, id="job", misfire_grace_time=1)
        scheduler.modify_job("job", next_run_time=PAST)
        scheduler.start()
        self.assertEqual(self.events.get(timeout=TIMEOUT).code, events.EVENT_JOB_MISSED)
        scheduler.shutdown(wait=False)
        self.client.lock(f"{self.name}/job", wait=TIMEOUT).release()

    def assert_close_timeout(self):
        error = self.events.get(timeout=TIMEOUT).exception
        self.assertIsInstance(error, sidelock.LockLostError)
        self.assertEqual(error.reason, "close_timeout")

    def run_one_tick(self, job):
        async def main():
            scheduler = self.scheduler(AsyncIOScheduler)
            scheduler.add_job(job, **OFTEN)
            scheduler.start()
            try:
                return await asyncio.to_thread(self.events.get, timeout=TIMEOUT)
            finally:
                await scheduler.aclose()

        return asyncio.run(main())

    def test_exit_of_a_coroutine_only_fails_its_tick(self):
        async def job():
            sys.exit(3)

        self.assertEqual(self.run_one_tick(job).exception.code, 3)
        self.await_round("failed")

    def test_exit_of_a_signal_handler_in_a_coroutine_ends_the_loop(self):
        async def job():
            signal.raise_signal(signal.SIGUSR1)

        def handle(*_):
            signal.signal(signal.SIGUSR1, signal.SIG_IGN)  # another tick may start
            sys.exit()

        self.addCleanup(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, handle))
        self.assertRaises(SystemExit, self.run_one_tick, job)

    def test_unsafe_configuration_is_rejected(self):
        for options in (
            {"timezone": None},
            {"gconfig": {"shop.job_defaults.coalesce": "false"}},
            {"executors": {"other": {"type": "threadpool"}}},
            {"executors": {"default": {"type": "processpool"}}},
            {"executors": {"default": {"type": "threadpool", "pool_kwargs": {"initializer": print}}}},
            {"executors": {"default": {"type": "threadpool", "pool_kwargs": {"thread_name_prefix": "jobs"}}}},
            {"jobstores": {"other": MemoryJobStore()}},
            {"jobstores": {"default": type("SharedStore", (MemoryJobStore,), {})()}},
            {"job_defaults": {"max_instances": 2}},
        ):
            with self.subTest(options), self.assertRaises(sidelock.InvalidRequestError):
                self.scheduler(**options)
        scheduler = self.scheduler()
        job = scheduler.add_job(lambda: None, "cron", hour=3, id="job")
        for options in {"executor": "other"}, {"max_instances": 2}, {"next_run_time": PAST}, {"trigger": "date"}:
            with self.subTest(options):
                self.assertRaises(sidelock.InvalidRequestError, job.modify, **options)
                with self.assertRaises(sidelock.InvalidRequestError):
                    scheduler.add_job(job.func, **{"trigger": "cron", "id": "other", **options})
        self.assertRaises(sidelock.InvalidRequestError, scheduler.add_job, job.func, "cron")
