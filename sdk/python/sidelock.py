"""Distributed locks and leader election through a sidelock sidecar.

This is a single file with no dependencies, for Python 3.8 or later.

    from sidelock import lock

    with lock("payments"):         # blocks until the lock is acquired
        charge(order)

    @lock("report", wait=0)        # raises Held if the lock is held
    def report(): ...

    with lock("nightly", round="2026-12-22"):  # raises Held if this round is already done
        report()

Threads and forked processes may share a lock object, because each block gets its own grant. The sidecar
renews the lock, even while this process is busy. If the lock is lost, the block is interrupted before anyone
else can acquire it, and raises Lost. In the main thread, this also interrupts blocking calls such as
subprocess.run.

`with lock(…) as grant` provides grant.token, the fencing token, and grant.check(), which raises Lost if the
lock is lost. grant.save(b"row 4") stores a checkpoint that the next holder can read with grant.load().

Environment variables: SIDELOCK_SERVER is the sidecar's address (default http://localhost:5625, or
unix:///path). SIDELOCK_API_KEY is the API key, or SIDELOCK_API_KEY_FILE names a file that contains it.
SIDELOCK_API_CA names the CA file for an https:// address.
"""
import base64
import contextlib
import functools
import http.client
import inspect
import json
import logging
import os
import signal
import socket
import ssl
import sys
import threading
import time
import types
import urllib.parse
import uuid
import weakref

try:
    import ctypes
except ImportError:  # without ctypes, a loss can interrupt only the main thread
    ctypes = None

__all__ = ["lock", "election", "on_leading", "Held", "Lost", "Unavailable", "Interrupted"]

LOOK = 0.2  # seconds between deadline checks
PAUSE = 1  # a longer gap in seconds means that the process was paused
CATCH_UP = 0.5  # seconds to wait for a response after a pause

_log = logging.getLogger("sidelock")


class Held(Exception):
    """The lock did not become available in time, or the round has already finished.

    code is the API error code: "lock_held", "wait_timeout", "round_done" or "round_failed".
    """

    code = "lock_held"


class Lost(Exception):
    """The lock was lost before the block finished. The work may be incomplete."""


class Unavailable(Exception):
    """No sidecar responded, or there is no quorum. Any undelivered grant expires on its own."""


class Interrupted(KeyboardInterrupt):
    """Aborts a block whose lock is lost. It is converted to Lost when the block exits.

    `except Exception` in the block does not catch it. Like Ctrl-C, it stops an asyncio event loop, which
    would store any other exception in one of its tasks.
    """


class _Exit:
    """A descriptor for a lock's __exit__ method.

    A signal handler's exception, such as Ctrl-C, can be raised on entry to __exit__ and skip its body.
    `with` references the bound method until the block exits, which lets _is_left detect that.
    """

    latest = threading.local()  # .method weakly references the __exit__ of the newest `with`

    def __init__(self, function):
        self.function = function

    def __get__(self, of, kind=None):
        if of is None:  # ExitStack looks the function up on the class
            self.latest.method = None
            return self.function
        method = types.MethodType(self.function, of)
        self.latest.method = weakref.ref(method)
        return method


