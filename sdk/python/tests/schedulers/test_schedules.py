import unittest
from datetime import datetime

import support  # noqa: F401
from apscheduler.triggers.cron import CronTrigger
from apscheduler.triggers.interval import IntervalTrigger
from celery import Celery
from celery.schedules import crontab

from sidelock._scheduling.schedules import format_time, to_millis
from sidelock.apscheduler import _Trigger
from sidelock.celery import Scheduler

# The zone, minute, hour, day, month and weekday, and consecutive ticks in UTC.
CRON_CASES = [
    ("Europe/Berlin 30 2 * * *", "2026-03-28T01:30 2026-03-29T01:00 2026-03-30T00:30"),
    ("Europe/Berlin 30 2 * * *", "2026-10-24T00:30 2026-10-25T00:30 2026-10-26T01:30"),
    ("Europe/Berlin 0,30 2,3 * * *", "2026-03-28T02:30 2026-03-29T01:00 2026-03-29T01:30"),
    ("Europe/Berlin 0 3 * * *", "2026-10-24T01:00 2026-10-25T02:00"),
    ("Europe/Berlin 30 * * * *", "2026-03-29T00:30 2026-03-29T01:30 2026-03-29T02:30"),
    ("Europe/Berlin 30 * * * *", "2026-10-24T23:30 2026-10-25T00:30 2026-10-25T01:30 2026-10-25T02:30"),
    ("Europe/Berlin 30 2 25 10 *", "2025-10-25T00:30 2026-10-25T00:30 2027-10-25T00:30"),
    ("Australia/Lord_Howe 45 1 * * *", "2026-04-03T14:45 2026-04-04T14:45 2026-04-05T15:15"),
    ("UTC 0 0 13 * fri", "2026-02-13T00:00 2026-03-13T00:00 2026-11-13T00:00"),
]


def celery_schedule(zone, minute, hour, day, month, weekday):
    app = Celery(set_as_current=False)
    app.conf.update(timezone=zone, sidelock_prefix="test")
    scheduler = Scheduler(app, lazy=True)
    source = crontab(minute=minute, hour=hour, day_of_month=day, month_of_year=month, day_of_week=weekday)
    return scheduler._to_schedule(scheduler.add(name="job", schedule=source))


def apscheduler_schedule(zone, *fields):
    return _Trigger(CronTrigger.from_crontab(" ".join(fields), zone)).schedule


class SchedulesTest(unittest.TestCase):
    def test_cron_ticks_do_not_depend_on_when_a_replica_starts(self):
        for create in celery_schedule, apscheduler_schedule:
            for fields, times in CRON_CASES:
                with self.subTest(create.__name__, fields=fields, times=times):
                    schedule = create(*fields.split())
                    ticks = [to_millis(datetime.fromisoformat(time + "+00:00")) for time in times.split()]
                    for previous, tick in zip(ticks, ticks[1:]):
                        for start in *range(previous, tick, (tick - previous) // 30), tick - 1:
                            self.assertEqual(format_time(schedule.next_tick(start)), format_time(tick))
                        self.assertEqual(schedule.latest_tick(tick - 1), previous)

    def test_stored_description_does_not_depend_on_the_celery_version(self):
        self.assertEqual(celery_schedule("UTC", 1, 2, 3, 4, 5).description, "1 2 3 4 5 in UTC")

    def test_start_and_end_dates_apply(self):
        options = {"start_date": "2030-01-01 03:00:00", "end_date": "2030-01-02 02:00:00", "jitter": 9}
        for source in IntervalTrigger(days=1, timezone="UTC", **options), CronTrigger(hour=3, timezone="UTC", **options):
            schedule = _Trigger(source).schedule
            first = schedule.next_tick(0)
            self.assertEqual((format_time(first), schedule.next_tick(first)), ("2030-01-01T03:00", None))
