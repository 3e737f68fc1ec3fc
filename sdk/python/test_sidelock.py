"""Python-specific tests: forked workers, signals, and exceptions in other threads.

The conformance test (sdk/README.md) covers sidecar failures.
Run: SIDELOCK_SERVER=URL python3 test_sidelock.py
"""
import asyncio
import ctypes
import http.server
import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
import types
import unittest
import urllib.request
import uuid
from unittest import mock

import sidelock
from sidelock import Held, Lost, lock


def lock_url(name):
    return f"{os.environ['SIDELOCK_SERVER']}/v1/locks/{name}"


def lock_state(name):
    with urllib.request.urlopen(lock_url(name)) as response:
        return json.load(response)


def release_externally(grant):
    """Releases the lease externally, as if it had expired."""
    data = f"lease={grant._lease}".encode()
    urllib.request.urlopen(urllib.request.Request(lock_url(grant.name), data, method="DELETE")).close()


def spin(seconds):
    """Busy-loops so that an asynchronous exception is raised here."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        pass


def run_in_thread(function):
    """Calls a function in another thread, and returns the exception that it raises."""
    errors = []

    def run():
        try:
            function()
        except BaseException as error:
            errors.append(error)
    thread = threading.Thread(target=run)
    thread.start()
    thread.join()
    return errors[0] if errors else None


class LockTest(unittest.TestCase):
    def setUp(self):
        self.name = "py-" + uuid.uuid4().hex[:8]

    def test_shared_object_excludes_forked_workers(self):
        shared = lock(self.name)
        read, write = os.pipe()
        for _ in range(3):
            if os.fork() == 0:
                try:
                    with shared:
                        os.write(write, b"+")
                        time.sleep(0.2)
                        os.write(write, b"-")
                finally:
                    os._exit(0)
        for _ in range(3):
            os.wait()
        self.assertEqual(os.read(read, 9), b"+-+-+-")

    def test_forked_child_does_not_inherit_lock(self):
        with lock(self.name) as grant:
            child = os.fork()
            if child == 0:
                try:
                    grant.check()
                except Lost:
                    os._exit(7)
                os._exit(0)
            self.assertEqual(os.WEXITSTATUS(os.waitpid(child, 0)[1]), 7)
            grant.check()

    def test_loss_interrupts_blocking_call_in_main_thread(self):
        started = time.monotonic()
        with self.assertRaises(Lost):
            with lock(self.name) as grant:
                release_externally(grant)
                subprocess.run(["sleep", "20"])
        self.assertLess(time.monotonic() - started, 10)

    def test_save_after_loss_is_rejected(self):
        with self.assertRaises(Lost):
            with lock(self.name) as grant:
                grant.save("row 4")
                release_externally(grant)
                grant.save("row 5")
        with lock(self.name) as grant:
            self.assertEqual(grant.load(), b"row 4")

    def test_save_distinguishes_empty_value_from_none(self):
        with lock(self.name) as grant:
            grant.save("")
            self.assertEqual(grant.load(), b"")
            grant.save(None)
            self.assertIsNone(grant.load())
            with self.assertRaisesRegex(TypeError, "str, bytes or None, not 4"):
                grant.save(4)

    def test_invalid_argument_raises_descriptive_error(self):
        cases = {
            "must be a string, not 17": {"name": 17},
            "seconds, not '1s'": {"wait": "1s"},
            "must start with http://": {"server": "ftp://localhost"},
        }
        for message, arguments in cases.items():
            with self.assertRaisesRegex((TypeError, ValueError), message):
                lock(**{"name": self.name, **arguments})

    def test_loss_interrupts_thread_that_swallows_exceptions(self):
        def work():
            with lock(self.name) as grant:
                release_externally(grant)
                for _ in range(2000):
                    try:
                        time.sleep(0.01)
                    except Exception:
                        pass
        self.assertIsInstance(run_in_thread(work), Lost)

    def test_interrupt_does_not_leak_out_of_block(self):
        def work():
            for i in range(30):
                try:
                    with lock(self.name) as grant:
                        release_externally(grant)
                        spin(i / 10000)
                except Lost:
                    pass
                spin(0.01)
        self.assertIsNone(run_in_thread(work))
        work()

    def test_lock_survives_gil_starvation(self):
        interval = sys.getswitchinterval()
        with lock(self.name, ttl=2) as grant:
            sys.setswitchinterval(100)  # prevent other threads from running
            try:
                spin(5)
            finally:
                sys.setswitchinterval(interval)
            grant.check()

    def test_keyboard_interrupt_dequeues_waiter(self):
        finished = threading.Event()

        def hold():
            with lock(self.name):
                while not lock_state(self.name)["queue"]:
                    time.sleep(0.05)
                os.kill(os.getpid(), signal.SIGINT)
                finished.wait(20)
        thread = threading.Thread(target=hold)
        thread.start()
        while lock_state(self.name)["state"] == "free":
            time.sleep(0.05)
        with self.assertRaises(KeyboardInterrupt):
            with lock(self.name):
                pass
        while lock_state(self.name)["queue"]:
            time.sleep(0.05)
        finished.set()
        thread.join()

    def test_keyboard_interrupt_during_exit_releases_lock(self):
        signal_self = getattr(ctypes.CDLL(None), "raise")
        with self.assertRaises(KeyboardInterrupt):
            with lock(self.name):
                _, = map(signal_self, [signal.SIGINT])  # Python notices it only in __exit__
        with lock(self.name, wait=10):
            pass

    def test_signal_handler_exception_cancels_wait(self):
        def stop(signum, frame):
            raise TimeoutError("from handler")
        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, stop))
        urllib.request.urlopen(lock_url(self.name), b"owner=rival&ttl=9s").close()
        signal.setitimer(signal.ITIMER_REAL, 0.5)
        with self.assertRaisesRegex(TimeoutError, "from handler"):
            with lock(self.name, wait=3):
                pass

    def test_reentrant_acquire_raises(self):
        with lock(self.name):
            with self.assertRaises(RuntimeError):
                with lock(self.name):
                    pass
        with lock(self.name):
            pass

    def test_decorator_holds_lock_during_call(self):
        @lock(self.name, wait=0)
        def work():
            self.assertIsInstance(run_in_thread(work), Held)
            return 7
        self.assertEqual(work(), 7)

        async def coroutine():
            pass

        def generator():
            yield

        async def async_generator():
            yield
        for function in coroutine, generator, async_generator:
            with self.assertRaises(TypeError):
                lock(self.name)(function)

    def test_use_in_coroutine_raises(self):
        async def work():
            with lock(self.name):
                pass
        with self.assertRaises(TypeError):
            asyncio.run(work())

    def test_loss_stops_event_loop_in_block(self):
        async def step():
            spin(0.05)

        async def serve():
            asyncio.get_running_loop().set_exception_handler(lambda *_: None)  # silence the log
            for _ in range(100):
                await asyncio.wait([asyncio.ensure_future(step())])

        def work():
            started = time.monotonic()
            with self.assertRaises(Lost):
                with lock(self.name) as grant:
                    release_externally(grant)
                    asyncio.run(serve())
            self.assertLess(time.monotonic() - started, 4)
        work()
        self.assertIsNone(run_in_thread(work))

    def test_check_after_block_raises_lost(self):
        with lock(self.name) as grant:
            grant.check()
        with self.assertRaises(Lost):
            grant.check()

    def test_generator_closed_in_another_thread_releases_lock(self):
        def steps():
            with lock(self.name):
                yield
        generator = steps()
        next(generator)
        self.assertIsNone(run_in_thread(generator.close))
        self.assertEqual(lock_state(self.name)["state"], "free")

    def test_block_does_not_start_if_lock_is_lost_immediately(self):
        lease, send_keepalive = uuid.uuid4().hex, sidelock._Pipeline.send_keepalive

        def send_and_lose_lock(pipeline):
            """Makes the keepalive response and the loss arrive together."""
            send_keepalive(pipeline)
            if lock_state(self.name)["holders"][0]["owner"] == "me":
                release_externally(types.SimpleNamespace(name=self.name, _lease=lease))
                urllib.request.urlopen(lock_url(self.name), b"owner=rival&ttl=5s").close()
                time.sleep(0.3)
        with mock.patch.object(sidelock._Pipeline, "send_keepalive", send_and_lose_lock), \
                mock.patch.object(sidelock, "_new_lease_id", side_effect=[lease, "x" * 22]):
            with self.assertRaises(Held):
                with lock(self.name, wait=0, owner="me"):
                    pass

    def test_round_is_retried_until_done(self):
        nightly = lock(self.name, round="2026-12-22", max_attempts=2)
        with self.assertRaises(KeyError):
            with nightly:
                raise KeyError
        self.assertEqual(lock_state(self.name)["round"]["state"], "failed")
        with nightly:
            pass
        with self.assertRaises(Held):
            with nightly:
                pass
        with lock(self.name, round="2026-12-23"):
            pass
        with self.assertRaises(SystemExit):
            with lock(self.name, round="2026-12-24"):
                sys.exit(0)
        self.assertEqual(lock_state(self.name)["round"]["state"], "done")

    def test_round_completion_fails_over_to_another_sidecar(self):
        addresses = sidelock._resolve(lock(self.name).server)
        with socket.create_server(("127.0.0.1", 0)) as hung_server:  # accepts but never responds
            with mock.patch.object(sidelock, "_resolve", return_value=addresses), \
                    self.assertLogs("sidelock", "WARNING"):
                with lock(self.name, round="2026-12-22") as grant:
                    grant._addresses = [(*addresses[0][:4], hung_server.getsockname())]
                    addresses += grant._addresses
        self.assertEqual(lock_state(self.name)["round"]["state"], "done")

    def test_loss_does_not_mask_exception_from_block(self):
        with self.assertRaises(KeyError):
            with lock(self.name) as grant:
                release_externally(grant)
                raise KeyError

    def test_gateway_error_raises_unavailable(self):
        class Gateway(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                self.send_response(502)
                self.end_headers()
                self.wfile.write(b'"Bad gateway"')

            def log_message(self, *_):
                pass
        with http.server.HTTPServer(("127.0.0.1", 0), Gateway) as gateway:
            threading.Thread(target=gateway.serve_forever, daemon=True).start()
            with self.assertRaises(sidelock.Unavailable):
                with lock(self.name, patience=0.5, server=f"127.0.0.1:{gateway.server_port}"):
                    pass
            gateway.shutdown()

    def test_known_outage_fails_fast(self):
        durations = []
        for _ in range(3):
            started = time.monotonic()
            with self.assertRaises(sidelock.Unavailable):
                with lock(self.name, patience=1, server="127.0.0.1:1"):
                    pass
            durations.append(time.monotonic() - started)
        self.assertGreater(durations[0], 1)
        self.assertLess(durations[2], 0.5)

    def test_on_leading_logs_outage_once(self):
        errors = [sidelock.Unavailable("a"), sidelock.Unavailable("a"), Lost("b"), KeyError]
        with mock.patch.object(sidelock.election, "__enter__", side_effect=errors), \
                mock.patch.object(time, "sleep"), self.assertLogs("sidelock") as logs:
            with self.assertRaises(KeyError):
                sidelock.on_leading(self.name, None)
        self.assertEqual(len(logs.records), 2)

    def test_loss_interrupts_wait_for_nested_lock(self):
        def work():
            with lock(self.name, ttl=1) as grant:
                release_externally(grant)
                with lock(self.name + "-2"):
                    pass
        with lock(self.name + "-2"):
            self.assertIsInstance(run_in_thread(work), Lost)

    def test_on_leading_campaigns_again_after_loss(self):
        tokens = []

        def work(grant):
            tokens.append(grant.token)
            if len(tokens) == 1:
                data = f"lease={grant._lease}".encode()
                election_url = lock_url(self.name).replace("locks", "elections")
                urllib.request.urlopen(urllib.request.Request(election_url, data, method="DELETE")).close()
                time.sleep(20)
            return "done"
        self.assertEqual(sidelock.on_leading(self.name, work), "done")
        self.assertLess(tokens[0], tokens[1])


if __name__ == "__main__":
    unittest.main()