class lock:
    """A distributed lock, usable as a context manager or a decorator.

    wait: seconds to wait while the lock is held by others; None waits indefinitely.
    ttl: seconds for which the lock remains held after this machine fails.
    patience: seconds to wait for an unresponsive sidecar.
    server, api_key: override the environment variables.
    Other parameters are passed to the HTTP API, such as limit=2 or owner="web-1".

    `with` raises Held or Unavailable if the lock is not acquired, ValueError for an invalid parameter, and
    PermissionError for an invalid API key.
    """

    kind = "lock"

    def __init__(self, name, wait=None, ttl=15, *, patience=5, server=None, api_key=None,
                 **parameters):
        if not isinstance(name, str):
            raise TypeError(f"the name of a lock must be a text, not {name!r}")
        if not isinstance(wait, (int, float, type(None))):
            raise TypeError(f"wait must be a number of seconds, not {wait!r}")
        server = server or os.environ.get("SIDELOCK_SERVER") or "localhost:5625"
        self.server = urllib.parse.urlsplit(server if "://" in server else "http://" + server)
        if self.server.scheme not in ("http", "https", "unix"):
            raise ValueError(f"{server} must begin with http://, https:// or unix://")
        self._api_key = (api_key or os.environ.get("SIDELOCK_API_KEY") or "").strip()
        self.name, self.wait, self.ttl, self.patience = name, wait, ttl, patience
        self.parameters = parameters

    @property
    def api_key(self):
        """The key for the next connection. The key file is reread because it may be rotated."""
        path = os.environ.get("SIDELOCK_API_KEY_FILE")
        if self._api_key or not path:
            return self._api_key
        with open(path) as file:
            return file.read().strip()

    def __str__(self):
        return f"{self.kind} {self.name}"

    def __enter__(self):
        if sys._getframe(1).f_code.co_flags & (inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR):
            raise TypeError(f"{self}: a loss would interrupt other tasks of this thread. Put the "
                            "block into a function, and call that with asyncio.to_thread")
        return Grant(self)._begin()

    @_Exit
    def __exit__(self, kind, error, trace):
        grant = _blocks.get(_block(self))
        if not grant or grant._of is not self:  # a generator may finish in another thread
            here = [one for one in list(_blocks.values())
                    if one._of is self and one._block[0] == os.getpid()]
            grant = here[0] if len(here) == 1 else None
        if grant:  # None in a forked child, whose parent owns the lock
            grant._end(error)

    def __call__(self, function):
        later = inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction
        if any(is_such(function) for is_such in later):
            name = function.__name__
            raise TypeError(f"{self}: {name} would run after its call, without the lock")

        @functools.wraps(function)
        def locked(*args, **more):
            with self:
                return function(*args, **more)
        return locked


class election(lock):
    """Like lock, but the block starts when this process becomes the leader.

    The value parameter, such as the leader's address, is visible to other clients.
    """

    kind = "election"


def on_leading(name, work, **options):
    """Calls work(grant) when this process becomes the leader, and campaigns again after a loss.

    It returns the result of work, and takes the same options as election.
    """
    latest = None
    while True:
        try:
            with election(name, **options) as grant:
                return work(grant)
        except (Lost, Unavailable) as error:
            if str(error) != latest:  # log once per outage
                latest = str(error)
                _log.warning("%s; trying again", error)
            time.sleep(1)


_blocks = {}  # the grants of all running blocks, keyed by _block


def _block(of):
    return os.getpid(), threading.get_ident(), of.kind, of.name


