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


def url(name):
    return f"{os.environ['SIDELOCK_SERVER']}/v1/locks/{name}"


def state(name):
    with urllib.request.urlopen(url(name)) as answer:
        return json.load(answer)


def take_away(grant):
    """Releases the lease externally, as if it had expired."""
    data = f"lease={grant._lease}".encode()
    urllib.request.urlopen(urllib.request.Request(url(grant.name), data, method="DELETE")).close()


def spin(seconds):
    """Busy-loops so that an asynchronous exception is raised here."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        pass


def in_thread(function):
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


class Python(unittest.TestCase):
    def setUp(self):
        self.name = "py-" + uuid.uuid4().hex[:8]

    def test_forked_workers_with_one_object_take_turns(self):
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

    def test_forked_child_has_no_lock(self):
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

    def test_loss_ends_a_call_that_blocks_the_main_thread(self):
        began = time.monotonic()
        with self.assertRaises(Lost):
            with lock(self.name) as grant:
                take_away(grant)
                subprocess.run(["sleep", "20"])
        self.assertLess(time.monotonic() - began, 10)

    def test_save_after_the_loss_changes_nothing(self):
        with self.assertRaises(Lost):
            with lock(self.name) as grant:
                grant.save("row 4")
                take_away(grant)
                grant.save("row 5")
        with lock(self.name) as grant:
            self.assertEqual(grant.load(), b"row 4")

    def test_save_keeps_an_empty_value_apart_from_none(self):
        with lock(self.name) as grant:
            grant.save("")
            self.assertEqual(grant.load(), b"")
            grant.save(None)
            self.assertIsNone(grant.load())
            with self.assertRaisesRegex(TypeError, "text or bytes, not 4"):
                grant.save(4)

    def test_wrong_parameter_is_named(self):
        for text, wrong in {"a text, not 17": {"name": 17}, "seconds, not '1s'": {"wait": "1s"},
                            "must begin with http://": {"server": "ftp://localhost"}}.items():
            with self.assertRaisesRegex((TypeError, ValueError), text):
                lock(**{"name": self.name, **wrong})

    def test_loss_ends_a_thread_that_catches_every_exception(self):
        def work():
            with lock(self.name) as grant:
                take_away(grant)
                for _ in range(2000):
                    try:
                        time.sleep(0.01)
                    except Exception:
                        pass
        self.assertIsInstance(in_thread(work), Lost)

    def test_loss_at_the_end_of_a_block_interrupts_nothing_after_it(self):
        def work():
            for i in range(30):
                try:
                    with lock(self.name) as grant:
                        take_away(grant)
                        spin(i / 10000)
                except Lost:
                    pass
                spin(0.01)
        self.assertIsNone(in_thread(work))
        work()

    def test_busy_interpreter_keeps_its_lock(self):
        interval = sys.getswitchinterval()
        with lock(self.name, ttl=2) as grant:
            sys.setswitchinterval(100)  # prevent other threads from running
            try:
                spin(5)
            finally:
                sys.setswitchinterval(interval)
            grant.check()

    def test_ctrl_c_leaves_the_queue(self):
        over = threading.Event()

        def hold():
            with lock(self.name):
                while not state(self.name)["queue"]:
                    time.sleep(0.05)
                os.kill(os.getpid(), signal.SIGINT)
                over.wait(20)
        thread = threading.Thread(target=hold)
        thread.start()
        while state(self.name)["state"] == "free":
            time.sleep(0.05)
        with self.assertRaises(KeyboardInterrupt):
            with lock(self.name):
                pass
        while state(self.name)["queue"]:
            time.sleep(0.05)
        over.set()
        thread.join()

    def test_ctrl_c_at_the_end_of_a_block_releases(self):
        signal_self = getattr(ctypes.CDLL(None), "raise")
        with self.assertRaises(KeyboardInterrupt):
            with lock(self.name):
                _, = map(signal_self, [signal.SIGINT])  # Python notices it only in __exit__
        with lock(self.name, wait=10):
            pass

    def test_timeout_of_a_signal_handler_ends_the_wait(self):
        def stop(number, frame):
            raise TimeoutError("mine")
        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, stop))
        urllib.request.urlopen(url(self.name), b"owner=rival&ttl=9s").close()
        signal.setitimer(signal.ITIMER_REAL, 0.5)
        with self.assertRaisesRegex(TimeoutError, "mine"):
            with lock(self.name, wait=3):
                pass

    def test_thread_that_would_wait_for_itself_gets_an_error(self):
        with lock(self.name):
            with self.assertRaises(RuntimeError):
                with lock(self.name):
                    pass
        with lock(self.name):
            pass

    def test_decorator_holds_the_lock_during_the_call(self):
        @lock(self.name, wait=0)
        def work():
            self.assertIsInstance(in_thread(work), Held)
            return 7
        self.assertEqual(work(), 7)

        async def later():
            pass

        def steps():
            yield

        async def later_steps():
            yield
        for function in later, steps, later_steps:
            with self.assertRaises(TypeError):
                lock(self.name)(function)

    def test_coroutine_cannot_have_a_block(self):
        async def work():
            with lock(self.name):
                pass
        with self.assertRaises(TypeError):
            asyncio.run(work())

    def test_loss_ends_an_event_loop_in_the_block(self):
        async def step():
            spin(0.05)

        async def serve():
            asyncio.get_running_loop().set_exception_handler(lambda *_: None)  # it would only log
            for _ in range(100):
                await asyncio.wait([asyncio.ensure_future(step())])

        def work():
            began = time.monotonic()
            with self.assertRaises(Lost):
                with lock(self.name) as grant:
                    take_away(grant)
                    asyncio.run(serve())
            self.assertLess(time.monotonic() - began, 4)
        work()
        self.assertIsNone(in_thread(work))

    def test_thread_that_outlives_the_block_hears_of_its_end(self):
        with lock(self.name) as grant:
            grant.check()
        with self.assertRaises(Lost):
            grant.check()

    def test_generator_that_ends_in_another_thread_releases(self):
        def steps():
            with lock(self.name):
                yield
        generator = steps()
        next(generator)
        self.assertIsNone(in_thread(generator.close))
        self.assertEqual(state(self.name)["state"], "free")

    def test_block_does_not_begin_if_the_lock_is_lost_at_once(self):
        lease, pipe_ask = uuid.uuid4().hex, sidelock._Pipe.ask

        def ask(pipe):
            """Makes the keepalive response and the loss arrive together."""
            pipe_ask(pipe)
            if state(self.name)["holders"][0]["owner"] == "me":
                take_away(types.SimpleNamespace(name=self.name, _lease=lease))
                urllib.request.urlopen(url(self.name), b"owner=rival&ttl=5s").close()
                time.sleep(0.3)
        with mock.patch.object(sidelock._Pipe, "ask", ask), \
                mock.patch.object(sidelock, "_lease", side_effect=[lease, "x" * 22]):
            with self.assertRaises(Held):
                with lock(self.name, wait=0, owner="me"):
                    pass

    def test_round_runs_until_it_is_done(self):
        tonight = lock(self.name, round="2026-12-22", attempts=2)
        with self.assertRaises(KeyError):
            with tonight:
                raise KeyError
        self.assertEqual(state(self.name)["round"]["state"], "failed")
        with tonight:
            pass
        with self.assertRaises(Held):
            with tonight:
                pass
        with lock(self.name, round="2026-12-23"):
            pass
        with self.assertRaises(SystemExit):
            with lock(self.name, round="2026-12-24"):
                sys.exit(0)
        self.assertEqual(state(self.name)["round"]["state"], "done")

    def test_end_of_a_round_finds_another_sidecar(self):
        found = sidelock._find(lock(self.name).server)
        with socket.create_server(("127.0.0.1", 0)) as silent:  # accepts but never responds
            with mock.patch.object(sidelock, "_find", return_value=found), \
                    self.assertLogs("sidelock", "WARNING"):
                with lock(self.name, round="2026-12-22") as grant:
                    grant._addresses = [(*found[0][:4], silent.getsockname())]
                    found += grant._addresses
        self.assertEqual(state(self.name)["round"]["state"], "done")

    def test_exception_of_the_work_is_not_replaced(self):
        with self.assertRaises(KeyError):
            with lock(self.name) as grant:
                take_away(grant)
                raise KeyError

    def test_gateway_that_refuses_with_a_text_is_an_outage(self):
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

    def test_outage_costs_the_patience_only_once(self):
        took = []
        for _ in range(3):
            began = time.monotonic()
            with self.assertRaises(sidelock.Unavailable):
                with lock(self.name, patience=1, server="127.0.0.1:1"):
                    pass
            took.append(time.monotonic() - began)
        self.assertGreater(took[0], 1)
        self.assertLess(took[2], 0.5)

    def test_outage_is_logged_once_while_waiting_to_lead(self):
        errors = [sidelock.Unavailable("a"), sidelock.Unavailable("a"), Lost("b"), KeyError]
        with mock.patch.object(sidelock.election, "__enter__", side_effect=errors), \
                mock.patch.object(time, "sleep"), self.assertLogs("sidelock") as logs:
            with self.assertRaises(KeyError):
                sidelock.on_leading(self.name, None)
        self.assertEqual(len(logs.records), 2)

    def test_loss_ends_the_wait_for_another_lock(self):
        def work():
            with lock(self.name, ttl=1) as grant:
                take_away(grant)
                with lock(self.name + "-2"):
                    pass
        with lock(self.name + "-2"):
            self.assertIsInstance(in_thread(work), Lost)

    def test_leader_is_elected_again_after_a_loss(self):
        turns = []

        def work(grant):
            turns.append(grant.token)
            if len(turns) == 1:
                data = f"lease={grant._lease}".encode()
                where = url(self.name).replace("locks", "elections")
                urllib.request.urlopen(urllib.request.Request(where, data, method="DELETE")).close()
                time.sleep(20)
            return "done"
        self.assertEqual(sidelock.on_leading(self.name, work), "done")
        self.assertLess(turns[0], turns[1])


if __name__ == "__main__":
    unittest.main()
