"""The Python conformance test driver. sdk/README.md describes its input and output.

Run: SIDELOCK_SERVER=URL python3 program.py
"""
import asyncio
import functools
import os
import queue
import sys
import threading
import time
from urllib.parse import unquote

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "sdk", "python", "src"))
import sidelock  # noqa: E402


class TaskError(Exception):
    pass


OUTCOMES = {
    TaskError: "failed",
    asyncio.CancelledError: "canceled",
    sidelock.LockLostError: "lost",
    sidelock.LockHeldError: "held",
    sidelock.RoundDoneError: "round-done",
    sidelock.RoundFailedError: "round-failed",
    sidelock.UnavailableError: "unavailable",
    sidelock.ForbiddenError: "forbidden",
    sidelock.InvalidRequestError: "invalid",
}
OPTION_TYPES = {
    "max_attempts": int,
    "limit": int,
    "shared": bool,
    "priority": int,
    "max_hold": float,
    "max_silence": lambda value: value if value == "off" else float(value),
}

try:
    client = sidelock.Client()
except sidelock.InvalidRequestError:
    for request in sys.stdin:
        print(request.split()[1], "invalid", flush=True)
    sys.exit()
loop = asyncio.new_event_loop()
tasks = {}


def outcome_of(error):
    return next((outcome for kind, outcome in OUTCOMES.items() if isinstance(error, kind)), f"error {error!r}")


def spawn(function, *args):
    threading.Thread(target=function, args=args, daemon=True).start()


def acquire(api, name, **options):
    names = [unquote(part) for part in name.split(",")]
    return api.lock_all(names, **options) if len(names) > 1 else api.lock(names[0], **options)


class Task:
    def __init__(self, label, name):
        self.label, self.name = label, name

    def emit(self, *words):
        os.write(1, (" ".join(map(str, (self.label, *words))) + "\n").encode())  # one write, so lines do not interleave


class ThreadTask(Task):
    def __init__(self, label, name, ignore_loss=False):
        super().__init__(label, name)
        self.ignore_loss, self.commands, self.leader_loop = ignore_loss, queue.SimpleQueue(), None

    def send(self, command, *args):
        if command == "cancel":
            self.leader_loop.stop()
        else:
            self.commands.put((command, *args))

    def run(self, get_grant):
        parent = os.getpid()
        try:
            outcome = "not-acquired"
            if grant := get_grant():
                with grant:
                    self.work(grant)
                outcome = "done"
        except Exception as error:
            outcome = outcome_of(error)
        if os.getpid() != parent:
            time.sleep(600)  # keep the child alive
        self.emit(outcome)

    def lead(self):
        self.leader_loop.run()
        self.emit("canceled")

    def read_leader(self):
        try:
            leader = client.leader(unquote(self.name))
            self.emit("leader", leader.value if leader else "-")
        except sidelock.SidelockError as error:
            self.emit(outcome_of(error))

    def work(self, grant):
        grant.on_lost(lambda error: self.emit("on-lost", error.reason))
        self.emit("acquired", grant.token)
        try:
            while True:
                if self.commands.empty() and not self.ignore_loss:
                    if grant.wait(0.02):
                        return  # the `with` statement raises the loss
                    continue
                command, *args = self.commands.get()
                if command == "finish":
                    return
                getattr(self, "do_" + command)(grant, *args)
        finally:
            self.emit("stopped")

    def do_fail(self, grant):
        raise TaskError

    def do_save(self, grant, data=""):
        try:
            grant.save(None if data == "-" else bytes.fromhex(data))
        except sidelock.SidelockError as error:
            self.emit("save-failed", error)
            raise
        self.emit("saved")

    def do_load(self, grant):
        saved = grant.load()
        self.emit("loaded", "-" if saved is None else saved.hex())

    def do_spin(self, grant):
        self.emit("spinning")
        last = 0
        try:
            while True:
                before = time.time()
                grant.check()
                last = before
                time.sleep(0.005)
        finally:
            self.emit("last-check", int(last * 1000))

    def do_nest(self, grant):
        try:
            acquire(client, self.name)
            self.emit("nested", "acquired")
        except sidelock.InvalidRequestError:
            self.emit("nested", "rejected")

    def do_child(self, grant):
        if child := os.fork():
            self.emit("child", child)
            return
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
        raise TaskError


class AsyncTask(Task):
    def start(self, options):
        self.finished = asyncio.Event()
        self.task = loop.create_task(self.run(options))
        self.task.add_done_callback(self.report)

    def send(self, command):
        loop.call_soon_threadsafe(lambda: self.task.cancel() if command == "cancel" else self.finished.set())

    async def run(self, options):
        async with acquire(client.aio, self.name, **options) as grant:
            grant.on_lost(lambda error: self.emit("on-lost", error.reason))
            self.emit("acquired", grant.token)
            try:
                await self.finished.wait()
            finally:
                self.emit("stopped")

    def report(self, task):
        try:
            task.result()
            self.emit("done")
        except (Exception, asyncio.CancelledError) as error:
            self.emit(outcome_of(error))


def start(command, label, name, *args):
    options = {"wait": None if args[0] == "-" else float(args[0])} if command == "lock" else {}
    ttl, *pairs = args[len(options):]
    options["ttl"] = float(ttl)
    for key, value in (pair.split("=", 1) for pair in pairs):
        options[key] = OPTION_TYPES.get(key, str)(value)
    if options.pop("async", False):
        task = AsyncTask(label, name)
        loop.call_soon_threadsafe(task.start, options)
        return task
    task = ThreadTask(label, name, options.pop("ignore_loss", False))
    if command == "lead":
        task.leader_loop = client.leader_loop(unquote(name), task.work, **options)
        spawn(task.lead)
    elif command == "trylock":
        spawn(task.run, functools.partial(client.try_lock, unquote(name), **options))
    else:
        spawn(task.run, functools.partial(acquire, client, name, **options))
    return task


spawn(loop.run_forever)
for line in sys.stdin:
    command, label, *args = line.split()
    if command in ("lock", "trylock", "lead"):
        tasks[label] = start(command, label, *args)
    elif command == "leader":
        spawn(ThreadTask(label, *args).read_leader)
    else:
        tasks[label].send(command, *args)