class Grant:
    """The lock held by one block in one thread of one process.

    _begin and _end run in the block's thread, and _keep runs in a background thread. A signal handler's
    exception, such as TimeoutError, is therefore never mistaken for a connection error.
    """

    def __init__(self, of):
        self.name, self.token = of.name, None
        self._of, self._block = of, _block(of)
        self._lease = _lease()
        self._ttl = 15.0
        self._until = 0.0  # the safe deadline
        self._lost = None  # why the lock was lost
        self._version = 0  # last known version of the saved value; 0 if none
        self._save_in_doubt = False  # an attempt of the latest save may have taken effect
        self._released = 0  # status of the release response; 0 if none yet
        self._begun = threading.Event()  # set once the lock is guaranteed or _failure is set
        self._failure = None
        self._result = {"unused": True}  # work outcome, sent with the release
        self._ending = False  # _end was called
        self._over = threading.Event()  # the block has exited
        self._exit = _Exit.latest.__dict__.pop("method", None)
        method = self._exit and self._exit()
        if not method or method.__self__ is not of:  # not called by a `with` statement
            self._exit = None

        self._addresses = None  # the server's resolved addresses
        self._pipe = None  # None while disconnected
        self._queued = False
        self._wait_until = None if of.wait is None else _now() + of.wait
        self._served = _now()  # when a sidecar last served this grant
        self._held = False  # the lock has been acquired
        self._looked = self._catching_up = 0.0  # see _judge

        main = threading.current_thread() is threading.main_thread()
        self._signal = main and _catch_signal()
        self._guard = threading.Lock()
        self._works = False  # the block may be interrupted; protected by _guard

    def check(self):
        """Raises Lost unless this process is guaranteed to hold the lock. Takes a microsecond."""
        limit = None
        while self._block[0] == os.getpid() and self._works and not self._lost:
            if self._certain():
                return
            limit = limit or _now() + PAUSE + CATCH_UP
            if _now() > limit:
                break
            time.sleep(0.001)  # after a process pause, wait for the sidecar to confirm the lock
        raise self._loss()

    def load(self):
        """Returns the bytes saved by a holder of this resource, or None."""
        status, data = self._ask("GET", "?raw=true")
        return data if status == 200 else None

    def save(self, data):
        """Saves up to 32 KiB of bytes or text for the next holder. None deletes the value.

        Raises Lost if the lock is lost. Nothing is written after the loss, but an attempt whose response was
        lost may have succeeded before it, in which case the exception mentions that.
        """
        data = data.encode() if isinstance(data, str) else data
        if not isinstance(data, (bytes, bytearray, memoryview, type(None))):
            raise TypeError(f"{self._of} can save text or bytes, not {data!r}")
        body = None if data is None else {"value_base64": base64.b64encode(data).decode()}
        status, self._save_in_doubt = 0, False
        while status != 200:  # the version stops a delayed duplicate from undoing a later save
            query = f"?token={self.token}&version={self._version}"
            status, answer = self._ask("PUT" if body else "DELETE", query, body)
            self._version = json.loads(answer).get("version", 0)
        self._save_in_doubt = False

    def _caveat(self):
        return "; an earlier attempt may have saved the value" if self._save_in_doubt else ""

    def _ask(self, method, query, body=None):
        """Sends a value request, retrying until the response is 200, no_value or value_changed."""
        path = f"{_prefix(self._of.server)}/v1/values/{self.name}{query}"
        while True:
            self.check()
            # A loss can interrupt the call at any point, so a write is in doubt until its response is known.
            was_in_doubt = self._save_in_doubt
            self._save_in_doubt = was_in_doubt or method != "GET"
            try:
                status, answer = _call(self._of, method, path, body)
                refusal = {} if status == 200 else json.loads(answer)
            except (OSError, ValueError, http.client.HTTPException) as error:
                if isinstance(error, ConnectionRefusedError):
                    self._save_in_doubt = was_in_doubt
                time.sleep(LOOK)
                continue
            code = refusal.get("code")
            if status != 200 and code != "outcome_unknown":
                self._save_in_doubt = was_in_doubt
            if status == 200 or code in ("no_value", "value_changed"):
                return status, answer
            if code == "stale_token":
                self._lost = self._lost or "expired"
                raise self._loss()
            if not refusal.get("retryable") or code == "values_full":
                raise (PermissionError if status in (401, 403) else ValueError)(
                    f"{self._of}: {refusal.get('detail')}{self._caveat()}")
            time.sleep(LOOK)

    def _loss(self):
        if self._block[0] != os.getpid():
            return Lost(f"{self._of} belongs to the parent of this process")
        why = self._lost or ("no sidecar confirms it" if self._works else "its block has ended")
        return Lost(f"{self._of} is lost (token {self.token}): {why}{self._caveat()}")

    # Block lifecycle.

    def _begin(self):
        """Blocks until the lock is guaranteed."""
        other = _blocks.get(self._block)
        if other and not other._lost and not other._is_left():
            text = f"{self._of}: this thread has it already"
            if self._wait_until is None:
                raise RuntimeError(f"{text}, and would wait for itself")
            raise Held(text)
        keeper = threading.Thread(target=self._keep, name=f"sidelock {self.name}", daemon=True)
        try:
            keeper.start()
            while not self._begun.wait(LOOK):  # short waits let an outer block be interrupted
                pass
            if self._failure:
                raise self._failure
            _blocks[self._block] = self
            self._result = {}
            self._works = True
            return self
        except BaseException:  # including Ctrl-C
            self._over.set()
            self._failure = None  # it references this frame, and thus the caller's objects
            _blocks.pop(self._block, None)
            raise

    def _acquire(self):
        """Waits until the lock is guaranteed, and then lets the block start."""
        try:
            while not self._certain() and not self._over.is_set():
                self._step()
                if self._lost:
                    self._start_again()
            self._held, self._looked = True, _now()
        except BaseException as error:
            self._hang_up()
            self._failure = error
            self._over.set()
        self._begun.set()

    def _keep(self):
        """Maintains the lock until the block exits, and interrupts the block on a loss."""
        self._acquire()
        while not self._is_over() and not self._lost:
            self._step()
            self._judge()
        late = _now() + self._ttl  # how long to reserve the lock for a block that exits late
        while not self._is_over() and (self._works or _now() < late):
            self._interrupt()
            self._over.wait(0.05)
        if self.token and self._result and not self._released:  # a disconnect would lose the round
            self._release()
        self._hang_up()
        while not self._released and _now() < self._until:  # or waiters would wait for the TTL
            time.sleep(LOOK)
            self._release()

    def _is_left(self):
        """Reports whether the `with` statement has finished or is calling __exit__."""
        return self._exit is not None and self._exit() is None

    def _is_over(self):
        left = not self._ending and self._is_left()
        if left and not self._over.wait(5) and not self._ending:
            self._lost = self._lost or "its block has ended"
            with self._guard:
                self._works = False
            self._over.set()
        return self._over.is_set()

    def _end(self, error):
        """Releases the lock after the block, and raises Lost if it was already lost."""
        self._ending = True
        self._stop_interrupts()
        lost, certain = self._lost, self._certain()
        done = error is None or isinstance(error, SystemExit) and not error.code
        if "round" in self._of.parameters:
            self._result = {"exit": 0 if done else 1}
        try:
            self._release()
            if self._result and done and certain and not lost and not self._released:
                self._tell()
        finally:
            _blocks.pop(self._block, None)
            self._over.set()
        if lost or self._released in (409, 410) or not self._released and not certain:
            self._lost = lost or "its time was over before the end of the block"
            if done or isinstance(error, Interrupted):
                raise self._loss() from error

    def _tell(self):
        """Blocks until the cluster has recorded the round as done, so that it is not repeated."""
        _log.warning("%s: the round is done, but no sidecar answers; waiting to say so", self._of)
        limit, turn = _now() + 3600, 0
        while not self._released and _now() < limit:
            time.sleep(LOOK)
            turn += 1
            with contextlib.suppress(OSError):
                found = _find(self._of.server)
                self._addresses = [found[turn % len(found)], *found]  # a sidecar may be hung
            self._release()

    def _certain(self):
        return _now() < self._end_by()

    def _end_by(self):
        """Returns when the block must stop, which is shortly before the safe deadline."""
        return self._until - max(0.05, self._ttl / 20)

    def _judge(self):
        """Marks the lock as lost once its deadline passes.

        After a process pause, the sidecar may have renewed the lock, so it gets a short grace period to
        confirm that.
        """
        now, end_by = _now(), self._end_by()
        if now - self._looked > PAUSE:
            self._catching_up = now + CATCH_UP
        self._looked = now
        answered = self._pipe and not self._pipe.asking and self._pipe.asked >= end_by
        if now >= end_by and (now >= self._catching_up or answered):
            self._lost = self._lost or "it was not renewed in time"

    def _interrupt(self):
        """Raises Interrupted in the block, once."""
        with self._guard:
            if self._works and self._signal:
                os.kill(self._block[0], signal.SIGURG)  # see _on_signal
            elif self._works and not _is_ending(sys._current_frames().get(self._block[1])):
                self._works = False
                _raise_in(self._block[1], Interrupted)

    def _stop_interrupts(self):
        """Returns once the block can no longer be interrupted."""
        while True:
            try:
                with self._guard:
                    self._works = False
                if self._lost:
                    _raise_in(self._block[1], None)
                return
            except Interrupted:  # an interrupt was already pending
                pass

    # Sidecar protocol.

    def _step(self):
        """Waits briefly for messages from the sidecar and handles them."""
        try:
            lines = self._listen()
        except (OSError, ValueError) as error:  # ValueError: the server is not a sidecar
            self._retry(error)
            return
        for line in lines:
            if self._pipe:
                self._take(line)

    def _listen(self):
        if not self._pipe:
            self._connect()
        pipe, now = self._pipe, _now()
        every = 0.02 if self.token and not self._certain() else min(2, self._ttl / 12)
        if now - pipe.asked > every:
            pipe.ask()
        patience = 1 if self._of.server in _outages else self._of.patience
        if not self._held and pipe.asking and now - pipe.asked > patience:
            raise ConnectionError("it hangs, or a proxy holds its answers back")
        if not (self._held or self._queued or self.token) and now - self._served > 1 \
                and self._of.server in _outages \
                and _outage(self._of.server, self._served) > self._of.patience:
            raise ConnectionError("its group still does not answer")
        left = self._end_by() - now if self._held else LOOK
        return pipe.read(min(LOOK, self._ttl / 12, max(0.02, left)))

    def _connect(self):
        if not self._held:  # once the lock is held, slow DNS must not delay stopping the block
            self._addresses = _find(self._of.server)
        self._pipe, self._queued = self._new_pipe(LOOK if self._held else 1), False
        if self.token:
            self._call(self._pipe, "resume")
            return
        owner = f"{socket.gethostname()}:{os.getpid()}"
        call = {"ttl": _text(self._of.ttl), "owner": owner, **self._of.parameters}
        if self._wait_until is not None:
            call["wait"] = _text(max(0, self._wait_until - _now()))
        self._call(self._pipe, "hold", **call)

    def _new_pipe(self, within):
        return _Pipe(self._of.server, self._addresses, self._of.api_key, within)

    def _call(self, pipe, do, **more):
        which = {"do": do, "kind": self._of.kind, "name": self.name, "lease": self._lease}
        pipe.send({**which, **more})

    def _take(self, line):
        status, event = line.get("status", 0), line.get("event")
        if "holds" in line:  # keepalive response; validity counts from when it was sent
            self._pipe.asking = False
            for held in line["holds"]:
                self._until = max(self._until, self._pipe.asked + held["valid_for_ms"] / 1000)
            if self._queued:
                self._served = _now()
        elif event == "lost":
            self._lost = line.get("why") or line["reason"]
        elif event:  # queued; jeopardy is left to the deadline check
            self._queued, self._served = True, _now()
            _outages.pop(self._of.server, None)
        elif status < 300 and self.token in (None, line["token"]):
            self.token, self._ttl = line["token"], line["ttl_ms"] / 1000
            self._pipe.ask()
            _outages.pop(self._of.server, None)
        elif status < 300 or self.token and status in (409, 410, 423):
            self._lost = line.get("reason") or "expired"  # the cluster no longer knows the lease
        else:
            self._take_refusal(status, line)

    def _take_refusal(self, status, line):
        text = f"{self._of}: {line.get('detail') or line.get('title')}"
        if status in (409, 423):  # 409: the round has already finished
            holders = ", ".join(h["owner"] for h in line.get("holders") or [])
            error = Held(f"{self._of} is held by {holders}" if holders else text)
            error.code = line["code"]
            raise error
        if status == 410:  # the queue position was lost
            self._start_again()
        elif self.token or status >= 500 or line.get("retryable"):
            self._retry(text)
        else:
            raise (PermissionError if status in (401, 403) else ValueError)(text)

    def _start_again(self):
        self._hang_up()
        self._lost = self.token = None
        self._until = 0.0
        self._lease = _lease()

    def _retry(self, why):
        self._hang_up()
        if not self._held and _outage(self._of.server, self._served) > self._of.patience:
            server = self._of.server.geturl()
            raise Unavailable(f"{self._of}: no sidecar serves it at {server}: {why}")
        time.sleep(0.02 if self._held else LOOK)

    def _hang_up(self):
        """Closes the connection. The sidecar releases the lock when it detects the disconnect."""
        if self._pipe:
            self._pipe.close()
            self._pipe = None

    def _release(self):
        """Sends a release request, and sets _released if a sidecar responds within two seconds."""
        pipe, limit = None, _now() + 2
        try:
            pipe = self._new_pipe(1)
            self._call(pipe, "release", **self._result)
            while not self._released and _now() < limit:
                for line in pipe.read(LOOK):
                    if line["status"] < 423:  # otherwise, try again
                        self._released = line["status"]
        except (OSError, ValueError):
            pass
        finally:
            if pipe:
                pipe.close()


