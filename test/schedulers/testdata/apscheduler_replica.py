"""A replica with APScheduler. Each of the three uses another kind of scheduler."""

import asyncio
import os
import signal
import time

import journal
from apscheduler.events import EVENT_SCHEDULER_STARTED
from sidelock.apscheduler import AsyncIOScheduler, BackgroundScheduler, BlockingScheduler, current_tick


def tick():
    journal.crash_if_requested()
    journal.write("ran", 1000 * current_tick().scheduled_at.timestamp())
    time.sleep(journal.PERIOD_MS / 4000)  # so that faults also hit running jobs


def start(kind):
    scheduler = kind(prefix="apscheduler", timezone="UTC", ttl=2)
    scheduler.add_job(tick, "interval", seconds=journal.PERIOD_MS / 1000, id="tick", coalesce=False)
    scheduler.add_listener(lambda _: journal.write("ready"), EVENT_SCHEDULER_STARTED)
    scheduler.start()


async def main():
    start(AsyncIOScheduler)
    await asyncio.Event().wait()


if os.environ["REPLICA"] == "0":
    start(BlockingScheduler)
elif os.environ["REPLICA"] == "1":
    start(BackgroundScheduler)
    signal.pause()
else:
    asyncio.run(main())
