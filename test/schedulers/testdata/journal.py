"""Appends the events of all replicas to one file, as lines of the form "EVENT TICK PID"."""

import os
import signal

from sidelock._scheduling.history import History

PERIOD_MS = int(os.environ["PERIOD_MS"])


def write(event, millis=0):
    with open("journal", "a") as journal:
        journal.write(f"{event} {round(millis / PERIOD_MS)} {os.getpid()}\n")


def crash_if_requested():
    """Kills the first replica that finds the file "crash"."""
    try:
        os.remove("crash")
    except FileNotFoundError:
        return
    os.kill(os.getpid(), signal.SIGKILL)


def record_start(self, replica, start, following, original=History.record_start):
    """Tells the test which tick may be lost if this process is killed."""
    write("starting", start.tick)
    original(self, replica, start, following)


History.record_start = record_start