def _lease():
    """Returns a random lease ID. A unique ID per grant makes every request idempotent."""
    return uuid.uuid4().hex


def _text(seconds):
    """Formats a duration for the API."""
    return seconds if isinstance(seconds, str) else f"{round(1000 * seconds)}ms"


# A monotonic clock that includes suspended time, which time.monotonic omits on Linux.
_CLOCK = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))


def _now():
    return time.monotonic() if _CLOCK is None else time.clock_gettime(_CLOCK)


_outages = {}  # per server: when the outage started and was last observed


def _outage(server, since):
    """Returns how long a server has been unavailable to this process.

    During a long outage, calls fail fast so that they do not block all of the application's threads.
    """
    began, noticed = _outages.get(server, (since, since))
    began = min(began, since) if _now() - noticed < 30 else since
    _outages[server] = began, _now()
    return _now() - began


# Interrupting a block.

def _is_ending(frame):
    """Reports whether a thread is inside lock.__exit__."""
    while frame and frame.f_code is not lock.__exit__.__code__:
        frame = frame.f_back
    return bool(frame)


def _raise_in(thread, error):
    """Raises an exception in another thread at its next instruction. None cancels a pending one."""
    if hasattr(ctypes, "pythonapi"):
        error = error and ctypes.py_object(error)
        ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread), error)


