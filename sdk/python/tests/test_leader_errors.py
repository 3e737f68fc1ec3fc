"""Tests of what a leader loop logs when it ends."""

import asyncio
import contextlib
from unittest import mock

from support import TIMEOUT, TestCase

from sidelock import InvalidRequestError
from sidelock._sync import log


class FinalErrorTest(TestCase):
    @contextlib.contextmanager
    def assert_ends(self, raised, logged):
        with self.assertLogs("sidelock") as logs, self.assertRaises(raised):
            log.warning("assertLogs requires a record")
            yield
        errors = [record for record in logs.records if record.levelname == "ERROR"]
        self.assertEqual([record.exc_info[0] for record in errors], [raised] if logged else [])
        for record in errors:
            self.assertRegex(record.getMessage(), f"{self.name}.*will not campaign again")

    def run_in_thread(self, work):
        self.pool.submit(self.client.leader_loop(self.name, work).run).result(TIMEOUT)

    def test_error_is_logged_once(self):
        class Timeout(BaseException):  # like gevent.Timeout
            pass

        for error in ConnectionError(), Timeout(), SystemExit(1):
            with self.subTest(error=error), self.assert_ends(type(error), logged=True):
                self.run_in_thread(mock.Mock(side_effect=error))

    def test_request_to_exit_is_not_logged(self):
        for error in KeyboardInterrupt(), SystemExit(0), SystemExit(143):
            with self.subTest(error=error), self.assert_ends(type(error), logged=False):
                self.client.leader_loop(self.name, mock.Mock(side_effect=error)).run()

    def test_async_error_is_logged_once(self):
        with self.assert_ends(ConnectionError, logged=True):
            asyncio.run(self.client.aio.lead(self.name, mock.AsyncMock(side_effect=ConnectionError)))

    def test_async_invalid_argument_is_logged_once(self):
        with self.assert_ends(InvalidRequestError, logged=True):
            asyncio.run(self.client.aio.lead(self.name, mock.AsyncMock(), priority=-1))

    def test_cancellation_of_something_that_the_work_awaits_is_logged(self):
        async def work(grant):
            child = asyncio.create_task(asyncio.sleep(TIMEOUT))
            child.cancel()
            await child

        with self.assert_ends(asyncio.CancelledError, logged=True):
            asyncio.run(self.client.aio.lead(self.name, work))

    def cancel_leader(self, cleanup):
        async def work(grant):
            task.cancel()
            try:
                await asyncio.sleep(TIMEOUT)
            finally:
                cleanup()

        async def main():
            nonlocal task
            task = asyncio.create_task(self.client.aio.lead(self.name, work))
            await task

        task = None
        asyncio.run(main())

    def test_cancellation_of_the_loop_is_not_logged(self):
        with self.assert_ends(asyncio.CancelledError, logged=False):
            self.cancel_leader(mock.Mock())

    def test_error_during_a_cancellation_is_logged_once(self):
        with self.assert_ends(ConnectionError, logged=True):
            self.cancel_leader(mock.Mock(side_effect=ConnectionError))
