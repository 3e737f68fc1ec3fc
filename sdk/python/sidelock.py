"""Distributed locks and leader election through a sidelock sidecar.

This is a single file with no dependencies, for Python 3.8 or later.

    from sidelock import lock

    with lock("payments"):         # blocks until the lock is acquired
        charge(order)

    @lock("report", wait=0)        # raises Held if the lock is held
    def report(): ...

    with lock("nightly", round="2026-12-22"):  # raises Held if this round is already done
        report()

The sidecar renews the lock, even while this process is busy. If the lock is lost, the block is
interrupted before anyone else can acquire the lock, and the `with` statement raises Lost. In the
main thread, blocking calls such as subprocess.run are interrupted too.

`with lock(...) as grant` returns a Grant, which provides the fencing token (grant.token) and can
store a checkpoint for the next holder (grant.save and grant.load). Threads and forked processes
may share a lock object, because each block gets its own grant.

Environment variables:
    SIDELOCK_SERVER: The sidecar's URL or unix:///path. Defaults to http://localhost:5625.
    SIDELOCK_API_KEY: The API key.
    SIDELOCK_API_KEY_FILE: A file that contains the API key, used if SIDELOCK_API_KEY is not set.
    SIDELOCK_API_CA: The CA certificate file for an https:// URL.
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

# All durations are in seconds.
_POLL_INTERVAL = 0.2  # time between deadline checks, and between retries
_PAUSE_THRESHOLD = 1  # a longer gap between two checks means that the process was paused
_PAUSE_GRACE_PERIOD = 0.5  # how long to wait for a keepalive response after a pause

_log = logging.getLogger("sidelock")


class Held(Exception):
    """The lock did not become available in time, or the round has already finished.

    Attributes:
        code: The API error code: "lock_held", "wait_timeout", "round_done" or "round_failed".
    """

    code = "lock_held"


class Lost(Exception):
    """The lock was lost before the block finished. The work may be incomplete."""


class Unavailable(Exception):
    """No sidecar responded, or the cluster has no quorum.

    If the lock was granted but the response never arrived, the grant expires on its own.
    """


class Interrupted(KeyboardInterrupt):
    """Raised inside a block whose lock is lost, and converted to Lost when the block exits.

    It derives from KeyboardInterrupt so that `except Exception` does not swallow it, and so that it
    stops an asyncio event loop, which would store any other exception in one of its tasks.
    """


class _TrackedExit:
    """A descriptor for a lock's __exit__ method.

    An exception from a signal handler, such as KeyboardInterrupt, can be raised on entry to
    __exit__ and skip its body. The `with` statement references the bound method until the block
    exits, so Grant._has_left_block can detect this case through a weak reference.
    """

    latest = threading.local()  # .method is a weak reference to the last __exit__ looked up

    def __init__(self, function):
        self.function = function

    def __get__(self, instance, owner=None):
        if instance is None:  # ExitStack looks the function up on the class
            self.latest.method = None
            return self.function
        method = types.MethodType(self.function, instance)
        self.latest.method = weakref.ref(method)
        return method


class lock:
    """A distributed lock, usable as a context manager or a decorator.

    Args:
        name: The name of the lock.
        wait: Seconds to wait while the lock is held by others. None waits indefinitely.
        ttl: Seconds for which the lock remains held after this machine fails.
        patience: Seconds to wait for an unresponsive sidecar.
        server: The sidecar's URL. Overrides SIDELOCK_SERVER.
        api_key: The API key. Overrides SIDELOCK_API_KEY and SIDELOCK_API_KEY_FILE.
        **parameters: Additional HTTP API parameters, such as limit=2 or owner="web-1".

    The `with` statement, or a call to the decorated function, can raise:
        Held: The lock did not become available in time, or the round has already finished.
        Unavailable: No sidecar responded, or the cluster has no quorum.
        Lost: The lock was lost before the block finished.
        ValueError: The sidecar rejected a parameter.
        PermissionError: The sidecar rejected the API key.
    """

    kind = "lock"

    def __init__(self, name, wait=None, ttl=15, *, patience=5, server=None, api_key=None,
                 **parameters):
        if not isinstance(name, str):
            raise TypeError(f"name must be a string, not {name!r}")
        if not isinstance(wait, (int, float, type(None))):
            raise TypeError(f"wait must be a number of seconds, not {wait!r}")
        server = server or os.environ.get("SIDELOCK_SERVER") or "localhost:5625"
        self.server = urllib.parse.urlsplit(server if "://" in server else "http://" + server)
        if self.server.scheme not in ("http", "https", "unix"):
            raise ValueError(f"server URL {server} must start with http://, https:// or unix://")
        self._api_key = (api_key or os.environ.get("SIDELOCK_API_KEY") or "").strip()
        self.name, self.wait, self.ttl, self.patience = name, wait, ttl, patience
        self.parameters = parameters

    @property
    def api_key(self):
        """The current API key. The key file is read every time, because it may be rotated."""
        path = os.environ.get("SIDELOCK_API_KEY_FILE")
        if self._api_key or not path:
            return self._api_key
        with open(path) as file:
            return file.read().strip()

    def __str__(self):
        return f"{self.kind} {self.name}"

    def __enter__(self):
        if sys._getframe(1).f_code.co_flags & (inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR):
            raise TypeError(f"{self} cannot be used in a coroutine, because losing it would "
                            "interrupt other tasks; move the block into a function and run it "
                            "with asyncio.to_thread")
        return Grant(self)._start()

    @_TrackedExit
    def __exit__(self, exc_type, exc_value, traceback):
        grant = _active_grants.get(_grant_key(self))
        if not grant or grant._resource is not self:  # a generator may finish in another thread
            matches = [other for other in list(_active_grants.values())
                       if other._resource is self and other._key[0] == os.getpid()]
            grant = matches[0] if len(matches) == 1 else None
        if grant:  # None in a forked child, whose parent owns the lock
            grant._finish(exc_value)

    def __call__(self, function):
        if (inspect.iscoroutinefunction(function) or inspect.isgeneratorfunction(function)
                or inspect.isasyncgenfunction(function)):
            raise TypeError(f"{self} cannot decorate {function.__name__}: the body of a coroutine "
                            "or generator would run after the lock is released")

        @functools.wraps(function)
        def wrapper(*args, **kwargs):
            with self:
                return function(*args, **kwargs)
        return wrapper


class election(lock):
    """A leader election. The block starts when this process becomes the leader.

    It takes the same arguments as lock. Pass value, such as this process's address, to publish it
    to other clients.
    """

    kind = "election"


def on_leading(name, work, **options):
    """Calls work(grant) when this process becomes the leader, and returns its result.

    If leadership is lost or no sidecar is available, it logs a warning and campaigns again. The
    options are the same as for election.
    """
    last_error = None
    while True:
        try:
            with election(name, **options) as grant:
                return work(grant)
        except (Lost, Unavailable) as error:
            if str(error) != last_error:  # log once per outage
                last_error = str(error)
                _log.warning("%s; retrying", error)
            time.sleep(1)


_active_grants = {}  # the grants of all running blocks, keyed by _grant_key


def _grant_key(resource):
    return os.getpid(), threading.get_ident(), resource.kind, resource.name


class Grant:
    """The lock held by one block in one thread of one process.

    Attributes:
        name: The name of the lock or election.
        token: The fencing token. Send it with every write.
    """

    # _start and _finish run in the block's thread, and _monitor runs in a background thread. An
    # exception from a signal handler, such as TimeoutError, is therefore never mistaken for a
    # connection error while waiting for the lock.

    def __init__(self, resource):
        self.name, self.token = resource.name, None
        self._resource, self._key = resource, _grant_key(resource)
        self._lease = _new_lease_id()
        self._ttl = 15.0
        self._valid_until = 0.0  # the lock is guaranteed until this time
        self._lost_reason = None  # None unless the lock was lost
        self._version = 0  # last known version of the saved value; 0 if none
        self._save_in_doubt = False  # an attempt of the latest save may have taken effect
        self._release_status = 0  # status of the release response; 0 if none yet
        self._ready = threading.Event()  # set once the lock is guaranteed or _failure is set
        self._failure = None
        self._release_params = {"not_started": True}  # the outcome of the work
        self._finishing = False  # _finish was called
        self._finished = threading.Event()  # the block has exited
        self._exit_ref = _TrackedExit.latest.__dict__.pop("method", None)
        method = self._exit_ref and self._exit_ref()
        if not method or method.__self__ is not resource:  # not called by a `with` statement
            self._exit_ref = None

        self._addresses = None  # the server's resolved addresses
        self._pipeline = None  # None while disconnected
        self._queued = False
        self._wait_deadline = None if resource.wait is None else _now() + resource.wait
        self._last_progress = _now()  # when a sidecar last made progress on this request
        self._held = False  # the lock has been acquired
        self._last_check = self._grace_until = 0.0  # see _check_deadline

        in_main_thread = threading.current_thread() is threading.main_thread()
        self._uses_signal = in_main_thread and _install_signal_handler()
        self._mutex = threading.Lock()
        self._interruptible = False  # the block may be interrupted; protected by _mutex

    def check(self):
        """Raises Lost unless this process is guaranteed to hold the lock.

        It sends no request, so it is cheap enough to call in a tight loop.
        """
        deadline = None
        while self._key[0] == os.getpid() and self._interruptible and not self._lost_reason:
            if self._is_valid():
                return
            deadline = deadline or _now() + _PAUSE_THRESHOLD + _PAUSE_GRACE_PERIOD
            if _now() > deadline:
                break
            time.sleep(0.001)  # after a process pause, wait for the sidecar to confirm the lock
        raise self._lost_error()

    def load(self):
        """Returns the bytes saved by the current or an earlier holder, or None if there are none."""
        status, data = self._request_value("GET", "?raw=true")
        return data if status == 200 else None

    def save(self, data):
        """Saves up to 32 KiB of bytes or text for the next holder. None deletes the value.

        Raises:
            Lost: The lock was lost. Nothing is written after the loss. If an earlier attempt got no
                response and may have succeeded, the exception message says so.
        """
        data = data.encode() if isinstance(data, str) else data
        if not isinstance(data, (bytes, bytearray, memoryview, type(None))):
            raise TypeError(f"{self._resource}: value must be str, bytes or None, not {data!r}")
        body = None if data is None else {"value_base64": base64.b64encode(data).decode()}
        status, self._save_in_doubt = 0, False
        while status != 200:
            # The version check prevents a delayed duplicate from overwriting a later save.
            query = f"?token={self.token}&version={self._version}"
            status, response = self._request_value("PUT" if body else "DELETE", query, body)
            self._version = json.loads(response).get("version", 0)
        self._save_in_doubt = False

    def _in_doubt_suffix(self):
        return "; an earlier attempt may have saved the value" if self._save_in_doubt else ""

    def _request_value(self, method, query, body=None):
        """Sends a value request, retrying until it returns 200, no_value or version_mismatch."""
        path = f"{_path_prefix(self._resource.server)}/v1/values/{self.name}{query}"
        while True:
            self.check()
            # Losing the lock can interrupt this method at any point, so a write is in doubt until
            # its response has been handled.
            was_in_doubt = self._save_in_doubt
            self._save_in_doubt = was_in_doubt or method != "GET"
            try:
                status, response = _http_request(self._resource, method, path, body)
                problem = {} if status == 200 else json.loads(response)
            except (OSError, ValueError, http.client.HTTPException) as error:
                if isinstance(error, ConnectionRefusedError):
                    self._save_in_doubt = was_in_doubt
                time.sleep(_POLL_INTERVAL)
                continue
            code = problem.get("code")
            if status != 200 and code != "outcome_unknown":
                self._save_in_doubt = was_in_doubt
            if status == 200 or code in ("no_value", "version_mismatch"):
                return status, response
            if code == "stale_token":
                self._lost_reason = self._lost_reason or "expired"
                raise self._lost_error()
            if not problem.get("retryable") or code == "value_quota_exceeded":
                raise (PermissionError if status in (401, 403) else ValueError)(
                    f"{self._resource}: {problem.get('detail')}{self._in_doubt_suffix()}")
            time.sleep(_POLL_INTERVAL)

    def _lost_error(self):
        if self._key[0] != os.getpid():
            return Lost(f"{self._resource} is held by the parent process, not by this forked child")
        reason = self._lost_reason or ("no sidecar confirmed the lease" if self._interruptible
                                       else "the block has already exited")
        suffix = self._in_doubt_suffix()
        return Lost(f"{self._resource} was lost (token {self.token}): {reason}{suffix}")

    # Block lifecycle.

    def _start(self):
        """Blocks until the lock is guaranteed."""
        other = _active_grants.get(self._key)
        if other and not other._lost_reason and not other._has_left_block():
            message = f"{self._resource} is already held by this thread"
            if self._wait_deadline is None:
                raise RuntimeError(f"{message}; waiting for it would deadlock")
            raise Held(message)
        monitor = threading.Thread(target=self._monitor, name=f"sidelock {self.name}", daemon=True)
        try:
            monitor.start()
            # Wait in short intervals so that an enclosing block can be interrupted.
            while not self._ready.wait(_POLL_INTERVAL):
                pass
            if self._failure:
                raise self._failure
            _active_grants[self._key] = self
            self._release_params = {}
            self._interruptible = True
            return self
        except BaseException:  # including KeyboardInterrupt
            self._finished.set()
            self._failure = None  # it references this frame, and thus the caller's objects
            _active_grants.pop(self._key, None)
            raise

    def _acquire(self):
        """Waits until the lock is guaranteed, and then lets the block start."""
        try:
            while not self._is_valid() and not self._finished.is_set():
                self._poll()
                if self._lost_reason:
                    self._reset()
            self._held, self._last_check = True, _now()
        except BaseException as error:
            self._disconnect()
            self._failure = error
            self._finished.set()
        self._ready.set()

    def _monitor(self):
        """Acquires and monitors the lock, and interrupts the block if the lock is lost."""
        self._acquire()
        while not self._is_finished() and not self._lost_reason:
            self._poll()
            self._check_deadline()
        # Keep the lock reserved for up to one TTL if an interrupted block is slow to exit.
        reserve_until = _now() + self._ttl
        while not self._is_finished() and (self._interruptible or _now() < reserve_until):
            self._interrupt()
            self._finished.wait(0.05)
        # Release explicitly, because a disconnect would not report the outcome of the round.
        if self.token and self._release_params and not self._release_status:
            self._release()
        self._disconnect()
        # Retry the release so that waiters do not have to wait for the lease to expire.
        while not self._release_status and _now() < self._valid_until:
            time.sleep(_POLL_INTERVAL)
            self._release()

    def _has_left_block(self):
        """Reports whether the `with` statement has finished or is calling __exit__."""
        return self._exit_ref is not None and self._exit_ref() is None

    def _is_finished(self):
        """Reports whether the block has exited, even if a signal skipped its __exit__."""
        exit_skipped = not self._finishing and self._has_left_block()
        if exit_skipped and not self._finished.wait(5) and not self._finishing:
            self._lost_reason = self._lost_reason or "the block has already exited"
            with self._mutex:
                self._interruptible = False
            self._finished.set()
        return self._finished.is_set()

    def _finish(self, error):
        """Releases the lock after the block, and raises Lost if it was already lost."""
        self._finishing = True
        self._stop_interrupts()
        lost, valid = self._lost_reason, self._is_valid()
        succeeded = error is None or isinstance(error, SystemExit) and not error.code
        if "round" in self._resource.parameters:
            self._release_params = {"exit_code": 0 if succeeded else 1}
        try:
            self._release()
            if self._release_params and succeeded and valid and not lost and not self._release_status:
                self._report_round_done()
        finally:
            _active_grants.pop(self._key, None)
            self._finished.set()
        if lost or self._release_status in (409, 410) or not self._release_status and not valid:
            self._lost_reason = lost or "the lease deadline passed before the block exited"
            if succeeded or isinstance(error, Interrupted):
                raise self._lost_error() from error

    def _report_round_done(self):
        """Blocks until the cluster has recorded the round as done, so that it is not repeated."""
        _log.warning("%s: failed to report the completed round; retrying", self._resource)
        deadline, attempt = _now() + 3600, 0
        while not self._release_status and _now() < deadline:
            time.sleep(_POLL_INTERVAL)
            attempt += 1
            with contextlib.suppress(OSError):
                # Start with a different address on each attempt, in case a sidecar is hung.
                addresses = _resolve(self._resource.server)
                self._addresses = [addresses[attempt % len(addresses)], *addresses]
            self._release()

    def _is_valid(self):
        return _now() < self._stop_deadline()

    def _stop_deadline(self):
        """Returns when the block must stop, which is shortly before the lease can expire."""
        return self._valid_until - max(0.05, self._ttl / 20)

    def _check_deadline(self):
        """Marks the lock as lost once its deadline passes.

        If this process was paused, the sidecar may have renewed the lease in the meantime, so it
        gets a short grace period to confirm the renewal.
        """
        now, stop_deadline = _now(), self._stop_deadline()
        if now - self._last_check > _PAUSE_THRESHOLD:
            self._grace_until = now + _PAUSE_GRACE_PERIOD
        self._last_check = now
        responded = (self._pipeline and not self._pipeline.keepalive_pending
                     and self._pipeline.keepalive_sent_at >= stop_deadline)
        if now >= stop_deadline and (now >= self._grace_until or responded):
            self._lost_reason = self._lost_reason or "the lease was not renewed in time"

    def _interrupt(self):
        """Raises Interrupted in the block, at most once."""
        with self._mutex:
            if self._interruptible and self._uses_signal:
                os.kill(self._key[0], signal.SIGURG)  # see _on_signal
            elif self._interruptible and not _is_in_exit(sys._current_frames().get(self._key[1])):
                self._interruptible = False
                _raise_in_thread(self._key[1], Interrupted)

    def _stop_interrupts(self):
        """Returns once the block can no longer be interrupted."""
        while True:
            try:
                with self._mutex:
                    self._interruptible = False
                if self._lost_reason:
                    _raise_in_thread(self._key[1], None)
                return
            except Interrupted:  # an interrupt was already pending
                pass

    # Sidecar protocol.

    def _poll(self):
        """Waits briefly for messages from the sidecar and handles them."""
        try:
            lines = self._receive()
        except (OSError, ValueError) as error:  # ValueError: the server is not a sidecar
            self._retry(error)
            return
        for line in lines:
            if self._pipeline:
                self._handle_message(line)

    def _receive(self):
        if not self._pipeline:
            self._connect()
        pipeline, now = self._pipeline, _now()
        interval = 0.02 if self.token and not self._is_valid() else min(2, self._ttl / 12)
        if now - pipeline.keepalive_sent_at > interval:
            pipeline.send_keepalive()
        server, patience = self._resource.server, self._resource.patience
        timeout = 1 if server in _outages else patience
        if (not self._held and pipeline.keepalive_pending
                and now - pipeline.keepalive_sent_at > timeout):
            raise ConnectionError("timed out; the sidecar is hung or a proxy is buffering responses")
        if (not (self._held or self._queued or self.token) and now - self._last_progress > 1
                and server in _outages and _record_outage(server, self._last_progress) > patience):
            raise ConnectionError("the cluster is still unavailable")
        remaining = self._stop_deadline() - now if self._held else _POLL_INTERVAL
        return pipeline.read(min(_POLL_INTERVAL, self._ttl / 12, max(0.02, remaining)))

    def _connect(self):
        if not self._held:  # once the lock is held, slow DNS must not delay stopping the block
            self._addresses = _resolve(self._resource.server)
        self._pipeline = self._open_pipeline(_POLL_INTERVAL if self._held else 1)
        self._queued = False
        if self.token:
            self._send(self._pipeline, "resume")
            return
        owner = f"{socket.gethostname()}:{os.getpid()}"
        ttl = _format_duration(self._resource.ttl)
        params = {"ttl": ttl, "owner": owner, **self._resource.parameters}
        if self._wait_deadline is not None:
            params["wait"] = _format_duration(max(0, self._wait_deadline - _now()))
        self._send(self._pipeline, "hold", **params)

    def _open_pipeline(self, timeout):
        return _Pipeline(self._resource.server, self._addresses, self._resource.api_key, timeout)

    def _send(self, pipeline, op, **params):
        request = {"op": op, "kind": self._resource.kind, "name": self.name, "lease": self._lease}
        pipeline.send({**request, **params})

    def _handle_message(self, line):
        status, event = line.get("status", 0), line.get("event")
        if "holds" in line:  # keepalive response; validity counts from when the request was sent
            self._pipeline.keepalive_pending = False
            for hold in line["holds"]:
                valid_until = self._pipeline.keepalive_sent_at + hold["valid_for_ms"] / 1000
                self._valid_until = max(self._valid_until, valid_until)
            if self._queued:
                self._last_progress = _now()
        elif event == "lost":
            self._lost_reason = line.get("message") or line["reason"]
        elif event:  # "queued"; a "jeopardy" event is covered by the deadline check
            self._queued, self._last_progress = True, _now()
            _outages.pop(self._resource.server, None)
        elif status < 300 and self.token in (None, line["token"]):
            self.token, self._ttl = line["token"], line["ttl_ms"] / 1000
            self._pipeline.send_keepalive()
            _outages.pop(self._resource.server, None)
        elif status < 300 or self.token and status in (409, 410, 423):
            # The cluster no longer knows the lease.
            self._lost_reason = line.get("reason") or "expired"
        else:
            self._handle_error(status, line)

    def _handle_error(self, status, line):
        message = f"{self._resource}: {line.get('detail') or line.get('title')}"
        if status in (409, 423):  # 409: the round has already finished
            holders = ", ".join(h["owner"] for h in line.get("holders") or [])
            error = Held(f"{self._resource} is held by {holders}" if holders else message)
            error.code = line["code"]
            raise error
        if status == 410:  # the queue position was lost
            self._reset()
        elif self.token or status >= 500 or line.get("retryable"):
            self._retry(message)
        else:
            raise (PermissionError if status in (401, 403) else ValueError)(message)

    def _reset(self):
        self._disconnect()
        self._lost_reason = self.token = None
        self._valid_until = 0.0
        self._lease = _new_lease_id()

    def _retry(self, cause):
        self._disconnect()
        server, patience = self._resource.server, self._resource.patience
        if not self._held and _record_outage(server, self._last_progress) > patience:
            url = server.geturl()
            raise Unavailable(f"{self._resource}: sidecar at {url} is unavailable: {cause}")
        time.sleep(0.02 if self._held else _POLL_INTERVAL)

    def _disconnect(self):
        """Closes the connection. The sidecar releases the lock when it detects the disconnect."""
        if self._pipeline:
            self._pipeline.close()
            self._pipeline = None

    def _release(self):
        """Sends a release request, and sets _release_status if a sidecar responds within two seconds."""
        pipeline, deadline = None, _now() + 2
        try:
            pipeline = self._open_pipeline(1)
            self._send(pipeline, "release", **self._release_params)
            while not self._release_status and _now() < deadline:
                for line in pipeline.read(_POLL_INTERVAL):
                    if line["status"] < 423:  # the caller retries on any other status
                        self._release_status = line["status"]
        except (OSError, ValueError):
            pass
        finally:
            if pipeline:
                pipeline.close()


def _new_lease_id():
    """Returns a random lease ID. A unique ID per grant makes every request idempotent."""
    return uuid.uuid4().hex


def _format_duration(seconds):
    """Formats a duration for the API."""
    return seconds if isinstance(seconds, str) else f"{round(1000 * seconds)}ms"


# A monotonic clock that includes suspended time, which time.monotonic omits on Linux.
_CLOCK = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))


def _now():
    return time.monotonic() if _CLOCK is None else time.clock_gettime(_CLOCK)


_outages = {}  # maps a server to the times when its outage started and was last observed


def _record_outage(server, since):
    """Records a failure and returns how long the server has been unavailable to this process.

    During a long outage, calls fail fast so that they do not block all of the application's threads.
    """
    started, last_seen = _outages.get(server, (since, since))
    started = min(started, since) if _now() - last_seen < 30 else since
    _outages[server] = started, _now()
    return _now() - started


# Interrupting a block.

def _is_in_exit(frame):
    """Reports whether a thread is inside lock.__exit__."""
    while frame and frame.f_code is not lock.__exit__.__code__:
        frame = frame.f_back
    return bool(frame)


def _raise_in_thread(thread_id, error):
    """Raises an exception in another thread at its next instruction. None cancels a pending one."""
    if hasattr(ctypes, "pythonapi"):
        error = error and ctypes.py_object(error)
        ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread_id), error)


def _on_signal(signum, frame):
    """Interrupts the main thread, even during a blocking call."""
    for grant in list(_active_grants.values()):
        in_this_thread = grant._key[:2] == (os.getpid(), threading.get_ident())
        if (in_this_thread and grant._uses_signal and grant._lost_reason and grant._interruptible
                and not _is_in_exit(frame)):
            grant._interruptible = False
            raise Interrupted


def _install_signal_handler():
    """Installs _on_signal if SIGURG is unused, and reports whether it is the handler.

    SIGURG was chosen because its default action is to ignore it.
    """
    try:
        if signal.getsignal(signal.SIGURG) == signal.SIG_DFL:
            signal.signal(signal.SIGURG, _on_signal)
        return signal.getsignal(signal.SIGURG) is _on_signal
    except (AttributeError, ValueError):  # Windows, or an interpreter without signals
        return False


# Connections. A forked child closes the sockets that it inherits, because they would otherwise keep
# the parent's locks alive after the parent dies.

_sockets = weakref.WeakSet()
_fork_lock = threading.RLock()  # held during a fork, and until a new socket is added to _sockets


def _after_fork():
    for sock in list(_sockets):
        sock.close()
    _fork_lock.release()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_fork_lock.acquire, after_in_parent=_fork_lock.release,
                        after_in_child=_after_fork)


@functools.lru_cache(None)
def _tls_context():
    return ssl.create_default_context(cafile=os.environ.get("SIDELOCK_API_CA"))


def _path_prefix(url):
    """Returns the path prefix for all requests."""
    return "" if url.scheme == "unix" else url.path.rstrip("/")


def _resolve(url):
    if url.scheme == "unix":
        return [(socket.AF_UNIX, socket.SOCK_STREAM, 0, "", url.path)]
    port = url.port or (443 if url.scheme == "https" else 80)
    return socket.getaddrinfo(url.hostname, port, type=socket.SOCK_STREAM)


def _dial(url, addresses, timeout):
    error = None
    for family, kind, protocol, _, address in addresses:
        with _fork_lock:
            sock = socket.socket(family, kind, protocol)
            _sockets.add(sock)
        try:
            sock.settimeout(timeout)
            sock.connect(address)
            if url.scheme == "https":
                with _fork_lock:
                    sock = _tls_context().wrap_socket(sock, server_hostname=url.hostname,
                                                      do_handshake_on_connect=False)
                    _sockets.add(sock)
                sock.do_handshake()
            return sock
        except OSError as exc:
            sock.close()
            error = exc
    raise error


def _http_request(resource, method, path, body):
    """Sends a single request outside the pipeline, and returns the response's status and body."""
    connection = http.client.HTTPConnection(resource.server.netloc)
    connection.sock = _dial(resource.server, _resolve(resource.server), 2)
    headers = {"Content-Type": "application/json", "Connection": "close"}
    if resource.api_key:
        headers["Authorization"] = f"Bearer {resource.api_key}"
    try:
        connection.request(method, path, body and json.dumps(body), headers)
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