def _on_signal(number, frame):
    """Interrupts the main thread, even during a blocking call."""
    for grant in list(_blocks.values()):
        here = grant._block[:2] == (os.getpid(), threading.get_ident())
        if here and grant._signal and grant._lost and grant._works and not _is_ending(frame):
            grant._works = False
            raise Interrupted


def _catch_signal():
    """Installs _on_signal if SIGURG is unused, and reports whether it is the handler.

    SIGURG is harmless because programs ignore it by default.
    """
    try:
        if signal.getsignal(signal.SIGURG) == signal.SIG_DFL:
            signal.signal(signal.SIGURG, _on_signal)
        return signal.getsignal(signal.SIGURG) is _on_signal
    except (AttributeError, ValueError):  # Windows, or an interpreter without signals
        return False


# Connections. A forked child closes the sockets that it inherits. Otherwise they would keep the parent's
# locks alive after the parent died.

_sockets = weakref.WeakSet()
_forking = threading.RLock()  # held during a fork, and until a new socket is added to _sockets


def _after_fork():
    for one in list(_sockets):
        one.close()
    _forking.release()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_forking.acquire, after_in_parent=_forking.release,
                        after_in_child=_after_fork)


@functools.lru_cache(None)
def _tls():
    return ssl.create_default_context(cafile=os.environ.get("SIDELOCK_API_CA"))


