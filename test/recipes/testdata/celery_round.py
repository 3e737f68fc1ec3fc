"""Runs the guide's hourly task in a Celery worker, and prints the result that Celery records.

With the argument "retry", the first attempt fails. With "duplicate EXIT_CODE", the task starts while another holder
runs the round, which then ends with that exit code.
"""

import json
import os
import sys
import types
import urllib.request

from celery import Celery
from celery.contrib.testing.worker import start_worker

# RECIPE

time = types.SimpleNamespace(**{**vars(time), "time": lambda: 0})  # fixes the hour for the recipe, but not for Celery
attempts = 0


def send_report():
    global attempts
    attempts += 1
    if attempts == 1:
        raise ConnectionError("the mail server is restarting")


def queue_length():
    with urllib.request.urlopen(os.environ["SIDELOCK_SERVER"] + "/v1/locks/report") as response:
        return json.load(response)["queue_length"]


app = Celery(broker="memory://", backend="cache+memory://")
app.conf.broker_transport_options = {"polling_interval": 0.05}
task = app.task(hourly_report, autoretry_for=[ConnectionError], default_retry_delay=0.01)

with start_worker(app, perform_ping_check=False, logfile=os.devnull, shutdown_timeout=60):
    if sys.argv[1] == "duplicate":
        original = client.lock("report", round="1970-01-01T00")
        result = task.delay()
        while not result.ready() and queue_length() == 0:
            time.sleep(0.05)
        original.release(exit_code=int(sys.argv[2]))
    else:
        result = task.delay()
    value = result.get(propagate=False, interval=0.05)
print(result.state, type(value).__name__, "after", attempts, "attempts")
