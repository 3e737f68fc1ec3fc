"""The Python conformance test driver. sdk/README.md describes its input and output.

Run: SIDELOCK_SERVER=URL python3 program.py
"""
import functools
import os
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "sdk", "python"))
import sidelock  # noqa: E402

locks, orders = {}, {}
saving = set()  # names whose work is currently in save()


class Failure(Exception):
    pass


def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())  # one write, so lines do not interleave


def work(name, grant):
    say(name, "in", grant.token)
    try:
        while True:
            order, *data = orders.pop(name, [None])
            if order == "end":
                return
            if order == "save":
                saving.add(name)
                grant.save(None if data == ["-"] else bytes.fromhex("".join(data)))
                saving.remove(name)
                say(name, "saved")
            if order == "load":
                saved = grant.load()
                say(name, "loaded", "-" if saved is None else saved.hex())
            if order == "fail" or order == "child" and not fork(name):
                raise Failure
            time.sleep(0.005)
    finally:
        say(name, "out")


def fork(name):
    child = os.fork()
    if child:
        say(name, "child", child)
    else:
        os.close(1)
        os.open(os.devnull, os.O_WRONLY)
    return child


def run(name, of):
    parent = os.getpid()
    try:
        with of as grant:
            work(name, grant)
        outcome = "done"
    except sidelock.Held:
        outcome = "held"
    except sidelock.Lost as error:
        if name in saving:
            say(name, "save-failed", error)
        outcome = "lost"
    except sidelock.Unavailable:
        outcome = "unavailable"
    except (ValueError, PermissionError):
        outcome = "refused"
    except Failure:
        outcome = "failed"
    if os.getpid() != parent:
        time.sleep(600)  # keep the child alive
    say(name, outcome)


for line in sys.stdin:
    command, name, *more = line.split()
    if command == "lock":
        lock, wait, ttl, *its_round = more
        parameters = {"round": its_round[0]} if its_round else {}
        wait = None if wait == "-" else float(wait)
        shared = locks.setdefault(tuple(more), sidelock.lock(lock, wait, float(ttl), **parameters))
        threading.Thread(target=run, args=(name, shared), daemon=True).start()
    elif command == "lead":
        election, ttl = more
        lead = functools.partial(sidelock.on_leading, election, functools.partial(work, name))
        threading.Thread(target=lead, kwargs={"ttl": float(ttl)}, daemon=True).start()
    else:
        orders[name] = command, *more