def _prefix(url):
    """Returns the path prefix for all requests."""
    return "" if url.scheme == "unix" else url.path.rstrip("/")


def _find(url):
    if url.scheme == "unix":
        return [(socket.AF_UNIX, socket.SOCK_STREAM, 0, "", url.path)]
    port = url.port or (443 if url.scheme == "https" else 80)
    return socket.getaddrinfo(url.hostname, port, type=socket.SOCK_STREAM)


def _dial(url, addresses, within):
    error = None
    for family, kind, protocol, _, address in addresses:
        with _forking:
            one = socket.socket(family, kind, protocol)
            _sockets.add(one)
        try:
            one.settimeout(within)
            one.connect(address)
            if url.scheme == "https":
                with _forking:
                    one = _tls().wrap_socket(one, server_hostname=url.hostname,
                                             do_handshake_on_connect=False)
                    _sockets.add(one)
                one.do_handshake()
            return one
        except OSError as problem:
            one.close()
            error = problem
    raise error


def _call(of, method, path, body):
    """Sends a single request outside the pipeline, and returns the response's status and body."""
    connection = http.client.HTTPConnection(of.server.netloc)
    connection.sock = _dial(of.server, _find(of.server), 2)
    headers = {"Content-Type": "application/json", "Connection": "close"}
    if of.api_key:
        headers["Authorization"] = f"Bearer {of.api_key}"
    try:
        connection.request(method, path, body and json.dumps(body), headers)
        answer = connection.getresponse()
        return answer.status, answer.read()
    finally:
        connection.close()


