import threading
from datetime import datetime
from unittest import mock

import kombu
import support
from celery import Celery
from celery.app import defaults
from celery.schedules import crontab, schedule
from kombu.transport import memory
from support import eventually

import sidelock
from sidelock.celery import Scheduler


class CeleryTest(support.TestCase):
    def scheduler(self, source=1, options=(), **settings):
        app = Celery(broker="memory://", set_as_current=False)
        settings = {
            "sidelock_prefix": self.name,
            "sidelock_client": self.client,
            "beat_schedule": {"job": {"task": "task", "schedule": source, "options": dict(options)}},
            "result_expires": None,
            **settings,
        }
        app.config_from_object({f"CELERY_{key.upper()}": value for key, value in settings.items()}, namespace="CELERY")
        scheduler = Scheduler(app)
        self.addCleanup(scheduler.close)
        return scheduler

    def run_ticks(self, scheduler, count, publish_error=None):
        """Makes ticks of 1970 due at the same time, and returns the number of publishes."""
        with mock.patch.object(memory.Channel, "basic_publish", side_effect=publish_error) as publish:
            for now in 1000, 1000 + 1000 * count:
                with mock.patch("sidelock.celery.current_time", return_value=now):
                    scheduler.tick()
            eventually(lambda: not scheduler._runner.queues)
        return publish.call_count

    def test_unreachable_broker_delays_ticks(self):
        errors = [OSError("connection refused"), *[None] * 10]
        with mock.patch.object(kombu.Connection, "ensure_connection", side_effect=errors):
            self.assertEqual(self.run_ticks(self.scheduler(sidelock_coalesce=False), 3), 3)

    def test_failed_publish_fails_the_round_and_is_not_repeated(self):
        error = kombu.Connection("memory://").connection_errors[0]()
        self.assertEqual(self.run_ticks(self.scheduler(), 1, error), 1)
        self.assertEqual(support.lock_state(f"{self.name}%2Fjob")["round"]["state"], "failed")

    def test_failed_publish_does_not_fail_the_next_tick(self):
        self.assertEqual(self.run_ticks(self.scheduler(sidelock_coalesce=False), 2, [ValueError, None]), 2)
        self.assertEqual(support.lock_state(f"{self.name}%2Fjob")["round"]["state"], "done")

    def test_entry_can_enable_publish_retries(self):
        error = kombu.Connection("memory://").connection_errors[0]()
        self.assertEqual(self.run_ticks(self.scheduler(options={"retry": True}), 1, [error, None]), 2)

    def hang(self, scheduler, method, due):
        unblock = threading.Event()
        self.addCleanup(unblock.set)
        stub = mock.Mock(side_effect=lambda *_: unblock.wait())
        setattr(scheduler, method, stub)
        scheduler._runner.submit(scheduler._to_job(scheduler.schedule["job"]), due)
        eventually(lambda: stub.called)

    def test_hung_connection_holds_no_lock(self):
        self.hang(self.scheduler(), "_connect", 2000)
        self.client.lock(f"{self.name}/job", wait=0).release()

    def test_hung_publish_does_not_block_other_replicas(self):
        with mock.patch("sidelock.celery._SEND_TIMEOUT", 0.5):
            self.hang(self.scheduler(sidelock_ttl=1), "_send", 1000)
        self.assertEqual(self.run_ticks(self.scheduler(), 1), 1)

    def test_unreachable_result_backend_does_not_matter(self):
        self.assertEqual(self.run_ticks(self.scheduler(result_backend="redis+socket:///missing"), 1), 1)

    def test_embedded_beat_finishes_sending_after_a_second_sigterm(self):
        output = self.run_script("""
            import os, signal, support, sys
            from celery import Celery, beat, signals
            app = Celery(broker="memory://")
            app.conf.sidelock_prefix = sys.argv[1]
            app.conf.result_expires = None
            app.conf.beat_schedule = {"job": {"task": "task", "schedule": 0.05}}
            child = beat.EmbeddedService(app, scheduler_cls="sidelock.celery:Scheduler")

            @signals.before_task_publish.connect
            def terminate_twice(**_):
                os.kill(os.getpid(), signal.SIGTERM)
                support.eventually(lambda: not child.service.scheduler._runner.accepting)
                os.kill(os.getpid(), signal.SIGTERM)
                print("finished", flush=True)

            child.start()
            os.waitpid(child.pid, 0)
            os._exit(0)
        """)
        self.assertEqual(output, ["finished"])

    def test_every_beat_setting_is_known(self):
        tested = "cron_starting_deadline max_loop_interval schedule schedule_filename scheduler sync_every"
        self.assertLessEqual(set(defaults.NAMESPACES["beat"]), set(tested.split()))

    def test_starting_deadline_applies_only_to_crontabs(self):
        self.assertEqual(self.run_ticks(self.scheduler(crontab(), beat_cron_starting_deadline=60), 60), 0)
        self.assertEqual(self.run_ticks(self.scheduler(60, beat_cron_starting_deadline=60), 60), 1)

    @mock.patch("sidelock.celery.current_time", lambda: 1000)
    def test_max_loop_interval_limits_the_sleep(self):
        self.assertEqual(self.scheduler(beat_schedule={}, beat_max_loop_interval=2).tick(), 2)

    def test_sync_every_applies(self):
        scheduler = self.scheduler(beat_sync_every=1, sidelock_coalesce=False)
        scheduler.sync = mock.Mock()
        self.run_ticks(scheduler, 3)
        self.assertEqual(scheduler.sync.call_count, 3)

    def test_default_entries_are_kept(self):
        self.assertIn("celery.backend_cleanup", self.scheduler(result_expires=60).schedule)

    def test_unsafe_configuration_is_rejected(self):
        for settings in (
            {"sidelock_prefix": None},
            {"sidelock_max_attempts": 0},
            {"beat_schedule_filename": "other"},
            {"source": crontab(), "beat_cron_starting_deadline": "soon"},
            {"source": 0},
            {"source": schedule(60, relative=True)},
            {"source": type("custom", (schedule,), {})(1)},
            {"source": crontab(nowfun=datetime.now)},
            {"source": crontab(day_of_month=30, month_of_year=2)},
            {"source": crontab(), "enable_utc": False},
        ):
            with self.subTest(settings), self.assertRaises(sidelock.InvalidRequestError):
                self.scheduler(**settings)
