"""The application of the Celery beat replicas and of the worker."""

import os
import time
from datetime import datetime

import journal
from celery import Celery, signals

# The clocks of the replicas differ. A skew of more than a few milliseconds decides who runs the ticks.
time.time_ns = lambda real=time.time_ns: real() - (700_000_000 if os.environ.get("REPLICA") == "2" else 0)

app = Celery("replica")
app.conf.beat_scheduler = "sidelock.celery:Scheduler"
app.conf.sidelock_prefix = "celery"
app.conf.sidelock_coalesce = False  # the test expects every tick
app.conf.sidelock_ttl = 2
app.conf.beat_schedule = {"tick": {"task": "tick", "schedule": journal.PERIOD_MS / 1000}}
signals.beat_init.connect(lambda **_: journal.write("ready"), weak=False)
signals.before_task_publish.connect(lambda **_: journal.crash_if_requested(), weak=False)


@app.task(bind=True, name="tick")
def tick(self):
    journal.write("ran", 1000 * datetime.fromisoformat(self.request.get("sidelock_scheduled_at")).timestamp())