class _Pipe:
    """A POST /v1/pipeline connection. Requests and responses are newline-delimited JSON."""

    def __init__(self, url, addresses, api_key, within):
        self.asked, self.asking = _now(), False  # last keepalive's send time; whether it is in flight
        self.status, self.raw, self.text, self.calls = 0, b"", b"", 0
        key = f"Authorization: Bearer {api_key}\r\n" if api_key else ""
        self.head = (f"POST {_prefix(url)}/v1/pipeline HTTP/1.1\r\nHost: {url.netloc}\r\n"
                     f"{key}Content-Type: application/x-ndjson\r\nTransfer-Encoding: chunked\r\n"
                     "Connection: close\r\n\r\n").encode()
        self.socket = _dial(url, addresses, within)
        self.close = self.socket.close

    def send(self, call):
        self.calls += 1
        line = json.dumps({"id": self.calls, **call}).encode() + b"\n"
        self.socket.sendall(self.head + b"%x\r\n%s\r\n" % (len(line), line))
        self.head = b""

    def ask(self):
        """Sends a keepalive to learn the lock's validity, unless one is already in flight."""
        if not self.asking:
            self.asked, self.asking = _now(), True
            self.send({"do": "alive"})

    def read(self, within):
        """Returns the lines received within the given number of seconds."""
        self.socket.settimeout(within)
        try:
            data = self.socket.recv(65536)
        except socket.timeout:
            return []
        self.raw += data
        if not self.status:
            head, found, rest = self.raw.partition(b"\r\n\r\n")
            if found:
                self.status, self.raw = int(head[9:12]), rest
        if self.status > 200:  # the whole pipeline was rejected
            try:
                return [{**json.loads(self.raw), "status": self.status}]
            except (ValueError, TypeError):
                if data:
                    return []  # the body is still incomplete
        if not data:
            raise ConnectionError("it has ended the connection")
        return self.lines() if self.status else []

    def lines(self):
        """Returns the complete lines received so far, with the HTTP chunk framing removed."""
        while True:
            size, found, rest = self.raw.partition(b"\r\n")
            end = int(size, 16) if found else 0
            if not end or len(rest) < end + 2:
                break
            self.text, self.raw = self.text + rest[:end], rest[end + 2:]
        *lines, self.text = self.text.split(b"\n")
        return [json.loads(line) for line in lines if line]