class _Pipeline:
    """A POST /v1/pipeline connection. Requests and responses are newline-delimited JSON."""

    def __init__(self, url, addresses, api_key, timeout):
        self.keepalive_sent_at = _now()  # when the last keepalive was sent
        self.keepalive_pending = False
        self.last_id = 0
        self.status = 0  # HTTP status of the response; 0 until its header arrives
        self.raw = b""  # received bytes that have not been decoded yet
        self.body = b""  # decoded bytes that do not form a complete line yet
        auth = f"Authorization: Bearer {api_key}\r\n" if api_key else ""
        self.head = (f"POST {_path_prefix(url)}/v1/pipeline HTTP/1.1\r\nHost: {url.netloc}\r\n"
                     f"{auth}Content-Type: application/x-ndjson\r\nTransfer-Encoding: chunked\r\n"
                     "Connection: close\r\n\r\n").encode()
        self.socket = _dial(url, addresses, timeout)
        self.close = self.socket.close

    def send(self, request):
        self.last_id += 1
        line = json.dumps({"id": self.last_id, **request}).encode() + b"\n"
        self.socket.sendall(self.head + b"%x\r\n%s\r\n" % (len(line), line))
        self.head = b""

    def send_keepalive(self):
        """Sends a keepalive to learn the lock's validity, unless one is already in flight."""
        if not self.keepalive_pending:
            self.keepalive_sent_at, self.keepalive_pending = _now(), True
            self.send({"op": "keepalive"})

    def read(self, timeout):
        """Returns the messages received within timeout seconds."""
        self.socket.settimeout(timeout)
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
            raise ConnectionError("connection closed by the server")
        return self._decode_lines() if self.status else []

    def _decode_lines(self):
        """Returns the complete lines received so far, with the HTTP chunk framing removed."""
        while True:
            size, found, rest = self.raw.partition(b"\r\n")
            end = int(size, 16) if found else 0
            if not end or len(rest) < end + 2:
                break
            self.body, self.raw = self.body + rest[:end], rest[end + 2:]
        *lines, self.body = self.body.split(b"\n")
        return [json.loads(line) for line in lines if line]
