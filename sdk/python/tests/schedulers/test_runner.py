"""Replicas are runners in one process, and the tests decide which ticks each of them sees."""

import contextlib
import dataclasses
import threading
import unittest
import urllib.parse
from datetime import timedelta
from unittest import mock

import support
from support import LONG_TTL, TIMEOUT, eventually

import sidelock
from sidelock._scheduling.history import History, Start
from sidelock._scheduling.pool import Pool
from sidelock._scheduling.runner import Job, Runner
from sidelock._scheduling.schedules import IntervalSchedule, to_millis

HOUR = 3_600_000
HOURLY = IntervalSchedule(timedelta(hours=1))


class RunnerTest(support.TestCase):
    def setUp(self):
        super().setUp()
        self.ran = []
        self.work = lambda: None
        self.path = urllib.parse.quote(f"{self.name}/job", safe="")

    def replica(self, max_attempts=1):
        runner = Runner(self.name, self.client, max_attempts, LONG_TTL)
        runner.start()
        self.addCleanup(runner.stop)
        return runner

    def job(self, schedule=HOURLY, function_name="f", **options):
        def work(tick):
            self.ran.append(to_millis(tick.scheduled_at) // HOUR)
            self.work()

        return Job("job", function_name, schedule, lambda: contextlib.nullcontext(work), Pool(1), **options)

    def drain(self, runner):
        eventually(lambda: not runner.queues)

    def run_ticks(self, hours, max_attempts=1, **options):
        """Runs the ticks on a new replica."""
        runner = self.replica(max_attempts)
        for hour in hours:
            runner.submit(self.job(**options), round(hour * HOUR))
        self.drain(runner)

    def round(self):
        return support.lock_state(self.path)["round"]

    def test_stale_replica_repeats_nothing_and_records_nothing(self):
        self.run_ticks(range(1, 21))
        self.run_ticks(range(1, 21), max_attempts=2)
        self.assertEqual(self.ran, list(range(1, 21)))
        self.assertEqual((self.round()["name"], self.round()["state"]), ("1970-01-01T20:00", "done"))

    def test_replica_that_is_ahead_does_not_suppress_earlier_ticks(self):
        self.run_ticks([1, 4])
        self.run_ticks(range(1, 6))
        self.assertEqual(self.ran, [1, 4, 2, 3, 5])

    def test_intervals_with_different_phases_run_once(self):
        self.run_ticks([1, 2])
        shifted = IntervalSchedule(timedelta(hours=1))
        shifted.start = HOUR // 2
        self.run_ticks([1.5, 2.5, 3.5], schedule=shifted)
        self.assertEqual(self.ran, [1, 2, 3])

    def test_failed_tick_is_retried_only_on_request(self):
        self.work = mock.Mock(side_effect=SystemExit)
        for hour, attempts in (1, 1), (1, 1), (2, 3), (2, 3):
            self.run_ticks([hour], attempts)
            self.assertEqual((self.round()["state"], self.round()["attempt"]), ("failed", attempts))
        self.work = mock.Mock(side_effect=[OSError, None])
        self.run_ticks([3, 3], 3)
        self.assertEqual(self.ran, [1, 2, 2, 2, 3, 3])

    def test_round_that_was_lost_before_the_start_still_runs(self):
        self.client.lock(f"{self.name}/job", round="1970-01-01T01:00").release()
        self.run_ticks([1])
        self.assertEqual((self.ran, self.round()["state"]), ([1], "done"))

    def run_with_unconfirmed_start(self, applied, ticks, max_attempts=1):
        """Fails the write for tick 1, and lets another replica run ticks before the first one continues."""
        def save(grant, data):
            patch.stop()
            if applied:
                grant.save(data)
            grant.release()
            self.run_ticks(range(1, ticks + 1), max_attempts)
            raise sidelock.OutcomeUnknownError("no response")

        patch = mock.patch.object(sidelock.Grant, "save", save)
        patch.start()
        self.run_ticks([1], max_attempts)

    def test_unconfirmed_start_that_was_recorded_runs_on_its_replica(self):
        self.run_with_unconfirmed_start(True, 3)
        self.assertEqual(self.ran, [2, 3, 1])

    def test_unconfirmed_start_that_was_not_recorded_runs_elsewhere(self):
        self.run_with_unconfirmed_start(False, 20)
        self.assertEqual(self.ran, list(range(1, 21)))

    def test_unconfirmed_start_that_was_retried_does_not_run_again(self):
        self.run_with_unconfirmed_start(True, 20, max_attempts=2)
        self.assertEqual(self.ran, list(range(1, 21)))

    def test_restart_catches_up_on_the_latest_tick_of_a_known_schedule(self):
        def restart(hour, **options):
            runner = self.replica()
            runner.submit(self.job(**options), hour * HOUR, only_if_missed=True)
            self.drain(runner)

        restart(1)
        self.run_ticks([2])
        restart(2)
        restart(5)
        restart(8, schedule=IntervalSchedule(timedelta(hours=2)))
        self.assertEqual(self.ran, [2, 5])
        self.run_ticks([1000, 6])  # one clock was far ahead
        restart(9)
        self.assertEqual(self.ran, [2, 5, 1000, 6, 9])

    def test_next_run_is_expected_after_the_longest_possible_jitter(self):
        schedule = IntervalSchedule(timedelta(hours=1))
        schedule.jitter = 100 * HOUR
        with mock.patch("sidelock._scheduling.runner.current_time", return_value=HOUR):
            with mock.patch.object(self.client, "lock", wraps=self.client.lock) as lock:
                self.run_ticks([1], schedule=schedule)
        self.assertEqual(lock.call_args.kwargs["next_run_in"], (2 * HOUR - 1) / 1000)

    def start_slow_tick(self, **options):
        finish = threading.Event()
        self.work = lambda: finish.wait(TIMEOUT)
        runner = self.replica()
        for hour in 1, 2, 3:
            runner.submit(self.job(**options), hour * HOUR)
            eventually(lambda: self.ran)
        return runner, finish

    def start_waiting_replica(self):
        runner = self.replica()
        with mock.patch.object(self.client, "lock", wraps=self.client.lock) as lock:
            runner.submit(self.job(), 2 * HOUR)
            eventually(lambda: lock.call_count > 1 or support.lock_state(self.path)["queue"])
        return runner

    def test_slow_tick_delays_the_next_on_all_replicas(self):
        runner, finish = self.start_slow_tick()
        self.start_waiting_replica()
        self.assertFalse(support.lock_state(self.path)["queue"], "a frozen waiter would be granted the lock")
        self.assertEqual(self.ran, [1])
        finish.set()
        self.drain(runner)
        self.assertEqual(self.ran, [1, 2, 3])

    def test_coalesce_runs_only_the_latest_queued_tick(self):
        runner, finish = self.start_slow_tick(coalesce=True)
        finish.set()
        self.drain(runner)
        self.assertEqual(self.ran, [1, 3])

    def test_coalesce_does_not_starve_a_job_that_starts_slowly(self):
        def prepare():
            runner.submit(job, 2 * HOUR, 3 * HOUR)
            return job.prepare()

        runner, job = self.replica(), self.job(coalesce=True)
        runner.submit(dataclasses.replace(job, prepare=prepare), HOUR)
        self.drain(runner)
        self.assertEqual(self.ran, [1, 3])

    def test_job_that_waits_for_its_lock_frees_its_thread(self):
        runner, job = self.replica(), self.job()
        with self.client.lock(f"{self.name}/held"):
            runner.submit(dataclasses.replace(job, name="held"), HOUR)
            runner.submit(job, 2 * HOUR)
            eventually(lambda: self.ran == [2])

    def test_replica_without_a_free_thread_leaves_the_tick_to_others(self):
        busy, finish = self.start_slow_tick()
        self.addCleanup(finish.set)
        busy.submit(dataclasses.replace(busy.queues["job"].ticks[0].job, name="other"), 7 * HOUR)
        work = mock.Mock()
        self.replica().submit(Job("other", "f", HOURLY, lambda: contextlib.nullcontext(work), Pool(1)), 7 * HOUR)
        eventually(lambda: work.called)
        finish.set()
        self.drain(busy)
        self.assertEqual(self.ran, [1, 2, 3])

    def test_stop_waits_only_for_the_running_tick(self):
        runner, finish = self.start_slow_tick()
        self.start_waiting_replica().stop()
        stopped = self.pool.submit(runner.stop)
        eventually(lambda: not runner.queues["job"].ticks)
        self.assertFalse(stopped.done())
        finish.set()
        stopped.result(TIMEOUT)
        eventually(lambda: support.lock_state(self.path)["state"] == "free")
        self.assertEqual((self.ran, self.round()["state"]), ([1], "done"))

    def test_stopped_replica_does_not_wait_for_a_lock(self):
        def prepare():
            runner.stop(wait=False, run_ready=True)
            prepare_once.side_effect = job.prepare
            return job.prepare()

        runner, job, prepare_once = self.replica(), self.job(), mock.Mock(side_effect=prepare)
        with self.client.lock(f"{self.name}/job"):
            runner.submit(dataclasses.replace(job, prepare=prepare_once), HOUR)
            self.drain(runner)

    def test_stopped_replica_leaves_retries_to_others(self):
        def fail():
            runner.stop(wait=False, run_ready=True)
            raise OSError("the application has closed its database")

        runner, self.work = self.replica(max_attempts=3), fail
        runner.submit(self.job(), HOUR)
        self.drain(runner)
        self.assertEqual(self.ran, [1])

    def test_late_tick_is_missed_unless_it_ran_elsewhere(self):
        missed = []
        self.run_ticks([1])
        self.run_ticks([1, 2], max_delay=60, on_missed=lambda at: missed.append(at.hour))
        self.assertEqual((self.ran, missed), ([1], [2]))

    def test_another_function_with_the_same_name_is_reported(self):
        self.run_ticks([1])
        with self.assertLogs("sidelock", "ERROR"):
            self.run_ticks([1], function_name="g")
        self.assertEqual(self.ran, [1])

    def test_renamed_function_runs_a_tick_that_the_old_one_did_not_start(self):
        self.client.lock(f"{self.name}/job", round="1970-01-01T01:00", job="old").release()
        self.run_ticks([1])
        self.assertEqual(self.ran, [1])

    @mock.patch("sidelock._scheduling.runner._RELEASE_TIMEOUT", 0)
    def test_stop_gives_up_on_stuck_job_without_releasing(self):
        client = sidelock.Client(close_timeout=0.1)
        self.addCleanup(client.close)
        runner = Runner(self.name, client, 1, LONG_TTL)
        runner.start()
        finish = threading.Event()
        self.addCleanup(self.drain, runner)
        self.addCleanup(finish.set)
        losses = []

        def work(tick):
            tick.grant.on_lost(losses.append)
            self.ran.append(tick)
            finish.wait()

        runner.submit(Job("job", "f", HOURLY, lambda: contextlib.nullcontext(work), Pool(1)), HOUR)
        eventually(lambda: self.ran)
        stopper = threading.Thread(target=runner.stop)
        stopper.start()
        eventually(lambda: losses and not stopper.is_alive())
        self.assertEqual(losses[0].reason, "close_timeout")
        self.assertIsNone(self.client.try_lock(runner.lock_name("job")))


class HistoryTest(unittest.TestCase):
    def test_size_is_bounded_without_forgetting_a_start(self):
        history = History()
        ticks = range(10**12, 10**12 + 2000, 2)
        for tick in ticks:
            history.record_start(f"{tick:016}", Start(tick, 2**53), tick + 1)
        self.assertLess(len(history.encode()), 8192)
        self.assertFalse(any(history.may_start(tick, 1) for tick in ticks))
        self.assertTrue(history.may_start(ticks[-1] - 1, 1))

    def test_foreign_value_is_rejected(self):
        for value in b"row 4", b"{}", b"[]":
            self.assertRaises(sidelock.SidelockError, History.decode, value)
