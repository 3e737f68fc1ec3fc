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

locks = {}  # lock objects, shared by all tasks with the same parameters
pending = {}  # the next command for each task
saving = set()  # the tasks that are currently in save()


class TaskError(Exception):
    pass


def emit(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())  # one write, so lines do not interleave


def work(name, grant):
    emit(name, "in", grant.token)
    try:
        while True:
            command, *data = pending.pop(name, [None])
            if command == "end":
                return
            if command == "save":
                saving.add(name)
                grant.save(None if data == ["-"] else bytes.fromhex("".join(data)))
                saving.remove(name)
                emit(name, "saved")
            if command == "load":
                saved = grant.load()
                emit(name, "loaded", "-" if saved is None else saved.hex())
            if command == "fail" or command == "child" and not fork(name):
                raise TaskError
            time.sleep(0.005)
    finally:
        emit(name, "out")


def fork(name):
    child = os.fork()
    if child:
        emit(name, "child", child)
    else:
        os.close(1)
        os.open(os.devnull, os.O_WRONLY)
    return child


def run(name, resource):
    parent = os.getpid()
    try:
        with resource as grant:
            work(name, grant)
        outcome = "done"
    except sidelock.Held:
        outcome = "held"
    except sidelock.Lost as error:
        if name in saving:
            emit(name, "save-failed", error)
        outcome = "lost"
    except sidelock.Unavailable:
        outcome = "unavailable"
    except (ValueError, PermissionError):
        outcome = "refused"
    except TaskError:
        outcome = "failed"
    if os.getpid() != parent:
        time.sleep(600)  # keep the child alive
    emit(name, outcome)


for line in sys.stdin:
    command, name, *args = line.split()
    if command == "lock":
        lock, wait, ttl, *round_args = args
        parameters = {"round": round_args[0]} if round_args else {}
        wait = None if wait == "-" else float(wait)
        shared = locks.setdefault(tuple(args), sidelock.lock(lock, wait, float(ttl), **parameters))
        threading.Thread(target=run, args=(name, shared), daemon=True).start()
    elif command == "lead":
        election, ttl = args
        lead = functools.partial(sidelock.on_leading, election, functools.partial(work, name))
        threading.Thread(target=lead, kwargs={"ttl": float(ttl)}, daemon=True).start()
    else:
        pending[name] = command, *args
